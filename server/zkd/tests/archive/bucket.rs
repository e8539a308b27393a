//! Backups in real object stores: SeaweedFS for S3, and Azurite for Azure.

mod attempts;
mod chain;
mod faults;
mod google;
mod policies;
mod proxy;
mod rebuild;
mod token_service;

use std::fs;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;
use zke_backups::{Access, Archive, Listed};
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::server::Server;
use zke_kit::stores::{ACCESS_KEY, BUCKET, SECRET_KEY, Store};
use zke_test_client::raw::{self, Raw};

use self::proxy::{Message, Proxy};
use crate::archive::encrypted::{KEY, OTHER_KEY};
use crate::archive::program::{Ended, command, run, serve, text, turn};

const SPEC: &str = r#"{"name":"prod","namespace":"apps","spec":{"replicas":3}}"#;

type Variables<'a> = &'a [(&'a str, &'a str)];

/// A store, and a server with the node `/kept`.
struct Scene {
    store: Store,
    server: Server,
    temp: TempDir,
}

impl Scene {
    fn new(store: Store) -> Scene {
        let temp = TempDir::new().unwrap();
        let server = serve(&temp.path().join("data"));
        Raw::connect(server.address).0.call(raw::create("/kept", "data", 0)).unwrap();
        Scene { store, server, temp }
    }

    fn add_nodes(&self, count: usize, bytes: usize) {
        let (mut client, _) = Raw::connect(self.server.address);
        for _ in 0..count {
            client.call(raw::create("/large-", &"x".repeat(bytes), 2)).unwrap();
        }
    }

    /// Returns zkd with the keys of the store and, as in the image, without root certificates of the system.
    fn command(&self, arguments: &[&str], variables: Variables<'_>) -> Command {
        let mut command = command(arguments);
        command.env_clear().env("SSL_CERT_FILE", "/dev/null").env("ZKE_STORE_CA_FILE", "/dev/null");
        for metadata in ["AWS_METADATA_ENDPOINT", "AZURE_MSI_ENDPOINT"] {
            command.env(metadata, self.store.endpoint());
        }
        command.envs(self.store.variables()).envs(variables.iter().copied());
        command
    }

    fn zkd(&self, arguments: &[&str], variables: Variables<'_>) -> Ended {
        run(&mut self.command(arguments, variables))
    }

    fn backup(&self, to: &str, variables: Variables<'_>) -> Command {
        self.command(
            &["backup", "--socket", text(&self.server.socket()), "--name", "n", "--to", to],
            variables,
        )
    }

    fn file(&self, name: &str, content: &str) -> String {
        let path = self.temp.path().join(name);
        fs::write(&path, content).unwrap();
        text(&path).to_owned()
    }

    /// Returns the backups without a flaw.
    fn list(&self, prefix: &str) -> Vec<Listed> {
        let all = zke_backups::list(&prefix.parse().unwrap(), &access(&self.store)).unwrap();
        all.into_iter().filter(|listed| listed.flaw.is_none()).collect()
    }
}

fn access(store: &Store) -> Access {
    // A value in a Secret often ends with a line break.
    let variables = store.variables().into_iter().map(|(name, value)| (name.to_owned(), value + "\n"));
    Access { variables: variables.collect(), ..Access::default() }
}

/// Takes a backup of two parts through its whole life. `secret` is the variable with the secret key.
fn round_trip(scene: &Scene, secret: &str) {
    scene.add_nodes(10, 900_000);
    let to = scene.store.url("team a/zk");
    let artifact = run(&mut scene.backup(&to, &[("ZKD_BACKUP_SPEC", SPEC)])).succeeded();
    run(&mut scene.backup(&to, &[])).failed("InvalidRequest", "exists already");
    assert_eq!(run(scene.backup(&to, &[]).arg("--reuse")).succeeded(), artifact);

    let [listed] = &scene.list(&scene.store.url(""))[..] else { panic!("one backup must be listed") };
    let (url, path) = (scene.store.url(&listed.path), artifact["path"].as_str().unwrap());
    assert_eq!((&url, listed.ensemble.as_deref()), (&format!("{to}/{path}"), Some("apps/prod")));
    assert_eq!(scene.list(&url)[0].artifact, listed.artifact);
    let header = Archive::open(&url.parse().unwrap(), &access(&scene.store)).unwrap().header().clone();
    assert_eq!(header.spec.as_deref(), Some(SPEC));

    let restored = scene.temp.path().join("restored");
    scene
        .zkd(&["restore", &url, "--sha256", listed.sha256().unwrap(), "--data-dir", text(&restored)], &[])
        .succeeded();
    let server = serve(&restored);
    assert_eq!(raw::data_of(Raw::connect(server.address).0.call(raw::get("/kept"))).0, "data");

    let elsewhere = to.replace(BUCKET, "missing");
    for (to, key, reason, words) in [
        (&to, "d3Jvbmcga2V5", "AccessDenied", "check the keys"),
        (&elsewhere, SECRET_KEY, "BucketNotFound", "the bucket does not exist"),
    ] {
        let keys = [(secret, key)];
        let backup = run(&mut scene.backup(to, &keys));
        let verify = scene.zkd(&["verify", &format!("{to}/{path}")], &keys);
        let latest = scene.zkd(&["latest", to, "--ensemble", "apps/prod"], &keys);
        for ended in [backup, verify, latest, scene.zkd(&["prune", "--dir", to, path], &keys)] {
            ended.failed(reason, words);
            assert!(!ended.stderr.contains(key), "{}", ended.stderr);
        }
    }

    let pruned = scene.zkd(&["prune", "--dir", &to, path, "e/gone.zks.age"], &[]);
    assert_eq!(pruned.message(), "deleted 1 archives; 1 did not exist");
    assert_eq!(scene.list(&to), []);
    scene.zkd(&["verify", &url], &[]).failed("NotFound", &url);
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn a_backup_in_s3_is_listed_restored_and_deleted() {
    let _turn = turn();
    let scene = Scene::new(Store::s3().unwrap());
    round_trip(&scene, "AWS_SECRET_ACCESS_KEY");
    assert_eq!(scene.store.s3_keys().unwrap(), [""; 0]);
}

#[test]
#[ignore = "needs Azurite: cargo xtask test --only stores"]
fn a_backup_in_azure_is_listed_restored_and_deleted() {
    let _turn = turn();
    let scene = Scene::new(Store::azure().unwrap());
    round_trip(&scene, "AZURE_STORAGE_ACCOUNT_KEY");
    let to = scene.store.url("signed");
    let sas = [("AZURE_STORAGE_ACCOUNT_KEY", ""), ("AZURE_STORAGE_SAS_KEY", scene.store.sas().unwrap())];
    let artifact = run(&mut scene.backup(&to, &sas)).succeeded();
    scene
        .zkd(&["prune", "--dir", &to, artifact["path"].as_str().unwrap()], &sas)
        .succeeded_without_artifact();
    assert_eq!(scene.list(&to), []);
    policies::locked_blobs(&scene);
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn age_opens_an_encrypted_backup_and_a_retry_replaces_a_damaged_one() {
    let _turn = turn();
    install_programs(&[("age", "age")], &Progress::default()).unwrap();
    let scene = Scene::new(Store::s3().unwrap());
    let key = scene.file("key.txt", &Program::new("age-keygen").output().unwrap());
    let public = scene.file("public.txt", &Program::new("age-keygen").args(["-y", &key]).output().unwrap());
    let to = scene.store.url("");
    let backup = || run(scene.backup(&to, &[]).args(["--reuse", "--backup-key-file", &public])).succeeded();
    let artifact = backup();
    assert_eq!(backup(), artifact);
    assert!(zke_backups::is_encrypted(&scene.list(&to)[0].path));

    let path = artifact["path"].as_str().unwrap();
    let (stored, plain) = (scene.file("stored", ""), scene.file("plain", ""));
    scene.store.s3_request("GET", &format!("/{path}")).args(["--output", &stored]).run().unwrap();
    Program::new("age").args(["--decrypt", "--identity", &key, "--output", &plain, &stored]).run().unwrap();
    assert_eq!(scene.zkd(&["verify", "--load", &plain], &[]).succeeded()["zxid"], artifact["zxid"]);

    let verify = |key: &str| scene.zkd(&["verify", &scene.store.url(path)], &[("ZKE_BACKUP_KEY_FILE", key)]);
    verify(&scene.file("other.txt", &[KEY, OTHER_KEY].join("\n"))).failed("WrongKey", "another key");
    let mut bytes = fs::read(&stored).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&stored, bytes).unwrap();
    scene.store.s3_request("PUT", &format!("/{path}")).args(["--upload-file", &stored]).run().unwrap();
    verify(&key).failed("Corrupt", "is damaged");
    assert_eq!(backup()["sha256"], verify(&key).succeeded()["sha256"]);
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn a_backup_works_with_a_private_ca_and_the_identity_of_its_pod() {
    let _turn = turn();
    let scene = Scene::new(Store::s3().unwrap());
    let (store, to) = (scene.store.address, scene.store.url("tls"));
    let (proxy, ca) = Proxy::with_tls(move |request| Some(request.send(store)));
    let endpoint = ("AWS_ENDPOINT_URL", &*proxy.url);
    run(&mut scene.backup(&to, &[endpoint])).failed("StoreUnreachable", "is not trusted");

    // The protocol of the agent of EKS Pod Identity.
    let agent = Proxy::start(|request| {
        let keys = json!({ "AccessKeyId": ACCESS_KEY, "SecretAccessKey": SECRET_KEY, "Token": "", "Expiration": "2099-01-01T00:00:00Z" });
        Some(if request.head.contains("of-the-pod") {
            Message::answer(200, &keys.to_string())
        } else {
            Message::answer(401, "")
        })
    });
    let backup = |token: &str| {
        let mut command = scene.backup(&to, &[endpoint, ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &agent.url)]);
        command.env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", scene.file("token", token));
        command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
        command.args(["--store-ca-file", &scene.file("ca.crt", &ca)]);
        command
    };
    run(&mut backup("expired")).failed("AccessDenied", "the identity of this pod");
    run(backup("of-the-pod").env("ZKE_STORE_KEYS_REQUIRED", "true"))
        .failed("AccessDenied", "AWS_ACCESS_KEY_ID");
    let of_company = Proxy::start(|_| Some(Message::answer(403, "")));
    run(backup("of-the-pod").env("HTTP_PROXY", &of_company.url))
        .failed("AccessDenied", "the identity of this pod");
    let direct = run(backup("of-the-pod").env("HTTP_PROXY", &of_company.url).env("NO_PROXY", "127.0.0.0/8"));
    assert_eq!(direct.succeeded()["sha256"], scene.list(&to)[0].sha256().unwrap());
}
