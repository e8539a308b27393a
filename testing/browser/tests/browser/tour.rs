//! A person clicks through every page of a follower's console while another member restarts.

mod forms;
mod live;

use zke_test_client::raw::{Raw, children, create, data_of, get, set, watching};
use zke_wire::ErrorCode;

use crate::browser::Browser;
use crate::scene::{Scene, fill, protected};
use crate::url;

/// WebDriver's codes of keys.
const TAB: char = '\u{e004}';
const ENTER: char = '\u{e007}';
const HOSTILE_NAME: &str = "<img src=x onerror=alert(1)> \"a&b\" ü?#%2F+";
const HOSTILE_DATA: &str = "\n</textarea></pre><script>alert(1)</script>\nsecond line\n";

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn a_person_uses_every_page_while_a_member_restarts() {
    let browser = Browser::start().await;
    let mut scene = Scene::start(3, "zke.console=write");
    fill(&mut scene.client(0, "al:pass"), "/queue", 11, 0);
    let leader = scene.servers.leader().unwrap();
    let (own, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let row = format!("server.{} follower", leader + 1);

    browser.open(&url(&scene, own)).await;
    browser.sees("Healthy 3 of 3 members in sync").await;
    browser.sees("leader in sync").await;
    browser.sees("11,006 all").await;
    scene.servers[leader].shut_down().unwrap();
    browser.sees(&format!("{row} no answer")).await;
    browser.sees("Degraded 2 of 3 members in sync. Writes stop if one voter fails.").await;
    let mut client = scene.client(own, "al:pass");
    client.call(create("/app", r#"{"port":9092}"#, 0)).unwrap();
    browser.sees("11,007 all").await;
    // The new leader knows the lag only if the old one has answered it. That is never the whole log.
    browser.until(r"/no answer\s+[1-9–]\s/.test(document.querySelector('table').innerText)").await;
    browser.click("Pause updates").await;
    browser.audit().await;

    browse(&browser).await;
    search(&browser).await;
    scene.servers[leader].launch().unwrap();
    edit(&browser, &mut client).await;
    create_and_delete(&browser, &mut client).await;
    log_in(&browser, &mut client).await;
    sessions(&browser, &mut client).await;
    other_websites(&browser, &url(&scene, own)).await;

    browser.follow("Ensemble").await;
    browser.sees("Healthy").await;
    scene.servers[leader].kill().unwrap();
    scene.servers[third].kill().unwrap();
    browser.sees("No quorum").await;
    scene.servers[own].kill().unwrap();
    browser.sees("This member does not answer").await;
    scene.servers[own].launch().unwrap();
    browser.until("document.getElementById('lost').hidden").await;
    browser.follow("Tree").await;
    browser.sees("This member serves no clients now").await;
    browser.quit().await;
}

async fn browse(browser: &Browser) {
    browser.follow("Tree").await;
    browser.follow("queue").await;
    browser.sees("1–100 of 11,000").await;
    browser.follow("Next").await;
    browser.sees("Data item-000100").await;
    browser.follow("Last").await;
    browser.follow("item-010999").await;
    browser.sees("10,901–11,000 of 11,000").await;
    browser.fill("Name contains", "00777").await;
    browser.follow("Filter").await;
    browser.sees("Children 11 ").await;
    browser.audit().await;

    browser.press(&format!("{TAB}{ENTER}")).await;
    browser.until("document.activeElement.id == 'main'").await;
    browser.press(&format!("//app{ENTER}")).await;
    browser.sees(r#"{ "port": 9092 }"#).await;
    browser.audit().await;
    browser.click("Light or dark").await;
    browser.follow("Hex").await;
    browser.sees("7b 22 70 6f").await;
    browser.until("getComputedStyle(document.body).backgroundColor == 'rgb(14, 18, 24)'").await;
    browser.click("Light or dark").await;
}

async fn search(browser: &Browser) {
    browser.press(&format!("/item-0042{ENTER}")).await;
    browser.sees("100 results").await;
    browser.follow("Continue the search").await;
    browser.sees("100 results in 11,005 nodes The search is complete. Earlier pages show 100 results.").await;
    browser.fill("Text", "PORT").await;
    browser.click("Also in data").await;
    browser.follow("Find").await;
    browser.sees("1 result in 11,005 nodes").await;
    browser.audit().await;
    browser.follow("/app").await;
}

async fn edit(browser: &Browser, client: &mut Raw) {
    browser.follow("Edit data").await;
    browser.fill("Data", "mine").await;
    client.call(set("/app", HOSTILE_DATA)).unwrap();
    browser.follow("Save").await;
    browser.sees("Changed by somebody else").await;
    browser.until("document.querySelector('textarea').value == 'mine'").await;
    browser.audit().await;
    browser.follow("Cancel").await;
    browser.sees("</pre><script>alert(1)</script>").await;
    browser.follow("Edit data").await;
    browser.follow("Save").await;
    browser.sees("nothing was written").await;
    let (data, stat) = data_of(client.call(get("/app")));
    assert_eq!((data.as_str(), stat.version), (HOSTILE_DATA, 1));
}

async fn create_and_delete(browser: &Browser, client: &mut Raw) {
    browser.follow("New child").await;
    browser.audit().await;
    browser.fill("Name", HOSTILE_NAME).await;
    browser.fill("Data", "größe").await;
    browser.follow("Create").await;
    assert_eq!(data_of(client.call(get(&format!("/app/{HOSTILE_NAME}")))).0, "größe");
    browser.follow(HOSTILE_NAME).await;
    browser.follow("Edit ACL").await;
    browser.fill("ACL", "world:anyone:r").await;
    browser.follow("Save").await;
    assert_eq!(client.call(set(&format!("/app/{HOSTILE_NAME}"), "")), Err(ErrorCode::NoAuth));
    browser.follow("app").await;
    browser.follow("Delete").await;
    browser.audit().await;
    browser.fill("To confirm", "app").await;
    browser.follow("Delete 2 nodes").await;
    assert_eq!(client.call(get("/app")), Err(ErrorCode::NoNode));
}

async fn log_in(browser: &Browser, client: &mut Raw) {
    client.call(protected("/kafka", "only for brokers", "sasl", "kafka")).unwrap();
    browser.follow("Tree").await;
    browser.follow("kafka").await;
    browser.sees("No permission").await;
    browser.audit().await;
    browser.follow("Log in").await;
    browser.log_in("sasl", "kafka", "wrong").await;
    browser.sees("unknown user or wrong password").await;
    browser.audit().await;
    browser.log_in("sasl", "kafka", "first").await;
    browser.sees("only for brokers").await;
}

async fn sessions(browser: &Browser, client: &mut Raw) {
    client.call(create("/lock", "", 1)).unwrap();
    client.call(watching(children("/zookeeper"))).unwrap();
    let (_, stat) = data_of(client.call(watching(get("/lock"))));
    browser.follow("Sessions").await;
    browser.sees("Only for the super user").await;
    browser.follow("Log in").await;
    browser.log_in("digest", "super", "secret").await;
    browser.sees("2 in the ensemble, 1 connected to this member").await;
    browser.audit().await;
    browser.follow(&format!("{:#x}", stat.ephemeral_owner)).await;
    browser.sees("Ephemeral nodes 1 Path /lock Watches 2 Path Kind /lock data /zookeeper children").await;
    browser.audit().await;
    browser.follow("/lock").await;
    browser.follow("Watchers").await;
    browser.sees("digest:al 60 min 1 2").await;
    browser.until("document.querySelectorAll('tbody tr').length == 1").await;
}

async fn other_websites(browser: &Browser, url: &str) {
    browser.open(&url.replace("localhost", "rebound.test")).await;
    browser.sees("answers only under the names localhost").await;
    browser.open(&format!("data:text/html,<form method=post action={url}/logout><button>Win</button>")).await;
    browser.follow("Win").await;
    browser.sees("refuses requests from other websites").await;
    browser.open(url).await;
    browser.follow("Log out").await;
    browser.follow("Sessions").await;
    browser.sees("Only for the super user").await;
}
