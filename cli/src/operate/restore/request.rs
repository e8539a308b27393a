//! Creates a ZkRestore and follows it. One that cannot begin is deleted, so that it does not take effect much later.

use std::ops::ControlFlow::{Break, Continue};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use serde_json::{Value, json};
use zke_api::ZkRestore;
use zke_api::condition::READY;

use crate::exit::{Exit, sentence};
use crate::operate::{Wait, until};
use crate::output;
use crate::reach::cluster::{Managed, condition, is_observed};

/// The reasons of a pending ZkRestore that only the user can remove.
const NEEDS_USER: [&str; 5] =
    ["ConsentMissing", "SafetyBackupMissing", "ClaimMissing", "SecretMissing", "ServiceAccountMissing"];

pub struct Request<'a> {
    managed: &'a Managed,
    pub name: String,
    pub spec: Value,
}

#[derive(Debug, PartialEq)]
pub enum Progress {
    Waiting(String),
    Succeeded,
    /// It has not begun, and needs the user.
    Blocked(String),
    /// It has begun and needs the user, or it has failed.
    Stopped(Exit, String),
}

impl<'a> Request<'a> {
    pub fn new(managed: &'a Managed, mut spec: Value) -> Result<Self> {
        managed.expect_running()?;
        let id = managed.status.ensemble_id.as_deref().ok_or_else(|| {
            Exit::Conflict.because(format!("{} has not started yet: see zke status", managed.name))
        })?;
        spec["ensembleRef"] = json!({"name": managed.name});
        spec["confirmEnsembleID"] = id.into();
        Ok(Self { managed, name: fresh_name(&managed.name), spec })
    }

    pub async fn create(&self) -> Result<()> {
        let (cluster, manifest) =
            (&self.managed.cluster, self.managed.manifest::<ZkRestore>(&self.name, self.spec.clone()));
        cluster.expect_known::<ZkRestore>(&manifest, "/spec/until").await?;
        match cluster.create::<ZkRestore>(&manifest).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => Err(error
                .context("the cluster does not know the kind ZkRestore (upgrade the operator and its CRDs)")),
            created => created,
        }
    }

    /// Returns the status after the restore has succeeded.
    pub async fn finished(&self, wait: &Wait) -> Result<Value> {
        let poll = async || {
            let mut object = self.managed.cluster.get::<ZkRestore>(&self.name).await?;
            // An inner error ends the wait, also if its exit code would be retried.
            Ok(match progress(&object) {
                Progress::Waiting(message) => Continue(message),
                Progress::Succeeded => Break(Ok(object["status"].take())),
                Progress::Stopped(exit, cause) => Break(Err(exit.because(cause))),
                Progress::Blocked(cause) => {
                    self.withdraw().await;
                    Break(Err(Exit::Conflict.because(cause)))
                }
            })
        };
        let status = until(&output::progress("restoring", None), wait.timeout, poll).await;
        status
            .flatten()
            .inspect(super::until::note_reached)
            .with_context(|| format!("ZkRestore {}", self.name))
    }

    pub async fn withdraw(&self) {
        if let Err(error) = self.managed.cluster.delete::<ZkRestore>(&self.name).await
            && Exit::of(&error) != Exit::NotFound
        {
            output::note(&format!(
                "warning: the request is still stored, and may run later: {}",
                sentence(&error)
            ));
        }
    }
}

/// Returns a name that was not used before, because a subtree is restored only once for each name.
pub fn fresh_name(prefix: &str) -> String {
    format!("{prefix}-{}-{:04x}", Timestamp::now().strftime("%Y%m%d%H%M%S"), rand::random::<u16>())
}

pub fn progress(object: &Value) -> Progress {
    let Some(ready) = condition(object, READY).filter(|_| is_observed(object)) else {
        return Progress::Waiting("waiting for the operator".to_owned());
    };
    let (reason, cause) = (ready.reason.as_str(), format!("{}: {}", ready.reason, ready.message));
    match object["status"]["phase"].as_str().unwrap_or_default() {
        "Succeeded" => Progress::Succeeded,
        "Rejected" => Progress::Stopped(Exit::Conflict, cause),
        "Failed" => Progress::Stopped(Exit::of_reason(zke_report::Reason::parse(reason)), cause),
        "Pending" if NEEDS_USER.contains(&reason) => {
            let advice = if reason == "ConsentMissing" {
                "with --accept-data-loss"
            } else {
                "after you have corrected this"
            };
            Progress::Blocked(format!("{cause}\nNothing was restored. Repeat the command {advice}."))
        }
        _ if reason == "RestoreFailed" => {
            Progress::Stopped(Exit::Failed, format!("{cause}\nThe operator keeps trying: see zke status."))
        }
        _ => Progress::Waiting(ready.message),
    }
}
