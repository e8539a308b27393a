//! A member under the operator: its probes during the start, and the fence for a disk with a former ensemble id.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;
use zke_admin::briefing::FILE;
use zke_admin::v1::BootstrapRequest;
use zke_kit::ports::free_ports;
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use crate::archive::managed::{Certificates, Operator, launch};
use crate::archive::program::turn;
use crate::fetch::get;

#[test]
fn a_starting_member_answers_probes_and_serves_no_former_ensemble() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let (mut server, [admin, peer]) = launch(temp.path(), &certificates);
    let tls_dir = certificates.folder("operator", "tls");
    let connect = || Operator::connect(&format!("127.0.0.1:{admin}"), &tls_dir);
    let (mut operator, id) = (connect(), "ab".repeat(16));
    let expect_member_id = operator.status().member_id;
    let (pod, peer_address) = ("prod-0".to_owned(), format!("127.0.0.1:{peer}"));
    let request = BootstrapRequest { ensemble_id: id.clone(), expect_member_id, pod, peer_address };
    operator.runtime.block_on(operator.member.bootstrap(request)).unwrap();
    wait_until("it leads", SERVE_LIMIT, || operator.status().applied_index > 0).unwrap();
    operator.let_clients_in();
    server.wait_serving().unwrap();
    Raw::connect(server.address).0.call(raw::create("/old", "", 0)).unwrap();
    server.kill().unwrap();

    let (settings, file) = (temp.path().join("live.cfg"), temp.path().join(FILE));
    let http = SocketAddr::from(([127, 0, 0, 1], free_ports(1).unwrap()[0]));
    let lines = format!(
        "admin.serverAddress=127.0.0.1\nadmin.serverPort={}\nreadonlymode.enabled=true\ndynamicConfigFile={}\n",
        http.port(),
        settings.display()
    );
    fs::write(settings, "4lw.commands.whitelist=*\n").unwrap();
    server.edit(|text| text.replace("admin.enableServer=false\n", &lines)).unwrap();
    // The start cannot end until the test writes to this pipe.
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
    server.launch().unwrap();
    wait_until("the HTTP port is open", SERVE_LIMIT, || TcpStream::connect(http).is_ok()).unwrap();
    assert_eq!(get(http, "/livez").0, 200);
    assert_eq!(get(http, "/readyz"), (503, "this member is loading its data\n".to_owned()));
    assert!(get(http, "/metrics").1.contains("\nzkd_serving 0"));
    assert!(TcpStream::connect(server.address).is_err());

    let fence = |id: &str| {
        let next = file.with_extension("next");
        fs::write(&next, json!({"formerIds": [id], "ofLaterRelease": 1}).to_string()).unwrap();
        assert!(Command::new("mv").arg(next).arg(&file).status().unwrap().success());
    };
    let pipe = fs::File::options().write(true).open(&file).unwrap();
    fence(&id);
    serde_json::to_writer(pipe, &json!({"formerIds": [id]})).unwrap();
    wait_until("it is fenced", SERVE_LIMIT, || get(http, "/readyz").1.contains("before a restore")).unwrap();
    assert_eq!((server.say("isro").as_str(), get(http, "/livez").0), ("null", 200));

    fence(&"cd".repeat(16));
    server.wait_serving().unwrap();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::exists("/old")).unwrap();
    fence(&id);
    wait_until("it is fenced again", SERVE_LIMIT, || server.say("isro") == "null").unwrap();
    assert!(client.hung_up());
    // The process may restart before it answers.
    let _ = connect().set_aside(expect_member_id);
    wait_until("the disk is blank", SERVE_LIMIT, || server.say("zkem").contains("is blank")).unwrap();
}
