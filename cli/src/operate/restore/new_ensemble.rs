//! `restore --to`: collects what the cluster and the backup know, and creates the new ZkEnsemble.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use serde::Deserialize as _;
use serde_json::{Value, json};
use zke_api::{ExtraMetadata, NAME_LABEL, RESTORED_FROM_ANNOTATION, RecordedSpec, ZkEnsemble, ZkUser};
use zke_net::pem;
use zke_report::RESTART_ADVICE;

use super::needs::{Need, needs};
use super::spec::{CERTIFICATE, Draft, Sources};
use super::{Origin, Restore, print_manifest};
use crate::exit::{Exit, sentence};
use crate::operate::readiness;
use crate::output::{self, Format};
use crate::reach::ConnectOptions;
use crate::reach::cluster::{Cluster, name_of, secret_values};

pub async fn run(place: &ConnectOptions, asked: &Restore, name: &str, format: Format) -> Result<()> {
    let cluster = Cluster::connect(place).await?;
    if !ensemble(&cluster, name).await?.is_null() {
        return Err(Exit::Conflict.because(format!(
            "ZkEnsemble {name} already exists: choose another name, or replace its data with -e {name} --in-place"
        )));
    }
    expect_no_earlier_restore(&cluster, asked, name).await?;
    let origin = asked.origin(place, &cluster).await?;
    let bootstrap = json!({"restore": asked.source(&origin)?});
    let sources = sources(place, &cluster, asked, origin).await?;
    let mut draft = Draft::new(&asked.new, &sources);
    separate(&cluster, &mut draft, name).await?;
    let missing = missing(&cluster, &draft.spec).await?;
    let (mut spec, warnings) = draft.finish(&missing, &users(&cluster, name).await?)?;
    warnings.iter().for_each(|warning| output::note(&format!("warning: {warning}")));
    spec["bootstrap"] = bootstrap;
    let manifest = cluster.manifest::<ZkEnsemble>(name, ExtraMetadata::inherited_from(&spec), spec);
    if asked.dry_run {
        return print_manifest(&manifest, format);
    }
    cluster.expect_known::<ZkEnsemble>(&manifest, "/spec/bootstrap/restore/until").await?;
    cluster.create::<ZkEnsemble>(&manifest).await?;
    let poll = async || {
        let state = readiness(&cluster.get::<ZkEnsemble>(name).await?)?;
        Ok(state.map_break(|()| {
            format!(
                "{name} serves the data of {} at the Service {name}-client\n{RESTART_ADVICE}.",
                asked.data()
            )
        }))
    };
    asked.wait.follow(name, &output::progress("restoring", None), format, poll).await
}

async fn sources(
    place: &ConnectOptions,
    cluster: &Cluster,
    asked: &Restore,
    origin: Origin,
) -> Result<Sources> {
    let recorded = match asked.record(place, &origin).await.context("cannot read the spec in the backup") {
        // The copy of a ZkBackup still names its ensemble, which may supply the spec.
        Err(error) if matches!(origin, Origin::Object(_)) && Exit::of(&error) != Exit::Interrupted => {
            output::warn(&sentence(&error));
            Value::Null
        }
        recorded => recorded?,
    };
    // The type only validates the record. It would drop the fields of a newer operator.
    Option::<RecordedSpec>::deserialize(&recorded)
        .context("cannot use the spec in the backup (update zke)")?;
    let backup = if let Origin::Object(backup) = origin { backup } else { Value::Null };
    let recorded_name = recorded["name"].as_str().filter(|_| recorded["namespace"] == cluster.namespace);
    let scheduled = asked.scheduled.as_ref().map(|scheduled| scheduled.ensemble.as_str());
    let original = match backup["spec"]["ensembleRef"]["name"].as_str().or(recorded_name).or(scheduled) {
        Some(name) => ensemble(cluster, name).await?,
        None => Value::Null,
    };
    Ok(Sources { recorded, original, backup })
}

/// Reads a ZkEnsemble, or null.
async fn ensemble(cluster: &Cluster, name: &str) -> Result<Value> {
    match cluster.get::<ZkEnsemble>(name).await {
        Err(error) if Exit::of(&error) == Exit::NotFound => Ok(Value::Null),
        found => found,
    }
}

/// Makes the draft fit its new name, and keeps it away from the clients of the original.
async fn separate(cluster: &Cluster, draft: &mut Draft<'_>, name: &str) -> Result<()> {
    match cluster.list::<Service>("").await {
        Err(error) if Exit::of(&error) == Exit::Denied => draft.leave_services(None),
        services => draft.leave_services(Some(&services?)),
    }
    let Some(secret) = draft.spec.pointer(CERTIFICATE).and_then(|it| it["name"].as_str()) else {
        return Ok(());
    };
    let chain = match cluster.get::<Secret>(secret).await {
        // `missing` reports it.
        Err(error) if Exit::of(&error) == Exit::NotFound => return Ok(()),
        Err(error) if Exit::of(&error) == Exit::Denied => None,
        secret => secret_values(secret?)?.remove("tls.crt"),
    };
    let host = format!("{name}-client.{}.svc", cluster.namespace);
    if !chain.is_some_and(|chain| covers(&chain, &host)) {
        draft.lack_certificate_for(&host);
    }
    Ok(())
}

/// Whether the first certificate of a chain in PEM is valid for this host name.
pub(super) fn covers(chain: &str, host: &str) -> bool {
    let (Ok(der), Ok(host)) = (pem::first_certificate(chain.as_bytes()), ServerName::try_from(host)) else {
        return false;
    };
    ParsedCertificate::try_from(&der).is_ok_and(|certificate| verify_server_name(&certificate, &host).is_ok())
}

/// Returns the needed objects that do not exist. One that the user may not read stays in the spec.
async fn missing(cluster: &Cluster, spec: &Value) -> Result<Vec<Need>> {
    let mut missing = Vec::new();
    for need in needs(spec) {
        let error = match cluster.expect_exists(need.group, need.kind, &need.name).await {
            Ok(found) => {
                need.shared_with_release(&found).iter().for_each(|warning| output::warn(warning));
                continue;
            }
            Err(error) => error,
        };
        match Exit::of(&error) {
            Exit::NotFound => missing.push(need),
            Exit::Denied => output::note(&format!(
                "warning: the ensemble needs {} {}, and you may not check that it exists",
                need.kind, need.name
            )),
            _ => return Err(error),
        }
    }
    Ok(missing)
}

/// Lists the ZkUsers of an ensemble, as far as the user may see them.
async fn users(cluster: &Cluster, ensemble: &str) -> Result<Vec<Value>> {
    match cluster.list::<ZkUser>("").await {
        Err(error) if matches!(Exit::of(&error), Exit::Denied | Exit::NotFound) => Ok(Vec::new()),
        all => Ok(all?.into_iter().filter(|user| user["spec"]["ensembleRef"]["name"] == ensemble).collect()),
    }
}

/// Fails if claims of this name have restored data. For the same backup, the operator would start them with all later
/// changes, and would not read the archive. It refuses other claims itself, except with `bootstrap.restore.latest`.
async fn expect_no_earlier_restore(cluster: &Cluster, asked: &Restore, name: &str) -> Result<()> {
    let claims = match cluster.list::<PersistentVolumeClaim>(&format!("{NAME_LABEL}={name}")).await {
        Err(error) if Exit::of(&error) == Exit::Denied => {
            output::note(&format!(
                "warning: if claims of an earlier restore to {name} exist, it may keep their data: {}",
                sentence(&error)
            ));
            return Ok(());
        }
        claims => claims?,
    };
    let origin = if asked.scheduled.is_some() { "ensemble" } else { "restore or import" };
    match claims.iter().find(|claim| asked.scheduled.is_some() || claim["metadata"]["annotations"][RESTORED_FROM_ANNOTATION].is_string()) {
        Some(claim) => Err(Exit::Conflict.because(format!(
            "nothing was restored, because claim {} is from an earlier {origin}, and is never overwritten: choose another name with --to",
            name_of(claim)
        ))),
        None => Ok(()),
    }
}
