//! A token service that is late or overloaded. It has the protocol of the agent of EKS Pod Identity.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use zke_kit::stores::{ACCESS_KEY, SECRET_KEY, Store};

use super::Scene;
use super::proxy::{Message, Proxy};
use crate::archive::program::{run, turn};

const LATE: Duration = Duration::from_secs(20);

fn keys() -> Message {
    let keys = json!({"AccessKeyId": ACCESS_KEY, "SecretAccessKey": SECRET_KEY, "Token": "", "Expiration": "2099-01-01T00:00:00Z"});
    Message::answer(200, &keys.to_string())
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn a_backup_waits_for_a_late_token_service_and_reports_an_outage_as_temporary() {
    let _turn = turn();
    let scene = Scene::new(Store::s3().unwrap());
    let token = scene.file("token", "of-the-pod");
    let back_up = |prefix: &str, url: &str, token: &str| {
        let identity =
            [("AWS_CONTAINER_CREDENTIALS_FULL_URI", url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token)];
        let mut command = scene.backup(&scene.store.url(prefix), &identity);
        thread::spawn(move || {
            run(command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY"))
        })
    };
    let begun = Instant::now();
    let busy =
        Proxy::start(move |_| Some(if begun.elapsed() < LATE { Message::answer(429, "") } else { keys() }));
    let down = Proxy::start(|_| Some(Message::answer(503, "")));
    // No other test uses this address, so the port stays closed.
    let late = Proxy::start_at("127.0.88.1:0", |_| None).url.clone();
    let [after_start, after_overload, never] = [("late", &late), ("busy", &busy.url), ("down", &down.url)]
        .map(|(prefix, url)| back_up(prefix, url, &token));
    let without_token = back_up("none", &down.url, &format!("{token}.missing"));

    thread::sleep(LATE);
    let _late = Proxy::start_at(late.trim_start_matches("http://"), |_| Some(keys()));
    after_start.join().unwrap().succeeded();
    after_overload.join().unwrap().succeeded();
    without_token.join().unwrap().failed("AccessDenied", "the identity of this pod");
    never.join().unwrap().failed("StoreUnreachable", "HTTP 503");
}
