//! A Prometheus metric that shows when the certificates of each ensemble expire. It is computed from the statuses of
//! the watched ensembles at each scrape, so it disappears when the ensemble is deleted.

use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts};
use zke_api::ZkEnsemble;

const NAME: &str = "zke_operator_certificate_expiry_timestamp_seconds";
const HELP: &str = "Expiry time of an ensemble's CA (ca), of its earliest member certificate (members), and \
                    of its certificate for clients (server)";
const LABELS: [&str; 3] = ["namespace", "ensemble", "certificate"];

#[derive(Clone)]
pub struct CertificateExpiry {
    stores: Vec<Store<DeserializeGuard<ZkEnsemble>>>,
    desc: Desc,
}

impl CertificateExpiry {
    /// Creates the metric for the ensembles of all watched namespaces.
    ///
    /// # Errors
    /// If the name of the metric is invalid, which is a mistake in this file.
    pub fn new(stores: Vec<Store<DeserializeGuard<ZkEnsemble>>>) -> Result<Self, prometheus::Error> {
        let labels = LABELS.map(str::to_owned).into();
        let desc = Desc::new(NAME.to_owned(), HELP.to_owned(), labels, Default::default())?;
        Ok(Self { stores, desc })
    }
}

impl Collector for CertificateExpiry {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.desc]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Ok(gauge) = IntGaugeVec::new(Opts::new(NAME, HELP), &LABELS) else { return Vec::new() };
        for object in self.stores.iter().flat_map(Store::state) {
            let Ok(ensemble) = &object.0 else { continue };
            let Some(tls) = ensemble.status.as_ref().and_then(|status| status.tls.as_ref()) else { continue };
            let (namespace, name) = (ensemble.namespace().unwrap_or_default(), ensemble.name_any());
            let server =
                ensemble.status.iter().find_map(|status| status.access.as_ref()?.server_not_after.clone());
            for (certificate, expiry) in [
                ("ca", &tls.internal.ca_not_after),
                ("members", &tls.internal.members_not_after),
                ("server", &server),
            ] {
                let Some(expiry) = expiry else { continue };
                gauge.with_label_values(&[&*namespace, &*name, certificate]).set(expiry.0.as_second());
            }
        }
        gauge.collect()
    }
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher};

    use super::*;
    use crate::runtime::metrics::Metrics;

    #[test]
    fn the_expiry_metric_matches_the_status_until_the_ensemble_is_deleted() {
        let (store, mut writer) = reflector::store();
        let metrics = Metrics::new().unwrap();
        let _registered = metrics.register(CertificateExpiry::new(vec![store]).unwrap()).unwrap();
        assert!(!metrics.render().unwrap().contains(NAME), "nothing is no figure");

        let ensemble: ZkEnsemble = crate::tests::from_yaml(
            r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {name: shop, namespace: retail}
spec: {replicas: 1, storage: {size: 1Gi}}
status:
  tls:
    internal: {phase: Settled, caNotAfter: "2026-06-02T00:00:00Z", membersNotAfter: "2026-06-01T00:00:00Z"}
"#,
        )
        .unwrap();
        let ensemble = DeserializeGuard(Ok(ensemble));
        writer.apply_watcher_event(&watcher::Event::Apply(ensemble.clone()));
        let text = metrics.render().unwrap();
        for (certificate, second) in [("ca", 1_780_358_400), ("members", 1_780_272_000)] {
            let labels = format!("certificate=\"{certificate}\",ensemble=\"shop\",namespace=\"retail\"");
            assert!(text.contains(&format!("{NAME}{{{labels}}} {second}")), "{text}");
        }
        writer.apply_watcher_event(&watcher::Event::Delete(ensemble));
        assert!(!metrics.render().unwrap().contains(NAME));
    }
}
