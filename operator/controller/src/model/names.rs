//! The names of all objects of an ensemble. They must never change: another name would create a second object beside
//! the first.

use std::collections::BTreeMap;

use zke_api::NAME_LABEL;
use zke_plan::{MemberId, ORDINALS_MAX};

use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};

/// The standard instance label. It is not set on claims: see [`crate::ensemble::earlier_releases::claim_correction`].
pub const INSTANCE_LABEL: &str = "app.kubernetes.io/instance";

pub const APP_LABEL: &str = "app.kubernetes.io/name";

/// The names and numbers of the ports of pods and Services.
pub const CLIENT_PORT: (&str, i32) = ("client", 2181);
/// See [`Names::secure_port`] for its number.
pub const SECURE_PORT_NAME: &str = "client-tls";
pub const PEER_PORT: (&str, i32) = ("peer", 2888);
pub const ADMIN_PORT: (&str, i32) = ("admin", 2889);
pub const HTTP_PORT: (&str, i32) = ("http", 8080);
pub const METRICS_PORT: (&str, i32) = ("metrics", 7000);

/// The ordinal of a pod of the ensemble with this name.
pub fn pod_ordinal(ensemble: &str, pod: &str) -> Option<u32> {
    ordinal(pod.strip_prefix(ensemble)?)
}

/// The names of one ensemble's objects.
#[derive(Clone, Debug)]
pub struct Names {
    pub namespace: String,
    pub name: String,
    /// The cluster's DNS domain.
    pub domain: String,
    pub claim_prefix: String,
    /// See `spec.chartCompatible`.
    pub is_chart_compatible: bool,
}

impl Names {
    pub fn stateful_set(&self) -> String {
        self.name.clone()
    }

    pub fn headless_service(&self) -> String {
        format!("{}-headless", self.name)
    }

    pub fn client_service(&self) -> String {
        format!("{}-client", self.name)
    }

    /// The configuration's ConfigMap. There is one for each configuration.
    pub fn config_map(&self, hash: &str) -> String {
        format!("{}{hash}", self.config_map_prefix())
    }

    /// The ConfigMap with the settings that need no restart.
    pub fn live_config_map(&self) -> String {
        format!("{}-live-config", self.name)
    }

    pub fn config_map_prefix(&self) -> String {
        format!("{}-config-", self.name)
    }

    /// The ControllerRevision that keeps a pod template. There is one for each template. The StatefulSet's own
    /// revisions do not have the word "template" in their names.
    pub fn template(&self, digest: &str) -> String {
        format!("{}{digest}", self.template_prefix())
    }

    pub fn template_prefix(&self) -> String {
        format!("{}-template-", self.name)
    }

    pub fn discovery(&self) -> String {
        format!("{}-discovery", self.name)
    }

    pub fn budget(&self) -> String {
        self.name.clone()
    }

    pub fn pod_monitor(&self) -> String {
        self.name.clone()
    }

    /// The name of the NetworkPolicy. It differs from the ensemble's name, which users often give to their own
    /// policies.
    pub fn network_policy(&self) -> String {
        format!("{}-members", self.name)
    }

    pub fn service_account(&self) -> String {
        self.name.clone()
    }

    pub fn ca_secret(&self) -> String {
        format!("{}-ca", self.name)
    }

    pub fn peer_tls_secret(&self) -> String {
        format!("{}-peer-tls", self.name)
    }

    pub fn operator_tls_secret(&self) -> String {
        format!("{}-operator-tls", self.name)
    }

    pub fn backup_tls_secret(&self) -> String {
        format!("{}-backup-tls", self.name)
    }

    pub fn restore_tls_secret(&self) -> String {
        format!("{}-restore-tls", self.name)
    }

    /// The Secret with the users and the certificates for clients.
    pub fn access_secret(&self) -> String {
        format!("{}-access", self.name)
    }

    pub fn users_ca_secret(&self) -> String {
        format!("{}-users-ca", self.name)
    }

    /// The Certificate of cert-manager, and its Secret.
    pub fn issued_tls_secret(&self) -> String {
        format!("{}-issued-tls", self.name)
    }

    /// The ConfigMap with the CA that clients trust.
    pub fn trust(&self) -> String {
        format!("{}-trust", self.name)
    }

    /// The audience of service account tokens for this ensemble.
    pub fn audience(&self) -> String {
        format!("zkensemble://{}/{}", self.namespace, self.name)
    }

    /// Returns every DNS name that clients in the cluster may use.
    pub fn client_host_names(&self) -> Vec<String> {
        let Self { namespace, domain, .. } = self;
        let hosts =
            [self.client_service(), self.headless_service(), format!("*.{}", self.headless_service())];
        let ends = [
            String::new(),
            format!(".{namespace}"),
            format!(".{namespace}.svc"),
            format!(".{namespace}.svc.{domain}"),
        ];
        hosts.iter().flat_map(|host| ends.iter().map(move |end| format!("{host}{end}"))).collect()
    }

    /// The identity of the Job that restores an archive.
    pub fn restore_uri(&self) -> String {
        self.uri("restore")
    }

    /// The Job that checks an archive. There is one for each archive, because the result is valid only for that
    /// archive.
    pub fn check_archive_job(&self, archive: &str) -> String {
        format!("{}-check-archive-{archive}", self.name)
    }

    /// The Job that searches for the latest backup.
    pub fn find_latest_job(&self, digest: &str) -> String {
        format!("{}-find-latest-{digest:.8}", self.name)
    }

    /// The Job that replays the log for a new ensemble.
    pub fn replay_job(&self, digest: &str) -> String {
        format!("{}-replay-{digest:.12}", self.name)
    }

    /// The Job that restores to a disk. There is one for each chosen disk, because a Job for another disk must never be
    /// mistaken for it.
    pub fn restore_job(&self, disk: MemberId) -> String {
        format!("{}{disk}", self.fill_job_prefix())
    }

    pub fn fill_job_prefix(&self) -> String {
        format!("{}-fill-", self.name)
    }

    /// The Job that keeps the volumes of a member of the chart attached to its node.
    pub fn hold_job(&self, digest: &str) -> String {
        format!("{}-hold-{digest}", self.name)
    }

    /// The ConfigMap that keeps the members of the chart from beginning empty.
    pub fn moved_config_map(&self) -> String {
        format!("{}-moved", self.name)
    }

    /// The Job that seals a claim of the chart.
    pub fn seal_job(&self, digest: &str) -> String {
        format!("{}-seal-{digest}", self.name)
    }

    /// The Job of a restore in place. There is one for each ensemble id, because a later restore can use the same disk.
    pub fn restore_in_place_job(&self, ensemble_id: &str) -> String {
        format!("{}-fill-{ensemble_id:.16}", self.name)
    }

    pub fn pod(&self, ordinal: u32) -> String {
        format!("{}-{ordinal}", self.name)
    }

    pub fn claim(&self, ordinal: u32) -> String {
        format!("{}-{}-{ordinal}", self.claim_prefix, self.name)
    }

    /// The ordinal of a pod of this ensemble.
    pub fn pod_ordinal(&self, pod: &str) -> Option<u32> {
        pod_ordinal(&self.name, pod)
    }

    pub fn claim_ordinal(&self, claim: &str) -> Option<u32> {
        ordinal(claim.strip_prefix(&self.claim_prefix)?.strip_prefix('-')?.strip_prefix(&self.name)?)
    }

    /// The domain of the pods' own host names.
    pub fn headless_domain(&self) -> String {
        format!("{}.{}.svc.{}", self.headless_service(), self.namespace, self.domain)
    }

    pub fn host(&self, pod: &str) -> String {
        format!("{pod}.{}", self.headless_domain())
    }

    pub fn peer_address(&self, pod: &str) -> String {
        format!("{}:{}", self.host(pod), PEER_PORT.1)
    }

    /// Returns every DNS name that peers may use for a pod.
    pub fn host_names(&self, pod: &str) -> Vec<String> {
        let headless = self.headless_service();
        vec![
            pod.to_owned(),
            format!("{pod}.{headless}"),
            format!("{pod}.{headless}.{}", self.namespace),
            format!("{pod}.{headless}.{}.svc", self.namespace),
            self.host(pod),
        ]
    }

    /// The identity in a pod's certificate.
    pub fn uri(&self, pod: &str) -> String {
        format!("zkensemble://{}/{}/{pod}", self.namespace, self.name)
    }

    /// The identity in the operator's certificate.
    pub fn operator_uri(&self) -> String {
        self.uri("operator")
    }

    /// The identity in the certificate of backup Jobs, which may request only a snapshot and the status.
    pub fn backup_uri(&self) -> String {
        self.uri("backup")
    }

    pub fn secure_port(&self) -> (&'static str, i32) {
        (SECURE_PORT_NAME, zke_api::secure_client_port(self.is_chart_compatible).into())
    }

    /// The labels that select the pods. They cannot change in a StatefulSet. The pods of a chart keep their own
    /// [`APP_LABEL`], because the policies of users, and the Services after a rollback, select it.
    pub fn selector(&self) -> BTreeMap<String, String> {
        let app = (!self.is_chart_compatible).then_some((APP_LABEL, "zkd"));
        app.into_iter().chain([(NAME_LABEL, self.name.as_str())]).map(owned).collect()
    }

    /// The labels on every object.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let name = self.name.as_str();
        [(APP_LABEL, "zkd"), (NAME_LABEL, name), (INSTANCE_LABEL, name), (MANAGED_BY_LABEL, FIELD_MANAGER)]
            .map(owned)
            .into()
    }
}

fn ordinal(suffix: &str) -> Option<u32> {
    let digits = suffix.strip_prefix('-')?;
    // A name with "07" or "+7" is not the name of a member's pod.
    digits.parse::<u32>().ok().filter(|ordinal| *ordinal < ORDINALS_MAX && ordinal.to_string() == digits)
}

fn owned((key, value): (&str, &str)) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The name of a Job becomes a label of its pods, and a label has at most 63 characters.
    #[test]
    fn the_longest_name_that_the_api_takes_leaves_room_for_jobs() {
        let name = "a".repeat(40);
        let names = Names {
            namespace: "ns".into(),
            name,
            claim_prefix: "data".into(),
            is_chart_compatible: false,
            domain: "cluster.local".into(),
        };
        for job in [names.check_archive_job("0123abcd"), names.restore_job(MemberId(u64::MAX))] {
            assert!(job.len() <= 63, "{job} has {} characters", job.len());
        }
    }

    #[test]
    fn ordinals_are_read_from_our_own_names_only() {
        let names = Names {
            namespace: "ns".into(),
            name: "prod".into(),
            claim_prefix: "data".into(),
            is_chart_compatible: false,
            domain: "cluster.local".into(),
        };
        assert_eq!(names.pod_ordinal("prod-12"), Some(12));
        assert_eq!(names.claim_ordinal("data-prod-0"), Some(0));
        assert_eq!(names.claim_ordinal("data-prod-1000000000"), None);
        for other in
            ["prod", "prod-", "prod-01", "prod-+1", "prod-eu-1", "data-prod-0", "x-0", "prod-4000000000"]
        {
            assert_eq!(names.pod_ordinal(other), None, "{other}");
        }
    }
}
