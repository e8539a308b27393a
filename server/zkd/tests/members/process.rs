//! One real process and its environment: the limit on open files, standard error, and signals.

use std::fs;
use std::net::TcpStream;

use rustix::fs::{Mode, OFlags};
use tempfile::TempDir;
use zke_kit::ports::free_ports;
use zke_kit::server::{self, Server};

use crate::reconfig::wait_until;

/// Configures a server that `script` starts in a shell. `$0` is the path of a file `own` in `dir`.
fn server_in_shell(dir: &TempDir, script: &str, settings: &str) -> Server {
    let own = dir.path().join("own").display().to_string();
    let mut command = vec!["sh".to_owned(), "-c".to_owned(), script.to_owned(), own];
    command.extend(server::zkd(env!("CARGO_BIN_EXE_zkd")));
    Server::alone(command, &dir.path().join("data"), settings).unwrap()
}

#[test]
fn files_can_still_be_opened_when_all_ports_are_full() {
    assert!(zkd::open_files::raise() > 2_000, "this test needs a higher `ulimit -Hn`");
    let (dir, ports) = (TempDir::new().unwrap(), free_ports(2).unwrap());
    let settings = format!(
        "maxClientCnxns=0\nnio.sessionlessCnxnTimeout=600000\n\
         admin.enableServer=true\nadmin.serverPort={}\nmetricsProvider.httpPort={}\n\
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        ports[0], ports[1]
    );
    let mut server = server_in_shell(&dir, r#"ulimit -n 1024 && exec "$@""#, &settings);
    server.start().unwrap();
    let silent: Vec<_> = (0..1_024).map(|_| TcpStream::connect(server.address).unwrap()).collect();
    server.wait_serving().unwrap();
    let open = || fs::read_dir(format!("/proc/{}/fd", server.pid().unwrap())).unwrap().count();
    // Each of the two HTTP ports may use 128 more. An evicted socket stays open until its task runs.
    wait_until("enough files are free", || open() < 960 - 2 * 128);
    assert!(open() >= 256, "{} files are open, with {} connections", open(), silent.len());
}

#[test]
fn a_server_stops_although_its_standard_error_is_blocked() {
    let dir = TempDir::new().unwrap();
    let mut server = server_in_shell(&dir, r#"mkfifo "$0" && exec "$@" 2<>"$0""#, "");
    server.start().unwrap();
    let pipe =
        rustix::fs::open(dir.path().join("own"), OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).unwrap();
    while rustix::io::write(&pipe, b"x").is_ok() {}
    server.shut_down().unwrap();
}

#[test]
fn sigterm_is_handled_while_the_server_starts() {
    let dir = TempDir::new().unwrap();
    // No machine has these addresses, so the server waits for its own.
    let settings = "sslQuorum=false\nserver.1=192.0.2.1:2888:3888\nserver.2=192.0.2.2:2888:3888";
    let mut server = server_in_shell(&dir, r#"exec "$@""#, settings);
    server.number(1).unwrap();
    server.launch().unwrap();
    server.wait_logged("trying again every second", 1).unwrap();
    server.shut_down().unwrap();
    assert!(server.log().contains("SIGTERM"));
}
