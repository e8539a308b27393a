//! `recover` in Kubernetes without the operator: collects the facts for [`decision`], and carries out its choice.

use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use zke_report::RESTART_ADVICE;

use super::decision::{self, Candidate, Sighting};
use super::{Recover, WARNING};
use crate::exit::{Exit, sentence};
use crate::operate::{done, volumes};
use crate::output::{self, Format, PLAIN, paragraphs, table};
use crate::reach::Target;
use crate::reach::unmanaged::Unmanaged;
use crate::reach::unmanaged::volumes::{Use, Volume};

/// Time limit for the stop of the members, and again for their start.
const LIMIT: Duration = Duration::from_secs(900);
/// The time for which a silent member is asked again. Pods often restart just before a recovery.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_secs(1);

pub async fn run(target: &Target<'_>, ensemble: &Unmanaged, asked: &Recover, format: Format) -> Result<()> {
    if ensemble.stopped_for().is_some_and(|(command, _)| command != "recover") {
        ensemble.expect_running()?;
    }
    expect_no_service(target, ensemble).await?;
    let mut found = read(ensemble, &ensemble.volumes().await?).await?;
    let earlier = decision::survivor(&mut found, ensemble.voters())?.clone();
    // Reading the volumes can take minutes.
    expect_no_service(target, ensemble).await?;
    if !asked.accept_data_loss {
        let row = |Candidate { member, data, .. }: &Candidate| {
            (PLAIN, [member.clone(), data.term.to_string(), data.index.to_string()])
        };
        return format.print(&describe(&found), || {
            paragraphs([
                table(["CANDIDATE", "TERM", "INDEX"], found.iter().map(row)),
                format!("A recovery would keep the data of {}.\n", earlier.member),
                format!(
                    "{WARNING}To recover, run this command with --accept-data-loss instead of --dry-run.\n"
                ),
            ])
        });
    }
    let choose = async |stopped: &[Volume]| {
        found = read(ensemble, stopped).await?;
        let ordinal = decision::survivor_after_stop(&mut found, ensemble.voters(), &earlier)?.ordinal;
        let volume =
            stopped.iter().find(|volume| volume.ordinal == ordinal).expect("each candidate is a volume");
        Ok((ordinal, volumes::task(volume, "recover", &["--accept-data-loss"], Use::Write)))
    };
    let id = volumes::replace(target, ensemble, "recover", choose, LIMIT).await?;
    let mut result = describe(&found);
    result["ensembleID"] = id.into();
    done(
        format,
        result,
        &format!("{} serves the data of {}\n{RESTART_ADVICE}.", ensemble.name, found[0].member),
    )
}

async fn expect_no_service(target: &Target<'_>, ensemble: &Unmanaged) -> Result<()> {
    let begun = Instant::now();
    loop {
        let mut sightings = Vec::new();
        for (member, answer) in target.survey().await {
            let pod = match ensemble.cluster.get::<Pod>(&member.name).await {
                Err(error) if Exit::of(&error) == Exit::NotFound => Value::Null,
                pod => pod?,
            };
            let serves =
                answer.map(|summary| summary.serving).map_err(|error| (Exit::of(&error), sentence(&error)));
            sightings.push(Sighting { member: member.name.clone(), pod, serves });
        }
        match decision::expect_no_service(&sightings) {
            Err(error) if Exit::of(&error) == Exit::Unavailable && begun.elapsed() < PATIENCE => {
                sleep(PAUSE).await
            }
            decided => return decided,
        }
    }
}

async fn read(ensemble: &Unmanaged, all: &[Volume]) -> Result<Vec<Candidate>> {
    let mut found = Vec::new();
    for volume in all.iter().filter(|volume| volume.may_have_data()) {
        let (report, member) =
            (volumes::read(ensemble, volume, "recover", "show").await?, volume.member.clone());
        output::note(&format!("{member}: {}", report.message));
        found.extend(report.member_data.map(|data| Candidate { ordinal: volume.ordinal, member, data }));
    }
    Ok(found)
}

/// Returns the result for candidates of which the first is the survivor.
fn describe(ranked: &[Candidate]) -> Value {
    let one = |Candidate { member, data, .. }: &Candidate| json!({"member": member, "log": {"term": data.term, "index": data.index}});
    json!({"needed": true, "candidates": Vec::from_iter(ranked.iter().map(one)), "survivor": ranked[0].member})
}
