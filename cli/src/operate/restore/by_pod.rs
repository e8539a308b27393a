//! `restore --in-place` and `restore --path` in Kubernetes without the operator.

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::{Value, from_value, json};
use zke_api::{Destination, Quantity};
use zke_backups::is_archive;
use zke_report::{RESTART_ADVICE, Report};

use super::Restore;
use super::in_place::confirm;
use super::request::fresh_name;
use crate::backups::address::Address;
use crate::exit::{Exit, sentence};
use crate::operate::volumes::{self, POD, REPORT};
use crate::operate::{backup, done, ignored};
use crate::output::{self, Format};
use crate::reach::cluster::{Effect, name_of};
use crate::reach::temporary_pod::MOUNT;
use crate::reach::unmanaged::Unmanaged;
use crate::reach::unmanaged::volumes::{SOCKET, Task, Use, Volume, mountable};
use crate::reach::{Target, leads};

/// An archive, as a pod reads it.
struct Source {
    file: String,
    destination: Destination,
}

impl Source {
    async fn of(target: &Target<'_>, ensemble: &Unmanaged, asked: &Restore) -> Result<Self> {
        if asked.until().is_some() {
            return Err(ensemble.needs_operator("remove --until, and name a backup or use --latest"));
        }
        if !is_archive(asked.backup()) {
            return Err(Exit::Usage.because(format!(
                "{} is not an archive: add --latest, or name one of the URLs that zke backups lists",
                asked.backup()
            )));
        }
        ignored::warn(target.place, &["no-wait"], "with Helm only, this command does the work itself");
        let address: Address = asked.backup().parse()?;
        asked.bucket.source(&address, None)?;
        backup::expect_secrets_exist(&ensemble.cluster, &asked.bucket).await?;
        let file = match &address {
            Address::Claim(file) => format!("{MOUNT}/{}", file.path),
            Address::Direct(url) => url.to_string(),
        };
        Ok(Self { file, destination: from_value(asked.bucket.destination(&address.destination())?)? })
    }

    fn task(
        &self,
        command: &str,
        asked: &Restore,
        options: impl IntoIterator<Item = String>,
        uses: Use,
    ) -> Task<'_> {
        let sha256 = asked.sha256.as_ref().map(|sha256| format!("--sha256={sha256}"));
        let arguments = [command, REPORT, &self.file]
            .map(str::to_owned)
            .into_iter()
            .chain(sha256)
            .chain(options)
            .collect();
        Task { name: POD, arguments, uses, archives: Some(&self.destination), alternative: String::new() }
    }
}

/// `options` are those of `zkd restore` for a subtree.
pub async fn subtree(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    asked: &Restore,
    token: &str,
    options: &[&str],
) -> Result<Report> {
    let source = Source::of(target, ensemble, asked).await?;
    let options = options.iter().copied().chain(["--token", token, "--socket", SOCKET]).map(str::to_owned);
    let alternative = "Use `zke export PATH --backup ARCHIVE > FILE` and `zke import FILE` instead. If the archive is on a \
        claim, first copy it as docs/tasks/restore.md#look-into-a-backup shows"
        .to_owned();
    let task = Task { alternative, ..source.task("restore", asked, options, Use::Socket) };
    volumes::at_a_member(target, ensemble, &task, "restoring the subtree").await
}

pub async fn in_place(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    asked: &Restore,
    format: Format,
) -> Result<()> {
    let (source, all) = (Source::of(target, ensemble, asked).await?, ensemble.volumes().await?);
    let answers =
        target.survey().await.into_iter().filter_map(|(member, answer)| Some((member, answer.ok()?)));
    let answers: Vec<_> = answers.collect();
    let serves = answers.iter().any(|(_, summary)| summary.serving || summary.paused);
    let is_accepted =
        asked.whole.skip_safety_backup || asked.whole.accept_data_loss || ensemble.stopped_for().is_some();
    if !(serves || is_accepted || asked.dry_run) {
        return Err(Exit::Unavailable.because("no member serves, so no safety backup can be made: see zke recover --dry-run, or add --accept-data-loss"));
    }
    let needs_safety_backup = serves && !asked.whole.skip_safety_backup;
    if needs_safety_backup {
        let alternative = format!("{}, and add --skip-safety-backup", backup::by_pod::EXPORT);
        mountable(&all, Use::Socket, &alternative)
            .context("nothing was changed, because no safety backup can be made")?;
    }
    // A running member of this version proves that its volume can be reached, and that its image has the steps.
    let is_proven = |volume: &Volume| {
        answers.iter().any(|(member, summary)| {
            member.name == volume.member && summary.version == env!("CARGO_PKG_VERSION")
        })
    };
    for volume in all.iter().filter(|volume| volume.may_have_data() && !is_proven(volume)) {
        volumes::read(ensemble, volume, "restore", "reach").await?;
    }
    let (first, sha256) = verify(ensemble, &all, &source, asked).await.context("nothing was changed")?;
    if asked.dry_run {
        return done(
            format,
            json!({"name": ensemble.name, "finished": false}),
            &format!("{} can be restored. Nothing was changed.", asked.data()),
        );
    }
    if !asked.whole.yes {
        confirm(&ensemble.cluster, &ensemble.name, asked)?;
    }
    let mut safety = None;
    if needs_safety_backup {
        // A user who may not stop the members must not pause their clients.
        ensemble.cluster.patch::<StatefulSet>(&ensemble.name, json!({}), Effect::DryRun).await?;
        // For 0.6.0: it cannot pause.
        let can_pause = answers.iter().all(|(_, summary)| !summary.version.starts_with("0.6."));
        let made = back_up(target, ensemble, &source, asked, can_pause).await;
        if made.is_err()
            && let Err(error) = end_pause(target, ensemble).await
        {
            output::warn(&format!("clients may still wait, see zke status: {}", sentence(&error)));
        }
        safety = Some(made.context("nothing was changed, because the safety backup has failed: see --safety-backup-to and --skip-safety-backup")?);
    }
    let term = answers.iter().map(|(_, summary)| summary.term).max().unwrap_or_default();
    let rest = [
        "restore",
        &source.file,
        "--sha256",
        &sha256,
        "--myid",
        &first.ordinal.to_string(),
        "--epoch-above",
        &term.to_string(),
    ];
    let fill =
        Task { archives: Some(&source.destination), ..volumes::task(&first, "in-place", &rest, Use::Write) };
    let choose = async |_: &[Volume]| Ok((first.ordinal, fill));
    let id = volumes::replace(target, ensemble, "restore", choose, asked.wait.timeout).await?;
    let advice = safety.as_ref().map_or("This command has made no safety backup.".to_owned(), |archive| {
        format!("To get the previous data back, restore {archive}")
    });
    let result = json!({"name": ensemble.name, "finished": true, "ensembleID": id, "safetyBackup": safety});
    done(
        format,
        result,
        &format!("{} serves the data of {}\n{RESTART_ADVICE}.\n{advice}", ensemble.name, asked.data()),
    )
}

/// Reads the archive beside a voter, and compares it with the limits of the members. Returns that voter's volume, and the checksum.
async fn verify(
    ensemble: &Unmanaged,
    all: &[Volume],
    source: &Source,
    asked: &Restore,
) -> Result<(Volume, String)> {
    let bytes = |amount: &Value| Quantity(amount.as_str()?.to_owned()).as_u64();
    let limit = bytes(&ensemble.server()["resources"]["limits"]["memory"])
        .map(|limit| format!("--memory-limit={limit}"));
    let task = source.task("verify", asked, limit, Use::Place);
    let voters: Vec<_> = all.iter().filter(|volume| volume.ordinal < ensemble.voters()).cloned().collect();
    let (first, report) = volumes::on_any(ensemble, voters.clone(), &task, "verifying the archive").await?;
    let needed = report.volume_bytes_min.unwrap_or_default();
    if let Some(small) = voters
        .iter()
        .find(|it| bytes(&it.claim["status"]["capacity"]["storage"]).is_some_and(|size| size < needed))
    {
        return Err(Exit::Failed.because(format!(
            "the tree needs volumes of {}: enlarge the claim {}",
            output::bytes(needed),
            name_of(&small.claim)
        )));
    }
    Ok((first, report.artifact.context("zkd has reported no archive")?.sha256))
}

/// Pauses the clients, makes the safety backup, and returns its address. The pause lasts until the members stop.
async fn back_up(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    source: &Source,
    asked: &Restore,
    can_pause: bool,
) -> Result<String> {
    let destination = match &asked.whole.safety_backup_to {
        Some(to) => from_value(asked.bucket.destination(&to.parse()?)?)?,
        None => source.destination.clone(),
    };
    let options = ["--purpose=safety", "--name", &fresh_name("safety")];
    if can_pause {
        pause(target, ensemble, &[], "pausing the clients").await?;
    } else {
        output::warn("members of 0.6 serve during the safety backup, so it lacks their last writes");
    }
    let report = backup::by_pod::run(target, ensemble, &destination, &options).await?;
    if can_pause && target.reachable().await?.iter().any(|(_, summary)| summary.serving) {
        return Err(Exit::Unavailable.because("a restarted member has ended the pause: repeat the command"));
    }
    let path = report.artifact.context("zkd has reported no archive")?.path;
    let archive = destination.address().parse::<Address>()?.join(&path).to_string();
    output::note(&format!("the safety backup is {archive}"));
    Ok(archive)
}

/// Runs `zkd pause` at the leader.
async fn pause(target: &Target<'_>, ensemble: &Unmanaged, options: &[&str], doing: &str) -> Result<()> {
    let (mut volumes, answers) = (ensemble.volumes().await?, target.reachable().await?);
    volumes.retain(|volume| answers.iter().any(|(member, it)| member.name == volume.member && leads(it)));
    if volumes.is_empty() {
        return Err(Exit::Unavailable.because("no member leads: see zke status"));
    }
    volumes::at_the_socket(ensemble, volumes, &[&["pause"], options].concat(), &[], doing).await.map(drop)
}

async fn end_pause(target: &Target<'_>, ensemble: &Unmanaged) -> Result<()> {
    if target.reachable().await?.iter().any(|(_, summary)| summary.paused) {
        pause(target, ensemble, &["--end"], "serving the clients again").await?;
    }
    Ok(())
}
