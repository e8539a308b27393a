//! Object stores for tests: SeaweedFS for S3, and Azurite for Azure.
//!
//! Each is installed once per machine, checks the signatures of requests, and sends no telemetry.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::checkout::{cache, key, make_once};
use crate::conda::Package;
use crate::packages::install_programs;
use crate::ports::free_ports;
use crate::process::{Running, attached};
use crate::program::Program;
use crate::progress::Progress;

/// The bucket or container that every store has.
pub const BUCKET: &str = "backups";
/// The id of the key for S3, and the account for Azure.
pub const ACCESS_KEY: &str = "zketest";
/// The secret key. Azure needs it in Base64.
pub const SECRET_KEY: &str = "b25seSBmb3IgdGVzdHMgb2Ygemtk";
/// The domain below which SeaweedFS accepts virtual-hosted addresses. No resolver knows it, so they need a proxy.
pub const DOMAIN: &str = "store.invalid";

const SEAWEEDFS: Package = Package {
    file: "seaweedfs-4.18-hfc2019e_0.conda",
    sha256: "9267bfd6eaa3b3c0fd8278f28cca98b8f63c8593b1ab02b309aad26043445288",
    programs: &["weed"],
};
const AZURITE: [&str; 2] = ["azurite@3.38.0", "@azure/storage-blob@12.34.0"];
/// Creates the container, and prints a shared access signature for it.
const CREATE_CONTAINER: &str = "
    const { ContainerClient, StorageSharedKeyCredential } = require('@azure/storage-blob');
    const [url, account, key] = process.argv.slice(1);
    const container = new ContainerClient(url, new StorageSharedKeyCredential(account, key));
    container.createIfNotExists()
        .then(() => container.generateSasUrl({ permissions: 'rcwdl', expiresOn: new Date(Date.now() + 864e5) }))
        .then(signed => console.log(new URL(signed).search));";

/// Time limit for a start on a busy machine. It usually takes three seconds.
const START_LIMIT: Duration = Duration::from_secs(120);
/// Time limit for downloading a few hundred packages of npm.
const INSTALL_LIMIT: Duration = Duration::from_secs(1200);

/// A running store. It stops when it is dropped, or when the thread that started it ends.
pub struct Store {
    process: Running,
    folder: TempDir,
    service: Service,
    pub address: SocketAddr,
}

enum Service {
    /// SeaweedFS, with the sockets that it always creates in `/tmp`.
    S3 {
        sockets: Vec<PathBuf>,
    },
    Azure {
        sas: String,
    },
}

impl Store {
    /// Starts SeaweedFS on loopback.
    pub fn s3() -> Result<Store> {
        Store::s3_on(Ipv4Addr::LOCALHOST)
    }

    /// Starts SeaweedFS with S3 at this address of the machine. Its other servers listen on loopback.
    pub fn s3_on(ip: Ipv4Addr) -> Result<Store> {
        Store::seaweedfs(ip, "")
    }

    /// Starts SeaweedFS on loopback, and lets it also accept requests without a signature.
    pub fn open_s3() -> Result<Store> {
        Store::seaweedfs(Ipv4Addr::LOCALHOST, r#", {"name": "anonymous", "actions": ["Admin"]}"#)
    }

    fn seaweedfs(ip: Ipv4Addr, further_users: &str) -> Result<Store> {
        let weed = SEAWEEDFS.program(&Progress::default())?;
        let folder = TempDir::new()?;
        let keys = format!(r#"[{{"accessKey": "{ACCESS_KEY}", "secretKey": "{SECRET_KEY}"}}]"#);
        let users = format!(
            r#"{{"identities": [{{"name": "test", "credentials": {keys}, "actions": ["Admin"]}}{further_users}]}}"#
        );
        fs::write(folder.path().join("users.json"), users)?;
        let mut weed = Program::from(attached())
            .arg(weed)
            .args([
                "-logtostderr",
                "server",
                "-dir=.",
                "-ip=127.0.0.1",
                "-master.telemetry=false",
                "-master.peers=none",
            ])
            .args(["-volume.max=32", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock"])
            .args(["-s3", "-s3.config=users.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock"])
            .args([format!("-s3.ip.bind={ip}"), format!("-s3.domainName={DOMAIN}")]);
        let (ports, mut sockets) = (free_ports(8)?, Vec::new());
        for (server, [http, grpc]) in ["s3", "master", "volume", "filer"].iter().zip(ports.as_chunks().0) {
            weed = weed.args([format!("-{server}.port={http}"), format!("-{server}.port.grpc={grpc}")]);
            sockets.push(format!("/tmp/seaweedfs-{server}-grpc-{grpc}.sock").into());
        }
        let mut store = Store::spawn(weed, folder, Service::S3 { sockets }, (ip, ports[0]).into())?;
        store.wait(|store| store.s3_request("PUT", "").run())?;
        // The first write succeeds only after the volume server has registered.
        store.wait(|store| store.s3_request("PUT", "/ready").args(["--json", "1"]).run())?;
        store.s3_request("DELETE", "/ready").run()?;
        Ok(store)
    }

    /// Starts Azurite on loopback.
    pub fn azure() -> Result<Store> {
        let modules = cache()?.join(format!("azurite-{}", key(AZURITE.map(str::as_bytes))));
        make_once(&modules, install_azurite)?;
        let port = free_ports(1)?[0];
        let azurite = Program::from(attached())
            .arg(modules.join("node_modules/.bin/azurite-blob"))
            .args(["--disableTelemetry", "--skipApiVersionCheck", "--inMemoryPersistence"])
            .args(["--blobHost", "127.0.0.1", "--blobPort", &port.to_string()])
            .env("AZURITE_ACCOUNTS", format!("{ACCESS_KEY}:{SECRET_KEY}"));
        let service = Service::Azure { sas: String::new() };
        let mut store = Store::spawn(azurite, TempDir::new()?, service, (Ipv4Addr::LOCALHOST, port).into())?;
        let container = format!("{}/{BUCKET}", store.endpoint());
        let arguments = ["--eval", CREATE_CONTAINER, &container, ACCESS_KEY, SECRET_KEY];
        let sas = store.wait(|_| Program::new("node").directory(&modules).args(arguments).output())?;
        store.service = Service::Azure { sas };
        Ok(store)
    }

    pub fn endpoint(&self) -> String {
        match self.service {
            Service::S3 { .. } => format!("http://{}", self.address),
            Service::Azure { .. } => format!("http://{}/{ACCESS_KEY}", self.address),
        }
    }

    /// The environment variables with the keys and the endpoint.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let names = match self.service {
            Service::S3 { .. } => ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ENDPOINT_URL"],
            Service::Azure { .. } => {
                ["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_ENDPOINT"]
            }
        };
        names.into_iter().zip([ACCESS_KEY.to_owned(), SECRET_KEY.to_owned(), self.endpoint()]).collect()
    }

    /// The URL of a path in the bucket, for zkd and zke.
    pub fn url(&self, path: &str) -> String {
        match self.service {
            Service::S3 { .. } => format!("s3://{BUCKET}/{path}"),
            Service::Azure { .. } => format!("az://{BUCKET}/{path}"),
        }
    }

    /// A shared access signature for the container of Azurite.
    pub fn sas(&self) -> Option<&str> {
        match &self.service {
            Service::S3 { .. } => None,
            Service::Azure { sas } => Some(sas),
        }
    }

    /// A signed request of curl to SeaweedFS. `rest` follows the name of the bucket in the URL.
    pub fn s3_request(&self, method: &str, rest: &str) -> Program {
        signed_request(method, &format!("{}/{BUCKET}{rest}", self.endpoint()))
    }

    /// The keys of all objects in SeaweedFS, followed by those of its unfinished uploads.
    pub fn s3_keys(&self) -> Result<Vec<String>> {
        let xml = self.s3_request("GET", "").output()? + &self.s3_request("GET", "?uploads=").output()?;
        Ok(xml.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once('<')?.0.to_owned())).collect())
    }

    fn spawn(program: Program, folder: TempDir, service: Service, address: SocketAddr) -> Result<Store> {
        let process = Running(program.directory(folder.path()).spawn(&folder.path().join("log"))?);
        Ok(Store { process, folder, service, address })
    }

    fn wait<T>(&mut self, request: impl Fn(&Store) -> Result<T>) -> Result<T> {
        let begun = Instant::now();
        loop {
            let answer = request(self);
            if answer.is_ok() || begun.elapsed() > START_LIMIT || self.process.try_wait()?.is_some() {
                let log = || fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
                return answer.with_context(|| format!("the store did not start:\n{}", log()));
            }
            thread::sleep(Duration::from_millis(200));
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Service::S3 { sockets } = &self.service {
            for socket in sockets {
                // The server may have ended before it created the socket.
                let _ = fs::remove_file(socket);
            }
        }
    }
}

/// A request of curl that is signed with the keys of SeaweedFS.
pub fn signed_request(method: &str, url: &str) -> Program {
    Program::new("curl")
        .args(["--fail", "--silent", "--show-error", "--noproxy", "*", "--request", method])
        .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &format!("{ACCESS_KEY}:{SECRET_KEY}")])
        .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
        .arg(url)
}

fn install_azurite(folder: &Path) -> Result<()> {
    let progress = Progress::default();
    install_programs(&[("node", "nodejs"), ("npm", "npm")], &progress)?;
    let npm =
        Program::new("npm").args(["install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefix"]);
    progress.step("get Azurite from npm", |_| npm.arg(folder).args(AZURITE).within(INSTALL_LIMIT).run())
}
