//! The processes of the control plane with their flags: etcd, API server, controllers, scheduler,
//! DNS, volume provisioner.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::inside::{KUBERNETES, LOCAL, VOLUMES};
use crate::network::{API_PORT, CONTROL_PLANE, SERVICES};
use crate::pki::write_kubeconfig;
use crate::supervisor::Component;

pub(crate) const ETCD_PORT: u16 = 2379;

/// The name of the administrator's kubeconfig in `target/local`.
pub const ADMIN_KUBECONFIG: &str = "kubeconfig";

/// Writes the configuration files of the control plane.
pub(crate) fn configure(local: &Path) -> Result<()> {
    write_kubeconfig(&local.join(ADMIN_KUBECONFIG), "admin")?;
    for identity in ["kube-controller-manager", "kube-scheduler", "kube-proxy"] {
        write_kubeconfig(&local.join(format!("{identity}.kubeconfig")), identity)?;
    }
    fs::write(local.join("Corefile"), corefile()).context("write the Corefile")
}

/// The DNS configuration. It resolves only names of the cluster. For all others, pods get a
/// negative reply at once. As in real clusters, an answer can be 30 s old, also one that says that a name does not exist.
fn corefile() -> String {
    format!(
        "cluster.local in-addr.arpa ip6.arpa {{
    bind {CONTROL_PLANE}
    errors
    ready {CONTROL_PLANE}:8181
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {LOCAL}/{ADMIN_KUBECONFIG}
        ttl 30
    }}
    cache 30
}}
"
    )
}

/// The etcd component. It runs without fsync, because the data is temporary.
pub(crate) fn etcd(program: &Path) -> Component {
    let url = format!("http://{CONTROL_PLANE}:{ETCD_PORT}");
    Component {
        name: "etcd".to_owned(),
        node: None,
        program: program.to_owned(),
        args: vec![
            format!("--data-dir={LOCAL}/etcd"),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            "--listen-peer-urls=http://127.0.0.1:2380".to_owned(),
            "--unsafe-no-fsync".to_owned(),
            "--log-level=warn".to_owned(),
            "--logger=zap".to_owned(),
        ],
    }
}

pub(crate) fn api_server() -> Component {
    let pki = |file: &str| format!("{LOCAL}/pki/{file}");
    kubernetes(
        "kube-apiserver",
        [
            format!("--etcd-servers=http://{CONTROL_PLANE}:{ETCD_PORT}"),
            format!("--bind-address={CONTROL_PLANE}"),
            format!("--advertise-address={CONTROL_PLANE}"),
            format!("--secure-port={API_PORT}"),
            format!("--service-cluster-ip-range={SERVICES}"),
            format!("--tls-cert-file={}", pki("kube-apiserver.crt")),
            format!("--tls-private-key-file={}", pki("kube-apiserver.key")),
            format!("--client-ca-file={}", pki("ca.crt")),
            format!("--service-account-key-file={}", pki("service-accounts.pub")),
            format!("--service-account-signing-key-file={}", pki("service-accounts.key")),
            "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
            format!("--kubelet-client-certificate={}", pki("admin.crt")),
            format!("--kubelet-client-key={}", pki("admin.key")),
            format!("--kubelet-certificate-authority={}", pki("ca.crt")),
            "--kubelet-preferred-address-types=InternalIP".to_owned(),
            "--authorization-mode=Node,RBAC".to_owned(),
            // As on OpenShift, a change of the owners of an object needs the right to delete it.
            "--enable-admission-plugins=NodeRestriction,OwnerReferencesPermissionEnforcement".to_owned(),
            "--allow-privileged=true".to_owned(),
            // API Priority and Fairness costs CPU time for each request, and there is only one tenant.
            "--enable-priority-and-fairness=false".to_owned(),
        ],
    )
}

/// The components that start after the API server.
pub(crate) fn later_components() -> Vec<Component> {
    let kubeconfig = |identity: &str| format!("--kubeconfig={LOCAL}/{identity}.kubeconfig");
    let controllers = kubernetes(
        "kube-controller-manager",
        [
            kubeconfig("kube-controller-manager"),
            format!("--service-account-private-key-file={LOCAL}/pki/service-accounts.key"),
            format!("--root-ca-file={LOCAL}/pki/ca.crt"),
            "--use-service-account-credentials=true".to_owned(),
            "--bind-address=127.0.0.1".to_owned(),
            "--leader-elect=false".to_owned(),
            // The kubelets renew their leases every three seconds, but may be late on a machine
            // with few cores.
            "--node-monitor-period=2s".to_owned(),
            "--node-monitor-grace-period=20s".to_owned(),
        ],
    );
    let scheduler = kubernetes(
        "kube-scheduler",
        [
            kubeconfig("kube-scheduler"),
            "--bind-address=127.0.0.1".to_owned(),
            "--leader-elect=false".to_owned(),
            // On a busy machine, the scheduler can miss that a pod's claim was bound. By default, it tries that pod
            // again after five minutes. With this flag, it does so at its next check, which runs every 30 s.
            "--pod-max-in-unschedulable-pods-duration=1s".to_owned(),
        ],
    );
    let dns = Component {
        name: "dns".to_owned(),
        node: None,
        program: format!("{KUBERNETES}/coredns").into(),
        args: vec!["-conf".to_owned(), format!("{LOCAL}/Corefile")],
    };
    let provisioner = Component {
        name: "volumes-provision".to_owned(),
        node: None,
        program: format!("{LOCAL}/{VOLUMES}").into(),
        args: vec!["provision".to_owned(), format!("{LOCAL}/volumes"), format!("{LOCAL}/{ADMIN_KUBECONFIG}")],
    };
    vec![controllers, scheduler, dns, provisioner]
}

fn kubernetes(name: &str, flags: impl IntoIterator<Item = String>) -> Component {
    Component {
        name: name.to_owned(),
        node: None,
        program: format!("{KUBERNETES}/{name}").into(),
        args: flags.into_iter().collect(),
    }
}
