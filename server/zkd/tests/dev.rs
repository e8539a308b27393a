//! `zkd dev`, as the test of an application uses it.

mod faults;
mod life;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use zke_kit::build::zkd_or;
use zke_kit::process::Running;

const LIMIT: Duration = Duration::from_secs(60);

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(zkd_or(env!("CARGO_BIN_EXE_zkd")));
    command.args(["dev", "--json", "--exit-with-stdin"]).args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

struct Dev {
    process: Running,
    printed: Value,
}

impl Dev {
    fn start(command: &mut Command) -> Self {
        let (mut process, mut line) = (Running(command.spawn().unwrap()), String::new());
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        Self { process, printed: serde_json::from_str(&line).unwrap() }
    }

    fn host(&self, index: usize) -> SocketAddr {
        address(&self.printed["members"][index]["host"])
    }

    fn ask(&self, what: &str) -> (u16, String) {
        http(&self.printed["control"], what, "Host: localhost\r\nSec-Zke: 1")
    }

    fn cause(&self, path: &str) -> Value {
        let (status, body) = self.ask(&format!("POST {path}"));
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }
}

fn address(printed: &Value) -> SocketAddr {
    printed.as_str().unwrap().trim_start_matches("http://").parse().unwrap()
}

fn http(url: &Value, what: &str, headers: &str) -> (u16, String) {
    let answer = exchange(address(url), &format!("{what} HTTP/1.0\r\n{headers}\r\n\r\n"));
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

fn exchange(address: SocketAddr, request: &str) -> String {
    let (mut stream, mut answer) = (TcpStream::connect(address).unwrap(), String::new());
    stream.set_read_timeout(Some(2 * LIMIT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream.read_to_string(&mut answer).unwrap();
    answer
}
