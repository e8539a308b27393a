//! Google Cloud Storage with the identity of a pod. A proxy imitates the metadata server, and checks its token in front of
//! SeaweedFS, whose XML is the same.

use zke_kit::stores::{BUCKET, Store};

use super::Scene;
use super::proxy::{Message, Proxy};
use crate::archive::program::{run, text, turn};

fn metadata_server(token: &'static str) -> Proxy {
    Proxy::start(move |_| {
        Some(Message::answer(200, &format!(r#"{{"access_token": "{token}", "expires_in": 3600}}"#)))
    })
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn a_backup_in_google_is_made_restored_and_deleted_with_the_identity_of_the_pod() {
    let _turn = turn();
    let scene = Scene::new(Store::open_s3().unwrap());
    scene.add_nodes(10, 900_000);
    let store = scene.store.address;
    let google = Proxy::start(move |mut request| {
        const LOGIN: &str = "authorization: Bearer granted\r\n";
        if !request.head.contains(LOGIN) {
            return Some(Message::answer(403, "<Error><Code>AccessDenied</Code></Error>"));
        }
        request.head = request.head.replace(LOGIN, "");
        Some(request.send(store))
    });
    let servers = [metadata_server("granted"), metadata_server("stranger")];
    let [granted, stranger] = [0, 1].map(|number| {
        let host = servers[number].url.trim_start_matches("http://");
        [("GOOGLE_BASE_URL", &*google.url), ("GCE_METADATA_HOST", host), ("GCE_METADATA_IP", host)]
    });
    let to = format!("gs://{BUCKET}/zk");
    run(&mut scene.backup(&to, &stranger)).failed("AccessDenied", "check the keys");
    let malformed = [&granted[..], &[("GOOGLE_SERVICE_ACCOUNT_KEY", "{\n\"confidential\"")]].concat();
    let refused = run(&mut scene.backup(&to, &malformed));
    refused.failed("AccessDenied", "not the JSON of a service account");
    assert!(!refused.stderr.contains("confidential"), "{}", refused.stderr);

    let artifact = run(&mut scene.backup(&to, &granted)).succeeded();
    let path = artifact["path"].as_str().unwrap();
    assert!(scene.zkd(&["list", &to], &granted).stdout.contains(path));
    let restored = scene.temp.path().join("restored");
    scene.zkd(&["restore", &format!("{to}/{path}"), "--data-dir", text(&restored)], &granted).succeeded();
    scene.zkd(&["prune", "--dir", &to, path], &granted).succeeded_without_artifact();
    assert_eq!(scene.store.s3_keys().unwrap(), [""; 0]);
}
