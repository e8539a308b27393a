//! Finds the node or the zone whose failure would end the quorum.
//!
//! The calls do not grow with the cluster. An operator with `watchNamespaces` may not read nodes, and sees no zones.

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

#[derive(Debug, PartialEq, Eq)]
pub enum Placement {
    /// No better placement is known. This includes a single member, and none.
    Spread,
    Node(Majority),
    Zone(Majority),
}

/// More than half of the members, in one place.
#[derive(Debug, PartialEq, Eq)]
pub struct Majority {
    pub place: String,
    pub ordinals: Vec<u32>,
}

pub async fn read(client: &Client, ensemble: &Ensemble, observation: &Observation) -> Option<Placement> {
    let members = observation.replicas().filter(|_| ensemble.status.operation.is_none())?;
    if members <= 1 {
        return Some(Placement::Spread);
    }
    let node = |ordinal| observation.pods.get(&ordinal)?.spec.as_ref()?.node_name.clone();
    let nodes: Vec<_> = (0..members).map(node).collect();
    if let Some(majority) = majority(&nodes) {
        return Some(Placement::Node(majority));
    }
    match read_zones(Api::all(client.clone()), nodes.into_iter().collect::<Option<_>>()?).await {
        Err(kube::Error::Api(status)) if status.code == 403 => Some(Placement::Spread),
        placement => placement.ok(),
    }
}

async fn read_zones(api: Api<Node>, nodes: Vec<String>) -> kube::Result<Placement> {
    let named = nodes
        .iter()
        .map(|name| first_zone(&api, ListParams::default().fields(&format!("metadata.name={name}"))));
    let Some(majority) = majority(&try_join_all(named).await?) else { return Ok(Placement::Spread) };
    let elsewhere = ListParams::default().labels(&format!("{ZONE_LABEL},{ZONE_LABEL}!={}", majority.place));
    Ok(first_zone(&api, elsewhere).await?.map_or(Placement::Spread, |_| Placement::Zone(majority)))
}

async fn first_zone(api: &Api<Node>, params: ListParams) -> kube::Result<Option<String>> {
    let nodes = api.list_metadata(&params.limit(1)).await?;
    Ok(nodes.items.first().and_then(|node| node.labels().get(ZONE_LABEL).cloned()))
}

/// `places` has one item for each member.
fn majority(places: &[Option<String>]) -> Option<Majority> {
    places.iter().flatten().find_map(|place| {
        let here = (0..).zip(places).filter(|(_, other)| other.as_ref() == Some(place));
        let ordinals: Vec<_> = here.map(|(ordinal, _)| ordinal).collect();
        (ordinals.len() * 2 > places.len()).then(|| Majority { place: place.clone(), ordinals })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_is_more_than_half_of_all_members() {
        for (places, expected) in [
            ("abc", None),
            ("abb", Some(vec![1, 2])),
            ("a??", None),
            ("aabbc", None),
            ("a?aba", Some(vec![0, 2, 4])),
        ] {
            let places: Vec<_> =
                places.chars().map(|place| (place != '?').then(|| place.to_string())).collect();
            assert_eq!(majority(&places).map(|found| found.ordinals), expected, "{places:?}");
        }
    }
}
