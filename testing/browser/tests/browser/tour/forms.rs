//! Every form after Back, a reload, a double click, and the end of the login.

use zke_test_client::raw::{Raw, create, create2, data_of, get, set};
use zke_wire::{Acl, ErrorCode, Id, Request, Response, perms};

use super::ENTER;
use crate::browser::{Browser, LATENCY};
use crate::scene::{Scene, fill};
use crate::url;

/// Opens the page of `/app`, which has the data `first`.
async fn start(settings: &str) -> (Browser, Scene, Raw) {
    let browser = Browser::start().await;
    let scene = Scene::start(1, &format!("zke.console=write\n{settings}"));
    let mut client = scene.client(0, "super:secret");
    client.call(create("/app", "first", 0)).unwrap();
    open(&browser, &scene, "tree?path=/app").await;
    (browser, scene, client)
}

async fn open(browser: &Browser, scene: &Scene, page: &str) {
    browser.open(&format!("{}/{page}", url(scene, 0))).await;
}

fn data(client: &mut Raw, path: &str) -> String {
    data_of(client.call(get(path))).0
}

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn back_and_reload_keep_the_text_with_its_version() {
    let (browser, scene, mut client) = start("").await;
    let acl = Acl { perms: perms::ALL & !perms::DELETE, id: Id::new("world", "anyone") };
    let set_acl = Request::SetAcl { path: "/app".to_owned(), acl: vec![acl], version: -1 };
    for (form, field, mine, change, theirs) in [
        ("Edit data", "Data", "mine", set("/app", "theirs"), "theirs"),
        ("Edit ACL", "ACL", "world:anyone:cdrwa\nip:127.0.0.1:r", set_acl, "world:anyone:crwa"),
    ] {
        browser.follow(form).await;
        browser.fill(field, mine).await;
        browser.follow("Tree").await;
        client.call(change).unwrap();
        let changed = client.call(get("/app"));
        for _ in 0..2 {
            browser.back().await;
            browser.holds(field, mine).await;
            browser.follow("Save").await;
            assert_eq!(client.call(get("/app")), changed);
            browser.sees(&format!("The node now has {theirs}")).await;
        }
        browser.back().await;
        browser.reload().await;
        browser.sees("This form is older than that change").await;
        browser.follow("Cancel").await;

        // Without a change by a client, the restored text can be saved.
        browser.follow(form).await;
        browser.fill(field, mine).await;
        browser.follow("Tree").await;
        browser.back().await;
        browser.holds(field, mine).await;
        browser.follow("Save").await;
        browser.sees("was saved").await;
        browser.reload().await;
        browser.until("!document.body.innerText.includes('was saved')").await;
    }
    assert_eq!(data(&mut client, "/app"), "mine");

    browser.follow("New child").await;
    browser.fill("Name", "new").await;
    browser.fill("Data", "typed").await;
    browser.follow("Edit as hex").await;
    browser.reload().await;
    browser.holds("Data", "74 79 70 65 64 \n").await;
    browser.back().await;
    browser.holds("Data", "typed").await;
    browser.follow("Create").await;
    assert_eq!(data(&mut client, "/app/new"), "typed");

    open(&browser, &scene, "tree/delete?path=/app").await;
    browser.fill("To confirm", "app").await;
    browser.follow("Tree").await;
    client.call(create("/app/unseen", "", 0)).unwrap();
    browser.back().await;
    // A page from the browser's memory has the old list, and is refused. A fetched one needs a new confirmation.
    browser.run("document.querySelector('main button').click()").await;
    browser.sees("/app/unseen").await;
    browser.holds("To confirm", "").await;
    browser.reload().await;
    client.call(get("/app/unseen")).unwrap();
    browser.quit().await;
}

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn after_back_a_list_matches_its_filter_and_the_login() {
    let (browser, scene, mut client) = start("").await;
    fill(&mut client, "/queue", 1, 0);
    browser.follow("Log in").await;
    browser.log_in("digest", "super", "secret").await;
    for (page, field, button) in [
        ("tree?path=/queue", "Name contains", "Filter"),
        ("search", "Text", "Find"),
        ("sessions", "Session id", "Show"),
    ] {
        open(&browser, &scene, page).await;
        browser.fill(field, "777").await;
        browser.follow(button).await;
        browser.reload().await;
        browser.holds(field, "777").await;
        browser.back().await;
        browser.holds(field, "").await;
    }
    browser.follow("Log out").await;
    browser.back().await;
    browser.sees("Only for the super user").await;
    browser.quit().await;
}

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn a_double_click_acts_once() {
    let (browser, _scene, mut client) = start("").await;
    for (form, field, text, button, confirmation) in [
        ("Edit data", "Data", "mine", "Save", "The data was saved"),
        ("Edit ACL", "ACL", "ip:127.0.0.1:cdrwa", "Save", "The ACL was saved"),
        ("New child", "Name", "new", "Create", "The node was created"),
    ] {
        browser.follow(form).await;
        browser.fill(field, text).await;
        assert_eq!(browser.double_click(button).await, 1, "{form}");
        browser.sees(confirmation).await;
    }
    browser.follow("Delete").await;
    assert_eq!(browser.double_click("Delete 1 node").await, 1);
    browser.sees("The node was deleted").await;
    let (_, stat) = data_of(client.call(get("/app")));
    assert_eq!((stat.version, stat.aversion, stat.cversion), (1, 1, 2));

    browser.follow("Log in").await;
    browser.fill("User", "kafka").await;
    browser.fill("Password", "first").await;
    assert_eq!(browser.double_click("Log in").await, 1);
    browser.sees("sasl:kafka").await;
    assert_eq!(browser.double_click("Log out").await, 1);

    // A form whose request the user has stopped can be sent again.
    browser.follow("Log in").await;
    browser.fill("User", "kafka").await;
    browser.set_latency(LATENCY).await;
    browser.run("document.querySelector('main button').click(); return new Promise((done) => setTimeout(() => done(stop()), 100))").await;
    browser.set_latency(Default::default()).await;
    browser.log_in("sasl", "kafka", "first").await;
    browser.sees("sasl:kafka").await;
    browser.quit().await;
}

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn typed_text_survives_the_end_of_the_login() {
    let (browser, scene, mut client) =
        start("enforce.auth.enabled=true\nenforce.auth.schemes=sasl,digest").await;
    browser.follow("Log in").await;
    browser.log_in("sasl", "kafka", "first").await;
    let (form_tab, other_tab) =
        (browser.driver.window().await.unwrap(), browser.driver.new_tab().await.unwrap());
    let switch = async |tab| browser.driver.switch_to_window(Clone::clone(tab)).await.unwrap();
    for (form, field, text, button, confirmation) in [
        ("Edit data", "Data", "mine", "Save", "The data was saved"),
        ("Edit ACL", "ACL", "sasl:kafka:cdrwa", "Save", "The ACL was saved"),
        ("New child", "Name", "new", "Create", "The node was created"),
    ] {
        browser.follow(form).await;
        browser.fill(field, text).await;
        switch(&other_tab).await;
        open(&browser, &scene, "login").await;
        browser.follow("Log out").await;
        switch(&form_tab).await;
        browser.follow(button).await;
        browser.sees("Your login has ended").await;
        browser.holds(field, text).await;
        switch(&other_tab).await;
        browser.follow("Log in").await;
        browser.log_in("sasl", "kafka", "first").await;
        switch(&form_tab).await;
        browser.follow(button).await;
        browser.sees(confirmation).await;
    }
    assert_eq!(data(&mut client, "/app"), "mine");

    browser.follow("Edit data").await;
    browser.fill("Data", "still here").await;
    browser.follow("Log out").await;
    browser.back().await;
    browser.holds("Data", "still here").await;
    browser.audit().await;
    browser.quit().await;
}

#[tokio::test]
#[ignore = "needs Chromium: cargo xtask console test"]
async fn a_save_changes_only_what_the_user_changed() {
    let (browser, scene, mut client) = start("").await;
    client.call(create2("/null", 0)).unwrap();
    open(&browser, &scene, "tree/edit?path=/null").await;
    browser.follow("Save").await;
    let null = client.call(get("/null"));
    assert!(matches!(&null, Ok(Response::Data { data: None, stat }) if stat.version == 0), "{null:?}");

    client.call(set("/app", "a=1\r\n")).unwrap();
    open(&browser, &scene, "tree/edit?path=/app").await;
    browser.follow("Edit as hex").await;
    browser.holds("Data", "61 3d 31 0d 0a \n").await;
    browser.follow("Edit as text").await;
    browser.holds("Data", "a=1\n").await;
    browser.fill("Data", "a=1\nb=2\n").await;
    browser.follow("Save").await;
    assert_eq!(data(&mut client, "/app"), "a=1\r\nb=2\r\n");

    for path in ["/app/a  b", "/app/a  b ", "/app/a  b /child"] {
        client.call(create(path, "", 0)).unwrap();
    }
    browser.press(&format!("//app/a  b {ENTER}")).await;
    browser.until("document.querySelector('h1').innerText == '/app/a  b␣'").await;
    browser.follow("Delete").await;
    let shown = browser.run("return document.querySelector('label code').innerText.trim()").await;
    browser.fill("To confirm", shown.as_str().unwrap()).await;
    browser.follow("Delete 2 nodes").await;
    assert_eq!(client.call(get("/app/a  b ")), Err(ErrorCode::NoNode));
    client.call(get("/app/a  b")).unwrap();
    browser.quit().await;
}
