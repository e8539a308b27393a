//! Reads objects through one long-running `kubectl proxy`, for tests that poll.
//!
//! Each start of kubectl takes 50 to 100 ms of processor time. A few tests that poll with kubectl would take a whole
//! core from the cluster.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::wait::wait_for;

use crate::cluster::Cluster;

/// Time limit for a request, equal to that of the API server.
const LIMIT: Duration = Duration::from_secs(60);
const SOCKET: &str = "socket";

/// A proxy that only this user can reach. It is stopped when this value is dropped or the starting thread ends.
#[derive(Debug)]
pub struct ApiProxy {
    _process: Running,
    folder: TempDir,
}

impl ApiProxy {
    pub fn start(cluster: &Cluster) -> Result<Self> {
        let folder = TempDir::new().context("create a folder for kubectl proxy")?;
        let (socket, log) = (folder.path().join(SOCKET), folder.path().join("log"));
        let kubectl = Program::from(attached()).arg(cluster.kubectl().program());
        let proxy = kubectl.env("KUBECONFIG", cluster.kubeconfig()).args(["proxy", "--unix-socket"]);
        let process = Running(proxy.arg(&socket).spawn(&log)?);
        wait_for("the socket of kubectl proxy", LIMIT, || Ok(Some(UnixStream::connect(&socket)?)))?;
        Ok(Self { _process: process, folder })
    }

    /// Returns the object or the list at a path of the API, such as `/api/v1/nodes`.
    pub fn get(&self, path: &str) -> Result<Value> {
        let exchange = || {
            let mut stream = UnixStream::connect(self.folder.path().join(SOCKET))?;
            stream.set_read_timeout(Some(LIMIT))?;
            // With HTTP/1.0, the body is the rest of the stream.
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).map(|_| answer)
        };
        let answer = exchange().with_context(|| format!("get {path} from kubectl proxy"))?;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
        ensure!(head.starts_with("HTTP/1.0 200"), "get {path}: {}", body.trim());
        serde_json::from_str(body).with_context(|| format!("parse {path}"))
    }
}
