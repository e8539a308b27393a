//! Gauges that are computed from watched objects at each scrape. They are therefore correct after a restart of the
//! operator, and disappear when their object is deleted.

use jiff::Timestamp;
use kube::Resource;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;
use prometheus::core::{Collector, Desc, Describer};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts};

use super::{Metrics, Registered};

/// The values of the labels, and the value of the gauge.
pub type Sample = (Vec<String>, i64);

pub struct Gauge<K> {
    pub name: &'static str,
    pub help: &'static str,
    /// The labels besides `namespace`.
    pub labels: &'static [&'static str],
    /// Computes the samples of one object at the given time.
    pub samples: fn(&K, Timestamp) -> Vec<Sample>,
    /// Computes the samples of an object that cannot be parsed, from its name.
    pub unparsed: fn(&str, Timestamp) -> Vec<Sample>,
}

#[derive(Clone)]
struct StoreCollector<K: Resource<DynamicType = ()> + 'static> {
    gauges: &'static [Gauge<K>],
    descs: Vec<Desc>,
    stores: Vec<Store<DeserializeGuard<K>>>,
}

impl Metrics {
    /// Exports `gauges` for the objects of all watched namespaces, until the returned value is dropped.
    pub fn watch<K: Resource<DynamicType = ()> + Clone + Send + Sync>(
        &self,
        gauges: &'static [Gauge<K>],
        stores: Vec<Store<DeserializeGuard<K>>>,
    ) -> Option<Registered> {
        let descs: Result<_, _> =
            gauges.iter().map(|gauge| Opts::new(gauge.name, gauge.help).describe()).collect();
        let registered = descs.and_then(|descs| self.register(StoreCollector { gauges, descs, stores }));
        registered
            .inspect_err(|error| tracing::error!(%error, kind = %K::kind(&()), "cannot export metrics"))
            .ok()
    }
}

impl<K: Resource<DynamicType = ()> + Clone + Send + Sync> Collector for StoreCollector<K> {
    fn desc(&self) -> Vec<&Desc> {
        self.descs.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let objects: Vec<_> = self.stores.iter().flat_map(Store::state).collect();
        let now = Timestamp::now();
        let families = self.gauges.iter().filter_map(|gauge| {
            let labels = [gauge.labels, &["namespace"]].concat();
            let series = IntGaugeVec::new(Opts::new(gauge.name, gauge.help), &labels).ok()?;
            for object in &objects {
                let samples = match &object.0 {
                    Ok(parsed) => (gauge.samples)(parsed, now),
                    Err(invalid) => {
                        (gauge.unparsed)(invalid.metadata.name.as_deref().unwrap_or_default(), now)
                    }
                };
                for (mut labels, value) in samples {
                    labels.push(object.meta().namespace.clone().unwrap_or_default());
                    series.get_metric_with_label_values(&labels).ok()?.set(value);
                }
            }
            Some(series.collect())
        });
        families.flatten().collect()
    }
}
