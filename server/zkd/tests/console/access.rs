//! Tests of who may access the console, and which data it shows.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::thread::sleep;
use std::time::Duration;

use socket2::Socket;
use zke_kit::ports::free_ports;
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{create, get};
use zke_wire::ErrorCode;

use crate::console::scene::{Scene, protected};
use crate::console::web::Web;

/// Every page that shows something about the node `/a`.
const NODE_PAGES: [&str; 6] = ["", "/download", "/edit", "/acl", "/create", "/delete"];
const CREATE: &str = "path=/a&name=new&acl=world:anyone:r";

fn expect_closed(web: &Web, reason: &str) {
    expect_closed_pages(web, &NODE_PAGES, reason);
}

fn expect_closed_pages(web: &Web, pages: &[&str], reason: &str) {
    for page in pages {
        web.get(&format!("/console/tree{page}?path=/a")).is(403).has(reason);
    }
    web.get("/console/search?q=a&path=/a").has(reason);
    web.post("/console/tree/create", CREATE).is(403).has(reason);
    web.get("/console/sessions").is(403);
    web.get("/console/sessions/one?id=1").is(403);
    web.get("/console").is(200);
}

#[test]
fn by_default_the_console_only_reads_and_only_for_its_own_host() {
    let scene = Scene::start(1, "");
    let web = scene.web(0);
    let mut client = scene.client(0, "al:pass");
    client.call(create("/a", "", 0)).unwrap();
    web.get("/console").is(200).has("Healthy").has("default-src 'none'");
    let root = web.logged_in("digest", "super", "secret");
    root.get("/console/tree?path=/a").is(200).lacks("Edit data");
    root.post("/console/tree/create", CREATE).is(403).has("zke.console=write");
    assert_eq!(client.call(get("/a/new")), Err(ErrorCode::NoNode));

    for stranger in [
        Web { source: [127, 0, 0, 6].into(), ..web.clone() },
        Web { host: "rebound.test".to_owned(), ..web.clone() },
        Web { headers: "Origin: http://localhost:1\r\n".to_owned(), ..web.clone() },
    ] {
        for page in ["", "/tree", "/style.css", "/none"] {
            stranger.get(&format!("/console{page}")).is(403).lacks("<html");
        }
        stranger.post("/console/logout", "").is(403);
    }
    let login = web.post("/console/login", "scheme=digest&user=al&next=//other.test");
    login.has("location: /console\r\n").has("HttpOnly; SameSite=Strict");
}

/// The servers want the same two ports, as three servers with the default settings on one machine do.
#[test]
fn each_server_gets_a_console_and_the_http_port_only_points_to_it() {
    let [http, wanted] = free_ports(2).unwrap()[..] else { panic!("two were requested") };
    let scene = Scene::start(3, &format!("admin.serverPort={http}\nzke.consolePort={wanted}"));
    scene.client(0, "al:pass").call(create("/a", "own data", 0)).unwrap();
    let at = |port| Web {
        port,
        source: [127, 0, 0, 1].into(),
        host: "localhost".to_owned(),
        headers: String::new(),
    };
    let mut ports = BTreeSet::new();
    for server in scene.servers.iter() {
        server.wait_logged("/console", 1).unwrap();
        let log = server.log();
        let port = log.split("http://localhost:").nth(1).unwrap().split('/').next().unwrap().parse().unwrap();
        at(port).get("/console").is(200);
        ports.insert(port);
    }
    assert!(ports.len() == 3 && ports.contains(&wanted), "{ports:?}");
    at(http).get("/metrics").is(200);
    for page in ["/console", "/console/tree?path=/a", "/console/tree/download?path=/a"] {
        at(http).get(page).is(404).has("its own port").lacks("own data");
    }
}

#[test]
fn metrics_name_no_node_where_logins_are_required_unless_a_setting_asks() {
    for (setting, is_named) in [("", false), ("nodeNamesInMetrics=true", true)] {
        let http = free_ports(1).unwrap()[0];
        let required = "enforce.auth.enabled=true\nenforce.auth.schemes=digest";
        let scene = Scene::start(1, &format!("{required}\nadmin.serverPort={http}\n{setting}"));
        scene.client(0, "al:pass").call(create("/payroll", "", 0)).unwrap();
        let web = Web { port: http, ..scene.web(0) };
        let pages = ["/metrics", "/commands/monitor"].map(|page| web.get(page).is(200).body);
        for text in pages.into_iter().chain([scene.servers[0].say("mntr")]) {
            assert_eq!(text.contains("payroll"), is_named, "{text}");
        }
    }
}

#[test]
fn the_console_can_be_switched_off() {
    let scene = Scene::start(1, "zke.console=off");
    for page in ["/console", "/console/", "/console/tree"] {
        scene.web(0).get(page).is(404).has("switched off");
    }
}

#[test]
fn acls_decide_what_a_login_sees() {
    let scene = Scene::start(1, "zke.console=write");
    let (web, mut client) = (scene.web(0), scene.client(0, "al:pass"));
    client.call(protected("/a", "hidden data", "auth", "")).unwrap();
    client.call(create("/a/hidden-name", "", 0)).unwrap();
    let search = "/console/search?q=HIDDEN&data=on";
    for other in
        [web.clone(), web.logged_in("digest", "al", "wrong"), web.logged_in("digest", "super", "wrong")]
    {
        // A change may be allowed without the permission to read, so its form opens.
        expect_closed_pages(&other, &NODE_PAGES[..4], "No permission");
        for page in &NODE_PAGES[4..] {
            other.get(&format!("/console/tree{page}?path=/a")).lacks("hidden-name").lacks("digest:al:");
        }
        other.get(search).has("0 results").has("No permission to look into 1 node");
        other.get(&format!("{search}&after=/a/b")).has("0 results");
        other.get("/console/tree?path=/a/hidden-name").is(200).has("This node has no children");
    }
    let al = web.logged_in("digest", "al", "pass");
    al.get("/console/tree?path=/a").has("hidden data").has("hidden-name");
    al.get(search).has("2 results");
    al.get("/console/sessions").is(403);
    web.logged_in("digest", "super", "secret").get("/console/sessions").has(">digest:al<");
    al.post("/console/logout", "").is(303);
    let swapped = web.logged_in("digest", "my-password", "al");
    swapped.post("/console/tree/create", "path=/&name=b&acl=world:anyone:r").is(303);
    wait_until("the change in the log", SERVE_LIMIT, || {
        scene.servers[0].log().contains("changed in the console")
    })
    .unwrap();
    assert!(!scene.servers[0].log().contains("my-password"));
    al.get("/console/tree?path=/a").is(403);
}

#[test]
fn the_console_enforces_the_required_scheme_and_a_password_change_ends_the_login() {
    let scene = Scene::start(1, "zke.console=write\nenforce.auth.enabled=true\nenforce.auth.schemes=sasl");
    let web = scene.web(0);
    expect_closed(&web, "Login needed");
    web.post("/console/login", "scheme=digest&user=super&password=secret").is(403);
    web.post("/console/login", "scheme=sasl&user=kafka&password=wrong").is(403).has("wrong password");
    wait_until("the refusal in the log", SERVE_LIMIT, || {
        scene.servers[0].log().contains("unknown user or wrong password")
    })
    .unwrap();
    let kafka = web.logged_in("sasl", "kafka", "first");
    kafka.post("/console/tree/create", "path=/&name=a&acl=auth::r").is(303);
    kafka.get("/console/tree/acl?path=/a").is(200).has("sasl:kafka:r\n");
    scene.set_sasl_password("second");
    wait_until("the end of the login", SERVE_LIMIT, || {
        kafka.get("/console/tree").body.contains("Login needed")
    })
    .unwrap();
}

#[test]
fn the_login_of_a_revoked_user_ends_for_good() {
    let users = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&users, r#"{"listed": {"al": "pass"}}"#).unwrap();
    let scene = Scene::start(1, &format!("zke.usersFile={}", users.path().display()));
    scene.client(0, "al:pass").call(protected("/a", "hidden data", "auth", "")).unwrap();
    let [al, idle] = [(); 2].map(|()| scene.web(0).logged_in("digest", "al", "pass"));
    al.get("/console/tree?path=/a").has("hidden data");
    std::fs::write(&users, "{}").unwrap();
    wait_until("the end of the login", SERVE_LIMIT, || {
        al.get("/console/tree?path=/a").body.contains("No permission")
    })
    .unwrap();
    // The server notices the removal also for a browser that sends no request.
    sleep(Duration::from_secs(1));
    std::fs::write(&users, r#"{"listed": {"al": "pass"}}"#).unwrap();
    wait_until("the user's return", SERVE_LIMIT, || {
        scene.web(0).post("/console/login", "scheme=sasl&user=al&password=pass").head.contains("set-cookie")
    })
    .unwrap();
    for ended in [al, idle] {
        ended.get("/console/tree?path=/a").is(403).lacks("Log out");
    }
}

#[test]
fn large_forms_are_read_only_after_the_login_and_two_at_a_time() {
    let scene = Scene::start(1, "zke.console=write\nenforce.auth.enabled=true\nenforce.auth.schemes=sasl");
    let (web, page) = (scene.web(0), "/console/tree/edit");
    let expect = |mut socket: Socket, status: &[u8; 12]| {
        let mut received = [0; 12];
        socket.read_exact(&mut received).unwrap();
        assert_eq!(&received, status);
        socket
    };
    expect(web.announce(page), b"HTTP/1.1 403");
    let kafka = web.logged_in("sasl", "kafka", "first");
    let first = expect(kafka.announce(page), b"HTTP/1.1 100");
    let _second = expect(kafka.announce(page), b"HTTP/1.1 100");
    let ended = web.logged_in("sasl", "kafka", "first");
    ended.post("/console/logout", "").is(303);
    let text = "x".repeat(100_000);
    ended.post(page, &format!("path=/&data={text}")).is(403).has("Your login has ended").has(&text);
    let mut third = kafka.announce(page);
    kafka.post("/console/tree/create", "path=/&name=a&acl=auth::r").is(303);
    let timeout = third.read_timeout().unwrap();
    third.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    third.read_exact(&mut [0]).unwrap_err();
    third.set_read_timeout(timeout).unwrap();
    drop(first);
    expect(third, b"HTTP/1.1 100");
}

#[test]
fn skip_acl_opens_the_nodes_but_not_the_sessions() {
    let scene = Scene::start(1, "skipACL=yes");
    scene.client(0, "al:pass").call(protected("/a", "for kafka", "sasl", "kafka")).unwrap();
    scene.web(0).get("/console/tree?path=/a").has("for kafka");
    scene.web(0).get("/console/sessions").is(403);
}

#[test]
fn accounts_log_in_with_either_scheme() {
    let users = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&users, r#"{"superUser": {"name": "root", "password": "right"}}"#).unwrap();
    let required = "enforce.auth.enabled=true\nenforce.auth.schemes=sasl,x509";
    let scene = Scene::start(1, &format!("{required}\nzke.usersFile={}", users.path().display()));
    let web = scene.web(0);
    for scheme in ["digest", "sasl"] {
        web.logged_in(scheme, "root", "right").get("/console/sessions").is(200);
        for user in ["root", "unknown"] {
            web.post("/console/login", &format!("scheme={scheme}&user={user}&password=wrong")).is(403);
        }
    }
}

#[test]
fn a_password_does_not_replace_a_required_certificate() {
    let files = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/client/testdata");
    let tls = format!(
        "zke.console=write\nsecureClientPortAddress=127.0.0.1\nssl.keyStore.location={files}/client.pem\n\
         ssl.trustStore.location={files}/ca.pem"
    );
    let configure =
        |more| Scene::configure(1, &format!("{tls}\nsecureClientPort={}\n{more}", free_ports(1).unwrap()[0]));
    let only_tls = configure("ssl.clientAuth=need");
    only_tls.servers[0].edit(|text| text.replace("\nclientPort", "\n#")).unwrap();
    for mut scene in [
        only_tls,
        configure("zke.requireTls=true\nssl.clientAuth=need"),
        configure("enforce.auth.enabled=true\nenforce.auth.schemes=x509"),
    ] {
        scene.servers[0].launch().unwrap();
        let web = scene.web(0);
        expect_closed(&web, "needs a certificate");
        web.post("/console/login", "scheme=digest&user=super&password=secret").is(403);
    }
}
