//! Records the data with which an ensemble begins, in the same write as the operation that decides it. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::{Origin, OriginSource};
use zke_plan::{Operation, OperationKind};

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;

/// Returns the record after `operation` is latched.
pub(super) fn next(
    ensemble: &Ensemble,
    observation: &Observation,
    operation: &Operation,
    now: Timestamp,
) -> Option<Origin> {
    let known = ensemble.status.origin.clone();
    if ensemble.is_initialized() || known.as_ref().is_some_and(|known| known.backup.is_some()) {
        return known;
    }
    let origin = |source, data: &str| Origin {
        source,
        time: Time(now),
        message: format!("the ensemble began {data}"),
        backup: None,
    };
    match (operation.kind, operation.seed) {
        // The volumes were blank, or the first disk was lost, so the destination is searched again.
        (OperationKind::Bootstrap, None) => return None,
        (OperationKind::Bootstrap, Some(_)) if known.is_none() => {}
        (OperationKind::Adopt, _) if known.is_none() => {
            return Some(origin(OriginSource::Volumes, "with the data of existing volumes"));
        }
        _ => return known,
    }
    if let Some(tree) = &observation.restoration.replayed {
        let (time, zxid, age) = (tree.time.0, &tree.zxid, age(tree.time.0, now));
        let data =
            format!("with the tree of {time:.0} and zxid {zxid} from the archived log, which was {age} old");
        return Some(Origin { backup: Some(tree.clone()), ..origin(OriginSource::Backup, &data) });
    }
    Some(match (&ensemble.spec.bootstrap, ensemble.latest(), &observation.restoration.latest.chosen) {
        (None, ..) => origin(OriginSource::Empty, "empty"),
        (_, Some(latest), None) => origin(
            OriginSource::Empty,
            &format!("empty, because {} had no backup for it", latest.destination.address()),
        ),
        (_, Some(latest), Some(backup)) => {
            let (archive, made) = (latest.archive(backup), backup.time.0);
            let data =
                format!("with the latest backup, {archive} of {made:.0}, which was {} old", age(made, now));
            Origin { backup: Some(backup.clone()), ..origin(OriginSource::Backup, &data) }
        }
        (Some(named), ..) if named.restore.is_some() => origin(OriginSource::Backup, "with a named backup"),
        (Some(named), ..) if named.chart.is_some() => {
            origin(OriginSource::Volumes, "with the data of the Helm chart's members")
        }
        _ => origin(OriginSource::ZooKeeper, "with the data of Apache ZooKeeper"),
    })
}

fn age(time: Timestamp, now: Timestamp) -> String {
    match now.duration_since(time).as_secs().max(0) {
        seconds @ 0..120 => format!("{seconds} seconds"),
        seconds @ 120..7_200 => format!("{} minutes", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}
