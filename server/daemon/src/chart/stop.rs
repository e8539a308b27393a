//! Delays the stop of a member while a serving quorum needs it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use zke_consensus::MemberHandle;
use zke_tree::MemberId;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns when this member may stop, but after `limit` at the latest.
pub(crate) async fn wait_until_spare(member: &MemberHandle, limit: Duration) {
    member.announce_leaving();
    let check = async || {
        let (status, reports) = (member.status(), member.survey().await);
        let serving = reports.into_iter().filter(|(_, report)| report.is_ready);
        let serving = serving.map(|(id, report)| (id, report.is_leaving)).collect();
        status.voter_sets.iter().any(|voters| is_needed(status.identity.member, voters, &serving))
    };
    if !check().await {
        return;
    }
    tracing::warn!(
        ?limit,
        "delaying the stop, because the other serving members are no quorum: check their pods"
    );
    let spare = async {
        while check().await {
            sleep(CHECK_INTERVAL).await;
        }
    };
    if timeout(limit, spare).await.is_err() {
        tracing::warn!(
            "the grace period is ending: stopping, although clients must wait until another member is back"
        );
    }
}

/// `serving` says for each member that serves whether it was asked to stop. Of those, the highest id goes first.
fn is_needed(me: MemberId, voters: &[MemberId], serving: &BTreeMap<MemberId, bool>) -> bool {
    let serving = || serving.iter().filter(|(id, _)| voters.contains(id));
    let staying = serving().filter(|(id, is_leaving)| !**is_leaving || **id < me).count();
    let is_majority = |count: usize| 2 * count > voters.len();
    serving().any(|(id, _)| *id == me)
        && is_majority(serving().count())
        && serving().any(|(_, is_leaving)| !is_leaving)
        && !is_majority(staying)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is a voter: this `M`ember, or one that `s`erves, `l`eaves or is down.
    #[test]
    fn a_member_waits_only_if_that_keeps_a_quorum_which_is_meant_to_stay() {
        for (cases, expected) in [("-sM Mls ss--M sMl-s", true), ("M ssM --M -lM Mll lMs sss-M s---M", false)]
        {
            for case in cases.split(' ') {
                let members = || case.char_indices().map(|(id, state)| (MemberId(id as u64), state));
                let serving =
                    members().filter(|it| it.1 != '-').map(|(id, state)| (id, state != 's')).collect();
                let (me, voters) =
                    (members().find(|it| it.1 == 'M').unwrap().0, Vec::from_iter(members().map(|it| it.0)));
                assert_eq!(is_needed(me, &voters, &serving), expected, "{case}");
            }
        }
    }
}
