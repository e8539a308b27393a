//! Buckets as companies configure them. The proxy enforces each rule in front of SeaweedFS.

use zke_kit::stores::{BUCKET, DOMAIN, Store};

use super::proxy::{Message, Proxy};
use super::{Scene, Variables};
use crate::archive::program::{Ended, text, turn};

/// Starts a proxy that refuses the requests whose head, in lower case, `breaks_rule`.
fn enforce(scene: &Scene, (status, code): (u16, &'static str), breaks_rule: fn(&str) -> bool) -> Proxy {
    let store = scene.store.address;
    Proxy::start(move |request| {
        Some(match breaks_rule(&request.head.to_lowercase()) {
            true => Message::answer(status, &format!("<Error><Code>{code}</Code></Error>")),
            false => request.send(store),
        })
    })
}

fn backup(scene: &Scene, prefix: &str, name: &str, variables: Variables<'_>) -> Ended {
    let (socket, to) = (scene.server.socket(), scene.store.url(prefix));
    scene.zkd(&["backup", "--socket", text(&socket), "--name", name, "--to", &to], variables)
}

fn names(scene: &Scene, prefix: &str) -> Vec<String> {
    scene.list(&scene.store.url(prefix)).iter().map(|listed| listed.path[33..].to_owned()).collect()
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn backups_work_under_the_policies_of_a_bucket() {
    let _turn = turn();
    let scene = Scene::new(Store::s3().unwrap());
    locked_objects(&scene);
    refused_listings(&scene);
    archived_objects(&scene);
    required_kms_key(&scene);
    proxy_and_virtual_host(&scene);
    required_or_refused_checksums(&scene);
}

fn locked_objects(scene: &Scene) {
    let no_deletion = enforce(scene, (403, "AccessDenied"), |head| head.starts_with("delete"));
    for name in ["held", "old", "new"] {
        backup(scene, "lock", name, &[("AWS_ENDPOINT_URL", &no_deletion.url)]).succeeded();
    }
    let hold = enforce(scene, (403, "AccessDenied"), |head| {
        head.starts_with("delete") && head.contains("held.zks ")
    });
    let pruned = scene.zkd(
        &["prune", "--dir", &scene.store.url("lock"), "--keep-last=1"],
        &[("AWS_ENDPOINT_URL", &hold.url)],
    );
    pruned.failed("AccessDenied", "locked against deletion");
    assert_eq!(names(scene, "lock"), ["held.zks", "new.zks"]);
}

/// Azure refuses a deletion within a successful batch.
pub fn locked_blobs(scene: &Scene) {
    for name in ["held", "old", "new"] {
        backup(scene, "lock", name, &[]).succeeded();
    }
    let store = scene.store.address;
    let hold = Proxy::start(move |request| {
        if !request.head.contains("comp=batch")
            || !String::from_utf8_lossy(&request.body).contains("held.zks")
        {
            return Some(request.send(store));
        }
        let part = "Content-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 409 This blob is immutable.\r\nContent-Length: 0\r\n";
        let mut answer = Message::answer(202, &format!("--batch\r\n{part}\r\n\r\n--batch--\r\n"));
        answer.head += "content-type: multipart/mixed; boundary=batch\r\n";
        Some(answer)
    });
    let endpoint = scene.store.endpoint().replace(&format!("http://{store}"), &hold.url);
    let pruned = scene.zkd(
        &["prune", "--dir", &scene.store.url("lock"), "--keep-last=1"],
        &[("AZURE_STORAGE_ENDPOINT", &endpoint)],
    );
    pruned.failed("IoFailed", "locked against deletion");
    assert_eq!(names(scene, "lock"), ["held.zks", "new.zks"]);
}

fn refused_listings(scene: &Scene) {
    // Without s3:ListBucket, S3 does not reveal that an object is missing.
    let store = scene.store.address;
    let no_right = Proxy::start(move |request| {
        let answer = request.send(store);
        Some(match request.head.contains("list-type=2") || answer.head.starts_with("HTTP/1.1 404") {
            true => Message::answer(403, "<Error><Code>AccessDenied</Code></Error>"),
            false => answer,
        })
    });
    backup(scene, "blind", "first", &[("AWS_ENDPOINT_URL", &no_right.url)])
        .failed("AccessDenied", "s3:ListBucket");

    // The keys have that right, but for another prefix.
    let blind = enforce(scene, (403, "AccessDenied"), |head| head.contains("list-type=2"));
    let ended = backup(scene, "blind", "first", &[("AWS_ENDPOINT_URL", &blind.url)]);
    ended.succeeded();
    assert!(ended.stderr.contains("does not record its order"), "{}", ended.stderr);
    assert!(!backup(scene, "blind", "second", &[]).stderr.contains("does not record its order"));
    assert_eq!(names(scene, "blind"), ["first.zks", "second.zks"]);
}

fn archived_objects(scene: &Scene) {
    let [cold, _] = ["cold", "warm"].map(|name| backup(scene, "tier", name, &[]).succeeded());
    let tier =
        enforce(scene, (409, "BlobArchived"), |head| head.starts_with("get") && head.contains("cold.zks"));
    let (to, through) = (scene.store.url("tier"), [("AWS_ENDPOINT_URL", &*tier.url)]);
    let listed = scene.zkd(&["list", &to], &through).stdout;
    assert!(listed.contains("archive tier") && listed.contains("warm.zks"), "{listed}");
    scene
        .zkd(&["prune", "--dir", &to, cold["path"].as_str().unwrap()], &through)
        .succeeded_without_artifact();
    assert_eq!(names(scene, "tier"), ["warm.zks"]);
}

fn required_kms_key(scene: &Scene) {
    const HEADERS: [&str; 2] =
        ["x-amz-server-side-encryption: aws:kms", "x-amz-server-side-encryption-aws-kms-key-id: alias/zk"];
    let store = scene.store.address;
    let policy = Proxy::start(move |request| {
        let line = request.head.lines().next().unwrap();
        let creates = line.contains("?uploads") || line.starts_with("PUT") && !line.contains("partNumber");
        Some(match (creates, HEADERS.iter().all(|header| request.head.contains(header))) {
            (false, _) => request.send(store),
            (true, false) => Message::answer(403, "<Error><Code>AccessDenied</Code></Error>"),
            // SeaweedFS has no KMS here.
            (true, true) => request.send_without_headers(store),
        })
    });
    let endpoint = ("AWS_ENDPOINT_URL", &*policy.url);
    backup(scene, "kms", "n", &[endpoint]).failed("AccessDenied", "kmsKeyID");
    backup(scene, "kms", "n", &[endpoint, ("AWS_SSE_KMS_KEY_ID", "alias/zk")]).succeeded();
    assert_eq!(names(scene, "kms"), ["n.zks"]);
}

fn proxy_and_virtual_host(scene: &Scene) {
    let proxy = enforce(scene, (400, "NotForAProxy"), |head| !head.contains(" http://"));
    let (plain, with_bucket) = (format!("http://{DOMAIN}"), format!("http://{BUCKET}.{DOMAIN}"));
    for variable in ["AWS_PROXY_URL", "HTTP_PROXY"] {
        backup(scene, "proxy", variable, &[("AWS_ENDPOINT_URL", &plain), (variable, &proxy.url)]).succeeded();
    }
    assert_eq!(names(scene, "proxy").len(), 2);

    let hosts = enforce(scene, (403, "PathStyleDomainForbidden"), |head| !head.contains("host: backups."));
    let to = |endpoint: &str, style: &str| {
        let variables = [
            ("AWS_PROXY_URL", &*hosts.url),
            ("AWS_ENDPOINT_URL", endpoint),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", style),
        ];
        backup(scene, "host", "n", &variables)
    };
    to(&plain, "false").failed("AccessDenied", "PathStyleDomainForbidden");
    assert!(to(&with_bucket, "false").report["warning"].as_str().unwrap().contains("name of the bucket"));
    assert!(names(scene, "host").is_empty());
    assert!(to(&with_bucket, "true").report["warning"].is_null());
    assert_eq!(names(scene, "host"), ["n.zks"]);
}

fn required_or_refused_checksums(scene: &Scene) {
    let old_store = enforce(scene, (400, "InvalidArgument"), |head| head.contains("x-amz-checksum"));
    backup(scene, "sums", "without", &[("AWS_ENDPOINT_URL", &old_store.url)]).succeeded();
    // Two parts.
    scene.add_nodes(10, 900_000);
    let object_lock = enforce(scene, (400, "InvalidRequest"), |head| {
        head.starts_with("put") && !head.contains("x-amz-checksum-sha256:")
    });
    backup(scene, "sums", "with", &[("AWS_ENDPOINT_URL", &object_lock.url)]).succeeded();
    let keys = scene.store.s3_keys().unwrap();
    assert_eq!(keys.iter().filter(|key| key.starts_with("sums/")).count(), 4, "{keys:?}");
}

/// S3 allows `//` in a name. SeaweedFS does not, so the proxy adds it to the listings.
#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn a_listing_names_the_foreign_object_that_stops_it() {
    let _turn = turn();
    let scene = &Scene::new(Store::s3().unwrap());
    let foreign = |method| scene.store.s3_request(method, "/shared/logs/foreign");
    foreign("PUT").args(["--json", "1"]).run().unwrap();
    let store = scene.store.address;
    let s3 = Proxy::start(move |mut request| {
        if !request.head.contains("list-type=2") {
            return Some(request.send(store));
        }
        // A long answer would otherwise come in chunks.
        request.head = request.head.replacen("HTTP/1.1", "HTTP/1.0", 1);
        let listing = String::from_utf8(request.send(store).body).unwrap();
        Some(Message::answer(200, &listing.replace("/foreign<", "//foreign<")))
    });
    let through = [("AWS_ENDPOINT_URL", &*s3.url)];
    let list = |prefix| scene.zkd(&["list", &scene.store.url(prefix)], &through);
    for prefix in ["shared", "shared/own"] {
        backup(scene, prefix, "n", &through).succeeded();
    }
    let refused = list("shared");
    refused.failed("InvalidRequest", "a prefix of their own");
    assert!(refused.message().contains("shared/logs//foreign"), "{}", refused.message());
    assert!(list("shared/own").stdout.contains("n.zks"));
    foreign("DELETE").run().unwrap();
    assert!(list("shared").stdout.contains("n.zks"));
}
