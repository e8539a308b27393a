//! `recover` in Kubernetes without the operator: reads every volume, and continues with the newest log.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use zke_report::{MemberData, RESTART_ADVICE};

use super::{Recover, WARNING};
use crate::exit::Exit;
use crate::operate::{done, volumes};
use crate::output::{self, Format, PLAIN, paragraphs, table};
use crate::reach::Target;
use crate::reach::unmanaged::Unmanaged;
use crate::reach::unmanaged::volumes::{Use, Volume};

/// Time limit for the stop of the members, and again for their start.
const LIMIT: Duration = Duration::from_secs(900);

pub async fn run(target: &Target<'_>, ensemble: &Unmanaged, asked: &Recover, format: Format) -> Result<()> {
    if ensemble.stopped_for().is_some_and(|(command, _)| command != "recover") {
        ensemble.expect_running()?;
    }
    // The members would be just as silent if this user could not forward their ports.
    if ensemble.set["status"]["readyReplicas"] == ensemble.replicas() {
        return Err(Exit::Conflict
            .because("nothing was changed: all pods are ready, so no recovery is needed. See zke status"));
    }
    let mut found: Vec<(Volume, MemberData)> = Vec::new();
    for volume in ensemble.volumes().await?.into_iter().filter(Volume::may_have_data) {
        let report = volumes::read(ensemble, &volume, "show").await?;
        output::note(&format!("{}: {}", volume.member, report.message));
        found.extend(report.member_data.map(|data| (volume, data)));
    }
    found.sort_by_key(|(_, data)| std::cmp::Reverse((data.is_prepared, data.term, data.index)));
    let (survivor, data) = found
        .first()
        .ok_or_else(|| Exit::Unavailable.because("no volume has the data of a member: use zke restore"))?;
    let name = &survivor.member;
    if let Some((other, _)) =
        found.iter().find(|(_, other)| !data.is_prepared && other.ensemble_id != data.ensemble_id)
    {
        return Err(Exit::Conflict.because(format!(
            "{name} and {} have the data of different ensembles: delete the claim that you do not need",
            other.member
        )));
    }
    if survivor.ordinal >= ensemble.voters() {
        return Err(Exit::Conflict.because(format!(
            "{name} has the newest data, but is no voter now: set replicaCount and ensemble.voters back"
        )));
    }
    let candidates: Vec<_> = found.iter().map(|(volume, data)| json!({"member": volume.member, "log": {"term": data.term, "index": data.index}})).collect();
    let mut result = json!({"needed": true, "candidates": candidates, "survivor": name});
    if !asked.accept_data_loss {
        let row = |(volume, data): &(Volume, MemberData)| {
            (PLAIN, [volume.member.clone(), data.term.to_string(), data.index.to_string()])
        };
        return format.print(&result, || {
            paragraphs([
                table(["CANDIDATE", "TERM", "INDEX"], found.iter().map(row)),
                format!("A recovery would keep the data of {name}.\n"),
                format!(
                    "{WARNING}To recover, run this command with --accept-data-loss instead of --dry-run.\n"
                ),
            ])
        });
    }
    for (_, answer) in target.survey().await {
        match answer {
            Ok(summary) if summary.serving => {
                return Err(Exit::Conflict
                    .because("nothing was changed: the ensemble serves again, so no recovery is needed"));
            }
            Err(error) if Exit::of(&error) == Exit::Denied => {
                return Err(error.context("nothing was changed, because the members may still serve"));
            }
            _ => {}
        }
    }
    let fill = volumes::task(survivor, "recover", &["--accept-data-loss"], Use::Write);
    result["ensembleID"] =
        volumes::replace(target, ensemble, "recover", (survivor, &fill), LIMIT).await?.into();
    done(format, result, &format!("{} serves the data of {name}\n{RESTART_ADVICE}.", ensemble.name))
}
