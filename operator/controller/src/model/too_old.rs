//! Finds out whether an ensemble has a version that this operator does not run. Pure.

use zke_api::version::{OLDEST, is_too_old};

use crate::model::ensemble::Ensemble;
use crate::model::image;

/// Returns a version that is too old: that of one of the `members`, or else the one that new pods would get.
pub fn find<'a>(ensemble: &'a Ensemble, members: impl Iterator<Item = &'a str>) -> Option<String> {
    // A tag or a digest may refer to any version.
    let image = &ensemble.spec.image;
    let asked = (image.tag.is_none() && image.digest.is_none()).then_some(ensemble.version.as_str());
    members.chain(asked).find(|version| is_too_old(version)).map(str::to_owned)
}

/// Returns the version in the image of a member, for a member that does not report it.
pub fn version_of<'a>(ensemble: &Ensemble, reference: &'a str) -> Option<&'a str> {
    image::adopt(&mut ensemble.spec.image.clone(), reference)
}

/// Whether the members that ran last were too old. Members of several versions count as the settled one.
pub fn ran_last(ensemble: &Ensemble) -> bool {
    let status = &ensemble.status;
    status.current_version.as_deref().or(status.settled_version.as_deref()).is_some_and(is_too_old)
}

/// Returns the ways to a supported version.
pub fn advice() -> String {
    format!(
        "To update without a pause, install the operator {OLDEST}, and set spec.version to {OLDEST} there. Or \
         make a full stop: make a backup, remove spec.updatePolicy.snapshotBefore, and set spec.hibernate to \
         true. When the pods have ended, set spec.version to {}, and spec.hibernate to false. If no member \
         runs the old version, only raise spec.version. See docs/tasks/upgrade.md#from-an-older-release",
        env!("CARGO_PKG_VERSION")
    )
}
