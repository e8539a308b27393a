//! `recover`. It changes only an ensemble of the chart without the operator. For others, it prints the step that does.

mod by_pod;
mod decision;

use anyhow::Result;
use clap::Args;
use serde_json::json;
use zke_api::{Candidate, ZkRecovery, condition};
use zke_plan::{History, LogRank, newest_first};

use super::{done, zkd};
use crate::common_args::EnsembleName;
use crate::exit::Exit;
use crate::output::{Format, PLAIN, paragraphs, table};
use crate::reach::cluster::Managed;
use crate::reach::{Deployment, Target};

const WARNING: &str = "Nothing was changed. A recovery ends all sessions, and loses the writes that only the lost members had.\n\
    Recover only if those members cannot come back. You must restart all applications afterwards.\n";

#[derive(Args)]
pub struct Recover {
    #[command(flatten)]
    pub named: EnsembleName,
    /// Change nothing, and print how to start the recovery
    #[arg(long, required_unless_present = "accept_data_loss")]
    dry_run: bool,
    /// For the chart without the operator: recover, and lose all sessions and the writes that no remaining volume has
    #[arg(long, conflicts_with = "dry_run")]
    accept_data_loss: bool,
    /// Outside Kubernetes: the dataLogDir of the stopped server in --data-dir, if it has one
    #[arg(long, value_name = "DIR")]
    log_dir: Vec<String>,
}

pub async fn run(target: &Target<'_>, asked: &Recover, format: Format) -> Result<()> {
    if asked.accept_data_loss && !matches!(target.deployment, Deployment::Chart(_)) {
        return Err(Exit::Usage
            .because("--accept-data-loss is for Helm only: --dry-run prints the step for this ensemble"));
    }
    let answers = target.survey().await;
    if answers.iter().any(|(_, answer)| answer.as_ref().is_ok_and(|summary| summary.paused)) {
        return Err(Exit::Conflict
            .because("nothing was changed, because zke restore has paused the clients: see zke status"));
    }
    let is_available = match &target.deployment {
        Deployment::Operator(managed) if answers.iter().all(|(_, answer)| answer.is_err()) => {
            condition::is_true(&managed.status.conditions, condition::AVAILABLE)
        }
        _ => answers.iter().any(|(_, answer)| answer.as_ref().is_ok_and(|summary| summary.serving)),
    };
    if is_available {
        return done(
            format,
            json!({"needed": false}),
            "No recovery is needed: the ensemble has a majority and serves clients.",
        );
    }
    match &target.deployment {
        Deployment::Operator(managed) => return by_operator(managed, format),
        Deployment::Chart(ensemble) => return by_pod::run(target, ensemble, asked, format).await,
        Deployment::Machines => {}
    }
    let mut findings = Vec::new();
    for (number, (member, answer)) in answers.iter().enumerate() {
        let log_dir = asked.log_dir.get(number).into_iter().flat_map(|dir| ["--log-dir", dir]);
        findings.push(match answer {
            Ok(one) if one.nodes > 0 => {
                format!("{} runs, and has applied {} nodes up to zxid {:#x}", one.name, one.nodes, one.zxid)
            }
            Err(_) if member.has_socket() => {
                match zkd("recover", |zkd| zkd.args(target.place.for_zkd(member.name.as_ref())).args(log_dir))
                {
                    Ok(report) => {
                        report.message.split(". Nothing was changed").next().unwrap_or_default().to_owned()
                    }
                    Err(error) => format!("{}: {error}", member.name),
                }
            }
            _ => format!("{} does not report its data", member.name),
        });
    }
    // Without any answer, the ensemble may be healthy and only the arguments wrong.
    let doubt = match answers.iter().all(|(_, answer)| answer.is_err()) {
        true => {
            "No server answers. First check with zke status --hosts, and all their addresses, that none of them serves.\n"
        }
        false => "",
    };
    let step = "Stop all servers, and run this command with --config on each zkd. Where the term, and then the index, is highest, run:\n  \
        zkd recover --config FILE --accept-data-loss\n\
        With --data-dir instead of --config, add --log-dir to both commands if the server has a dataLogDir.";
    done(
        format,
        json!({"needed": true, "findings": findings}),
        &format!("{}\n\n{WARNING}{doubt}{step}", findings.join("\n")),
    )
}

fn by_operator(managed: &Managed, format: Format) -> Result<()> {
    managed.expect_running()?;
    let status = &managed.status;
    let logs = status.members.iter().filter_map(|member| Some((member, member.log?)));
    let ranked = newest_first(logs, |(member, log)| LogRank {
        history: History::of(member.history_conflict == Some(true)),
        term: log.term,
        index: log.index,
    });
    let candidates: Vec<_> =
        ranked.into_iter().map(|(member, log)| Candidate { member: member.name.clone(), log }).collect();
    let Some((Candidate { member: survivor, log }, id)) = candidates.first().zip(status.ensemble_id.as_ref())
    else {
        return Err(Exit::Unavailable
            .because("the operator reports no member with data: start one, or use zke restore"));
    };
    let lost = status.commit_index.unwrap_or(0).saturating_sub(log.index);
    let spec =
        json!({"ensembleRef": {"name": managed.name}, "confirmEnsembleID": id, "acceptDataLoss": true});
    let manifest = managed.manifest::<ZkRecovery>(&format!("{}-{id:.8}", managed.name), spec);
    let yaml = Format::Yaml.render(&manifest, String::new)?;
    let row =
        |one: &Candidate| (PLAIN, [one.member.clone(), one.log.term.to_string(), one.log.index.to_string()]);
    let result = json!({"needed": true, "candidates": candidates, "survivor": survivor, "lostEntries": lost, "manifest": manifest});
    format.print(&result, || {
        paragraphs([
            table(["CANDIDATE", "TERM", "INDEX"], candidates.iter().map(row)),
            format!("A recovery would keep the data of {survivor}. Committed log entries that it is known to lack: {lost}.\n"),
            format!("{WARNING}To recover, apply this manifest with kubectl:\n"),
            yaml,
        ])
    })
}
