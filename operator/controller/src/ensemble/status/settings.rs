//! Sets the condition `SettingInDoubt`. It never affects `Ready`.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::ZkEnsembleStatus;
use zke_api::condition::{self, condition};

use crate::model::ensemble::Ensemble;
use crate::pod::settings_check::Verdict;
use crate::text::shortened;

pub fn report(status: &mut ZkEnsembleStatus, ensemble: &Ensemble, verdict: &Verdict, now: Timestamp) {
    let type_ = condition::SETTING_IN_DOUBT;
    let Verdict::Doubtful(message) = verdict else { return condition::clear(&mut status.conditions, type_) };
    let said =
        condition(type_, true, "ValueMayBeRefused", shortened(message), Some(ensemble.generation), Time(now));
    condition::set(&mut status.conditions, said);
}
