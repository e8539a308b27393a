//! `cargo xtask up --kubeconfig FILE`: the quick start on a cluster that is running already.
//!
//! Nothing on the cluster is changed before all checks have passed. The nodes pull the images from
//! a registry that the user names, or have them already.

use std::fs;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use zke_cluster::image::{Image, architecture};
use zke_cluster::kubectl::Kubectl;
use zke_cluster::session::Session;
use zke_cluster::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::process::Running;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{packages, ports};

use super::CPU_REQUEST;
use super::quickstart::{Access, OPERATOR_NAMESPACE, RELEASE};
use crate::image::{self, OPERATOR, Profile, SERVER, VERSION};

/// An image in the user's registry.
struct PushedImage {
    repository: String,
    digest: String,
}

pub fn up(checkout: &Checkout, kubeconfig: &Path, registry: Option<&str>, progress: &Progress) -> Result<()> {
    let kubeconfig = kubeconfig.canonicalize().with_context(|| format!("find {}", kubeconfig.display()))?;
    let kubectl = Kubectl::new(upstream::kubectl(progress)?, kubeconfig.clone());
    let context = kubectl.run("config current-context").context("read the kubeconfig")?;
    progress.step(&format!("check the cluster {}", context.trim()), |_| check(&kubectl, registry))?;
    let helm = upstream::any_helm(checkout, progress)?;
    let pushed = match registry {
        Some(registry) => Some(build_and_push(checkout, registry, progress)?),
        None => None,
    };

    let access = Access { kubectl, helm, kubeconfig };
    let kubectl = &access.kubectl;
    let settings = pushed.as_ref().map_or_else(Vec::new, |(_, operator)| chart_settings(operator));
    let settings: Vec<_> = settings.iter().map(String::as_str).collect();
    progress.step("install the operator", |_| access.install_operator(checkout, &settings))?;
    let image = pushed.map(|(server, _)| json!({"repository": server.repository, "digest": server.digest}));
    access.apply_example(checkout, image)?;
    access.wait_until_ready(progress)?;
    let session = progress.step("a client session from this machine", |_| session(checkout, kubectl))?;
    progress.say(&closing_message(&session, &kubectl.run("get zke quickstart")?, &access.kubeconfig));
    Ok(())
}

fn check(kubectl: &Kubectl, registry: Option<&str>) -> Result<()> {
    let nodes = kubectl.items("get nodes --request-timeout=15s").context("ask the cluster for its nodes")?;
    let classes = kubectl.items("get storageclasses")?;
    let mut problems = match registry {
        Some(_) => of_other_architectures(&nodes, architecture()?),
        None => missing_images(&nodes),
    };
    if !classes.iter().any(is_default) {
        problems.push(
            "it has no default StorageClass for the volumes of the ensemble; choose one with `kubectl annotate \
             storageclass NAME storageclass.kubernetes.io/is-default-class=true`"
                .to_owned(),
        );
    }
    if !kubectl.call(["auth", "can-i", "create", "customresourcedefinitions"]).succeeds() {
        problems.push(
            "this kubeconfig may not create CustomResourceDefinitions; use that of an administrator"
                .to_owned(),
        );
    }
    if problems.is_empty() {
        return Ok(());
    }
    bail!("the quick start cannot run on this cluster:\n  - {}", problems.join("\n  - "))
}

/// The nodes on which pods without tolerations can be scheduled.
fn workers(nodes: &[Value]) -> impl Iterator<Item = &Value> {
    nodes.iter().filter(|node| {
        let taints = node["spec"]["taints"].as_array().map(Vec::as_slice).unwrap_or_default();
        let is_closed = taints.iter().any(|taint| taint["effect"] != "PreferNoSchedule");
        node["spec"]["unschedulable"] != true && !is_closed
    })
}

fn name(node: &Value) -> &str {
    node["metadata"]["name"].as_str().unwrap_or_default()
}

fn of_other_architectures(nodes: &[Value], ours: &str) -> Vec<String> {
    let others = workers(nodes).filter(|node| node["status"]["nodeInfo"]["architecture"] != ours);
    let describe = |node: &Value| {
        let theirs = node["status"]["nodeInfo"]["architecture"].as_str().unwrap_or_default();
        format!("node {} is {theirs}, but images that are built here are for {ours}", name(node))
    };
    others.map(describe).collect()
}

/// Returns the images that nodes do not report. A node reports only its 50 largest images, so they may still exist.
fn missing_images(nodes: &[Value]) -> Vec<String> {
    let has = |node: &Value, image: &str| {
        let images = node["status"]["images"].as_array().map(Vec::as_slice).unwrap_or_default();
        let names = images.iter().filter_map(|image| image["names"].as_array()).flatten();
        names.filter_map(Value::as_str).any(|name| name == image)
    };
    let mut problems = Vec::new();
    for image in [SERVER, OPERATOR].map(image::name) {
        let without: Vec<_> = workers(nodes).filter(|node| !has(node, &image)).map(name).collect();
        if !without.is_empty() {
            problems.push(format!("the image {image} is missing on {}", without.join(", ")));
        }
    }
    if !problems.is_empty() {
        problems.push(
            "name a registry for the images, to which this machine can push and from which the nodes can pull: \
             --registry HOST/PATH; or run `cargo xtask image` and import target/image/*.tar on every node, for \
             example with `kind load image-archive`"
                .to_owned(),
        );
    }
    problems
}

fn is_default(class: &Value) -> bool {
    class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true"
}

/// Returns the images of the server and the operator.
fn build_and_push(
    checkout: &Checkout,
    registry: &str,
    progress: &Progress,
) -> Result<(PushedImage, PushedImage)> {
    packages::install_programs(&[("skopeo", "skopeo")], progress)?;
    let images = image::build(checkout, Profile::Quick, progress)?;
    progress.step(&format!("push the images to {registry}"), |_| {
        let push = |program, image| push(checkout, program, image, registry);
        Ok((push(SERVER, &images.server)?, push(OPERATOR, &images.operator)?))
    })
}

fn push(checkout: &Checkout, program: &str, image: &Image, registry: &str) -> Result<PushedImage> {
    let (archive, _) = image::save(checkout, program, image)?;
    let repository = format!("{registry}/{program}");
    // The digest in the registry differs from ours, because skopeo compresses the layer.
    let digest = archive.with_extension("digest");
    // Like Docker, use HTTP for a registry on this machine.
    let verify = format!("--dest-tls-verify={}", !is_on_this_machine(registry));
    Program::new("skopeo")
        .args(["--insecure-policy", "copy", &verify, "--digestfile"])
        .arg(&digest)
        .arg(format!("oci-archive:{}", archive.display()))
        .arg(format!("docker://{repository}:{VERSION}"))
        .run()
        .with_context(|| format!("push to {registry}; if it needs a password, run `skopeo login` first"))?;
    let digest = fs::read_to_string(&digest).context("read the digest of the pushed image")?;
    Ok(PushedImage { repository, digest: digest.trim().to_owned() })
}

fn is_on_this_machine(registry: &str) -> bool {
    let host = registry.split(['/', ':']).next().unwrap_or_default();
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn chart_settings(operator: &PushedImage) -> Vec<String> {
    let repository = format!("image.repository={}", operator.repository);
    let digest = format!("image.digest={}", operator.digest);
    [repository, digest, CPU_REQUEST.to_owned()]
        .into_iter()
        .flat_map(|value| ["--set-string".to_owned(), value])
        .collect()
}

/// Connects through the API server, because this machine may have no route to the cluster's
/// Services.
fn session(checkout: &Checkout, kubectl: &Kubectl) -> Result<String> {
    let port = ports::free_ports(1)?[0];
    let forward = kubectl.call(["port-forward", "service/quickstart-client", &format!("{port}:2181")]);
    let _forward = Running(forward.spawn(&checkout.path("target/build-logs/port-forward.log"))?);
    Session::retrying(&format!("127.0.0.1:{port}"), Session::say_hello)
}

fn closing_message(session: &str, table: &str, kubeconfig: &Path) -> String {
    format!(
        "\nA ZooKeeper client {session}.

{}

Go on with:
  export KUBECONFIG='{}'
  kubectl get zke,pods
  kubectl port-forward service/quickstart-client 2181    # then clients here can connect to localhost:2181

Remove it with:
  kubectl delete zke quickstart
  helm uninstall {RELEASE} --namespace {OPERATOR_NAMESPACE}",
        table.trim_end(),
        kubeconfig.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, architecture: &str, images: &[&str]) -> Value {
        let images: Vec<_> = images.iter().map(|image| json!({"names": [image]})).collect();
        json!({
            "metadata": {"name": name},
            "status": {"nodeInfo": {"architecture": architecture}, "images": images},
        })
    }

    #[test]
    fn every_node_that_takes_pods_needs_both_images() {
        let (server, operator) = (image::name(SERVER), image::name(OPERATOR));
        let whole = node("a", "amd64", &[&server, &operator]);
        assert!(missing_images(std::slice::from_ref(&whole)).is_empty());
        let mut control_plane = node("b", "amd64", &[]);
        control_plane["spec"]["taints"] = json!([{"effect": "NoSchedule"}]);
        assert!(missing_images(&[whole.clone(), control_plane]).is_empty());
        let problems = missing_images(&[whole, node("c", "amd64", &[&server])]);
        assert_eq!(problems[0], format!("the image {operator} is missing on c"));
        assert!(problems[1].contains("--registry"), "{problems:?}");
    }

    #[test]
    fn nodes_of_another_architecture_are_refused() {
        let nodes = [node("a", "amd64", &[]), node("b", "arm64", &[])];
        assert_eq!(
            of_other_architectures(&nodes, "amd64"),
            ["node b is arm64, but images that are built here are for amd64"]
        );
    }

    #[test]
    fn only_a_registry_on_this_machine_is_used_without_tls() {
        assert!(is_on_this_machine("localhost:5000/zke") && is_on_this_machine("127.0.0.1:5000"));
        assert!(
            !is_on_this_machine("registry.example.com/localhost") && !is_on_this_machine("10.0.0.1:5000")
        );
    }
}
