//! `report`: a support bundle. It opens no session, and reads no Secret and no list of sessions. All text that may
//! quote them passes through `redact`.

mod redact;

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::LogParams;
use serde_json::{Value, json};
use zke_api::{ZkBackup, ZkBackupSchedule, ZkRecovery, ZkRestore};

use super::status;
use crate::common_args::EnsembleName;
use crate::exit::{Exit, sentence};
use crate::output::{self, Format, counted};
use crate::reach::cluster::Managed;
use crate::reach::member::{Member, Route, whitelist_advice};
use crate::reach::{Deployment, Target};

#[derive(Args)]
pub struct Report {
    #[command(flatten)]
    pub named: EnsembleName,
    /// The file to create [default: zke-report-TIME.tar.gz]
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Outside Kubernetes: add this log of zkd, with client data removed. Can be repeated
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
}

#[derive(Default)]
struct Bundle {
    files: Vec<(String, String)>,
    /// The items that could not be collected, with the reasons. A report is written even if some are missing.
    missing: Vec<String>,
}

pub async fn run(target: &Target<'_>, asked: &Report, format: Format) -> Result<()> {
    let (mut bundle, bar) = (Bundle::default(), output::progress("collecting", Some(target.members.len())));
    bundle.add("version.txt", Ok(format!("zke {}\n", env!("CARGO_PKG_VERSION"))));
    bundle.add("status.yaml", Format::Yaml.render(&status::collect(target).await, String::new));
    if let Deployment::Operator(managed) = &target.deployment {
        bundle.add_objects(managed).await;
    }
    for member in &target.members {
        bundle.add_member(member).await;
        bar.inc(1);
    }
    for (number, log) in (1..).zip(&asked.log) {
        let text = fs::read(log).with_context(|| format!("cannot read {}", log.display()))?;
        bundle.add(&format!("log-{number}.txt"), Ok(redact::log(&String::from_utf8_lossy(&text))));
    }
    bundle.add("missing.txt", Ok(bundle.missing.iter().map(|line| format!("{line}\n")).collect()));
    drop(bar);
    let file = asked
        .file
        .clone()
        .unwrap_or_else(|| Timestamp::now().strftime("zke-report-%Y%m%d-%H%M%S.tar.gz").to_string().into());
    bundle.write(&file).with_context(|| format!("cannot write {}", file.display()))?;
    bundle.missing.iter().for_each(|line| output::note(&format!("warning: left out {line}")));
    format.print(&json!({"file": file, "missing": bundle.missing}), || {
        format!("wrote {} with {}\n", file.display(), counted(bundle.files.len(), "file"))
    })
}

impl Bundle {
    fn add(&mut self, name: &str, content: Result<String>) {
        match content {
            Ok(content) => self.files.push((name.to_owned(), redact::keys(&content))),
            Err(error) => self.missing.push(format!("{name}: {}", sentence(&error))),
        }
    }

    async fn add_objects(&mut self, managed: &Managed) {
        let mut lists = vec![
            ("ensemble", Ok(vec![managed.object.clone()])),
            ("statefulsets", managed.list::<StatefulSet>().await),
            ("pods", managed.list::<Pod>().await),
            ("claims", managed.list::<PersistentVolumeClaim>().await),
            ("services", managed.list::<Service>().await),
            ("budgets", managed.list::<PodDisruptionBudget>().await),
            ("backups", managed.referring::<ZkBackup>().await),
            ("schedules", managed.referring::<ZkBackupSchedule>().await),
            ("restores", managed.referring::<ZkRestore>().await),
            ("recoveries", managed.referring::<ZkRecovery>().await),
        ];
        // Events are matched by name, to include those of earlier pods with the same name.
        let objects = || lists.iter().flat_map(|(_, objects)| objects.iter().flatten());
        let is_ours =
            |event: &Value| objects().any(|one| one["metadata"]["name"] == event["involvedObject"]["name"]);
        let events =
            managed.cluster.list::<Event>("").await.map(|all| all.into_iter().filter(is_ours).collect());
        lists.push(("events", events));
        for (name, objects) in lists {
            let text = objects.and_then(|mut objects| {
                objects.iter_mut().for_each(redact::object);
                Format::Yaml.render(&objects, String::new)
            });
            self.add(&format!("kubernetes/{name}.yaml"), text);
        }
    }

    async fn add_member(&mut self, member: &Member) {
        let folder = member.name.replace(|one: char| !one.is_ascii_alphanumeric(), "-");
        let mut add =
            |name, content| self.add(&format!("members/{}/{name}", folder.trim_matches('-')), content);
        add(
            "summary.yaml",
            member.summary().await.and_then(|summary| Format::Yaml.render(&summary, String::new)),
        );
        let Route::Pod(cluster, _) = &member.route else {
            add("mntr.txt", answer_to(member, "mntr").await.map(|text| redact::metrics(&text)));
            return add("conf.txt", answer_to(member, "conf").await);
        };
        add("metrics.txt", member.fetch(cluster, "/metrics").await.map(|text| redact::metrics(&text)));
        add("log.txt", cluster.log(&member.name, LogParams::default()).await.map(|text| redact::log(&text)));
        // The previous log exists only after a crash.
        if let Ok(text) =
            cluster.log(&member.name, LogParams { previous: true, ..LogParams::default() }).await
        {
            add("previous-log.txt", Ok(redact::log(&text)));
        }
    }

    fn write(&self, file: &Path) -> Result<()> {
        let mut archive = tar::Builder::new(GzEncoder::new(File::create_new(file)?, Compression::default()));
        for (name, content) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(Timestamp::now().as_second().unsigned_abs());
            archive.append_data(&mut header, format!("zke-report/{name}"), content.as_bytes())?;
        }
        Ok(archive.into_inner()?.finish()?.sync_all()?)
    }
}

/// Sends a four-letter word for which neither a login nor the admin socket is a substitute.
async fn answer_to(member: &Member, word: &str) -> Result<String> {
    member.send_word(word).await.map_err(|error| match Exit::of(&error) {
        Exit::Denied => Exit::Denied.because(whitelist_advice(word)),
        _ => error,
    })
}
