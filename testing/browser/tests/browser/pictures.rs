//! Takes the pictures of `docs/tasks/console.md`. They are written only to the folder that the caller names.

use std::env;
use std::path::PathBuf;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use zke_kit::packages;
use zke_kit::progress::Progress;
use zke_test_client::raw::{Raw, children, create, delete, get, set, watching};

use crate::browser::Browser;
use crate::scene::Scene;
use crate::url;

/// The duration of the load, long enough to fill the charts.
const LOAD: Duration = Duration::from_secs(90);
const BROKERS: usize = 8;

#[tokio::test]
#[ignore = "writes files: cargo xtask console pictures"]
async fn take() {
    let folder = PathBuf::from(env::var_os("ZKE_CONSOLE_PICTURES").expect("a folder for the pictures"));
    packages::install_programs(&[("/usr/share/fonts/opentype/inter", "fonts-inter")], &Progress::default())
        .unwrap();
    let browser = Browser::start().await;
    let scene = Scene::start(3, "zke.console=write");
    let mut admin = scene.client(0, "admin:pass");
    for path in ["/kafka", "/kafka/brokers", "/kafka/brokers/ids", "/jobs"] {
        admin.call(create(path, "", 0)).unwrap();
    }
    let _brokers: Vec<Raw> = (1..=BROKERS).map(|id| broker(&scene, id)).collect();
    browser.open(&format!("{}/login", url(&scene, 0))).await;
    browser.log_in("digest", "super", "secret").await;
    // End the page's updates shortly before the load ends, so that it still shows the load.
    browser
        .run(&format!(
            "setTimeout(() => update = async () => updatedAt = new Date(), {})",
            LOAD.as_millis() - 2_000
        ))
        .await;
    thread::scope(|scope| {
        for number in 0..12 {
            let scene = &scene;
            scope.spawn(move || work(scene, number));
        }
    });
    browser.photograph(&folder.join("console-ensemble.png")).await;
    browser.open(&format!("{}/sessions?filter=kafka", url(&scene, 0))).await;
    browser.photograph(&folder.join("console-sessions.png")).await;
    browser.click("Light or dark").await;
    browser.open(&format!("{}/tree?path=/kafka/brokers/ids/2", url(&scene, 0))).await;
    browser.photograph(&folder.join("console-tree.png")).await;
    browser.quit().await;
}

fn broker(scene: &Scene, id: usize) -> Raw {
    let mut client = scene.client(id / 6, "kafka:pass");
    let host = format!("kafka-{id}.kafka.svc");
    let data = format!(r#"{{"endpoints":["SSL://{host}:9093"],"host":"{host}","port":9093,"rack":"eu-1a"}}"#);
    client.call(create(&format!("/kafka/brokers/ids/{id}"), &data, 1)).unwrap();
    for other in 1..=id {
        client.call(watching(get(&format!("/kafka/brokers/ids/{other}")))).unwrap();
    }
    client
}

/// Runs a client that creates and finishes jobs in waves. Clients with higher numbers connect later.
fn work(scene: &Scene, number: usize) {
    let begun = Instant::now();
    sleep(Duration::from_secs(number.pow(2) as u64 / 2));
    let mut client = scene.client(number % 2, "worker:pass");
    let job = |count: usize| format!("/jobs/{number}-{count}");
    let mut jobs = 0;
    while begun.elapsed() < LOAD {
        let wave = (begun.elapsed().as_secs_f64() / 5.0).sin();
        if wave > -0.5 || jobs == 0 {
            jobs += 1;
            client.call(create(&job(jobs), "", i32::from(jobs % 3 == 0))).unwrap();
            client.call(set(&job(jobs), &"x".repeat(200))).unwrap();
            client.call(watching(get(&job(jobs)))).unwrap();
        } else {
            client.call(zke_wire::Request::RemoveWatches { path: job(jobs), kind: 3 }).unwrap();
            client.call(delete(&job(jobs))).unwrap();
            jobs -= 1;
        }
        for _ in 0..6 {
            client.call(children("/kafka/brokers/ids")).unwrap();
        }
        sleep(Duration::from_secs_f64(0.2 - 0.06 * wave));
    }
}
