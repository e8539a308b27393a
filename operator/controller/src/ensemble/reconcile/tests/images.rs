//! Tests which image an ensemble gets if its spec names none.

use serde_json::json;

use super::cluster::Cluster;

const VERSION: &str = env!("CARGO_PKG_VERSION");

async fn image_after_a_round(cluster: Cluster) -> String {
    let set = &cluster.after(1).await.store.objects["statefulsets/zk"];
    set["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn the_default_repository_is_fixed_once_clients_were_served() {
    let starting = Cluster { repository: "mistyped", ..Cluster::new() }.after(2).await;
    let running = Cluster { repository: "first", ..starting }.after(8).await;
    let moved = Cluster { repository: "second", ..running };
    assert_eq!(image_after_a_round(moved.clone()).await, format!("first:{VERSION}"));
    let of_release = moved.with("zkensembles/zk", json!({"status": {"defaultImage": null}}));
    assert_eq!(image_after_a_round(of_release).await, format!("ghcr.io/zkensemble/zkd:{VERSION}"));
}

#[tokio::test]
async fn only_a_version_that_has_run_is_kept_when_its_line_is_removed() {
    for (rounds, version) in [(2, VERSION), (8, "0.99.9")] {
        let cluster = Cluster::new().with_spec(json!({"version": "0.99.9"})).after(rounds).await;
        let image = image_after_a_round(cluster.with_spec(json!({"version": null}))).await;
        assert_eq!(image, format!("ghcr.io/zkensemble/zkd:{version}"));
    }
}
