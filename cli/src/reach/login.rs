//! The credentials and the TLS settings for the client port. A Secret is read only for `--super` and `--zk-user`.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use clap::Args;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use tokio_rustls::TlsConnector;
use zke_api::{USER_LABEL, ZkUser};
use zke_net::bounded;
use zke_net::file_name::shown;
use zke_net::pem::{self, PemError};

use super::cluster::{Managed, secret_values};
use super::member::Stream;
use crate::exit::Exit;

#[derive(Args)]
#[command(next_help_heading = "Login and TLS on the client port")]
pub struct Login {
    /// Log in with the scheme digest. The password can also be in ZKE_PASSWORD
    #[arg(short, long, global = true, value_name = "NAME[:PASSWORD]")]
    user: Option<String>,
    /// Log in with the Secret of this ZkUser
    #[arg(long, global = true, value_name = "NAME", conflicts_with = "user")]
    zk_user: Option<String>,
    /// Log in with the Secret of the ZkEnsemble's super user
    #[arg(long = "super", global = true, conflicts_with_all = ["user", "zk_user"])]
    as_super: bool,
    /// Use SASL (DIGEST-MD5) instead of the scheme digest
    #[arg(long, global = true)]
    pub sasl: bool,
    /// Log in with any scheme, as addauth does
    #[arg(long, global = true, env = "ZKE_AUTH", hide_env_values = true, value_name = "SCHEME:VALUE")]
    pub(super) auth: Option<String>,
    /// Use TLS. This is automatic with --ca, --cert, --key or --server-name, and if the ZkEnsemble requires it
    #[arg(long, global = true)]
    tls: bool,
    // The three files allow hyphens, because the parser would print PEM text in place of a path as an unknown option.
    /// The CAs to trust, as PEM [default: those of the ZkEnsemble, or of the system]
    #[arg(long, global = true, value_name = "FILE", allow_hyphen_values = true)]
    ca: Option<PathBuf>,
    /// Your certificate, as PEM
    #[arg(long, global = true, value_name = "FILE", allow_hyphen_values = true)]
    cert: Option<PathBuf>,
    /// The private key of your certificate, as PEM [default: in the file of --cert]
    #[arg(long, global = true, value_name = "FILE", allow_hyphen_values = true)]
    key: Option<PathBuf>,
    /// The name in the server's certificate [default: the host, or the client Service]
    #[arg(long, global = true, value_name = "NAME")]
    server_name: Option<String>,
}

#[derive(Clone)]
pub struct Tls {
    connector: TlsConnector,
    server_name: Option<String>,
    pub has_certificate: bool,
}

impl Login {
    pub fn is_given(&self) -> bool {
        self.as_super
            || self.cert.is_some()
            || [&self.user, &self.zk_user, &self.auth].iter().any(|one| one.is_some())
    }

    /// Returns the name and the password.
    pub async fn user(&self, managed: Option<&Managed>) -> Result<Option<(String, String)>> {
        if let Some(user) = &self.user {
            let given = user.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()));
            let found = given.or_else(|| Some((user.clone(), env::var("ZKE_PASSWORD").ok()?)));
            return found
                .map(Some)
                .ok_or_else(|| Exit::Usage.because(format!("set ZKE_PASSWORD to the password of {user}")));
        }
        let mut secret = self.secret(managed).await?;
        let user = secret.remove("username").zip(secret.remove("password"));
        if user.is_none() && (self.as_super || self.sasl) {
            return Err(Exit::Usage.because("found no user name and password for this login: use --user"));
        }
        Ok(user)
    }

    /// Returns the TLS settings, or `None` for plain text.
    pub async fn tls(&self, managed: Option<&Managed>) -> Result<Option<Tls>> {
        let mut secret = self.secret(managed).await?;
        let mut of_secret = |key: &str| {
            Some(PemFile { name: format!("{key} of the Secret"), bytes: secret.remove(key)?.into() })
        };
        let identity = match &self.cert {
            Some(cert) => Some((read(cert)?, read(self.key.as_ref().unwrap_or(cert))?)),
            None => of_secret("tls.crt").zip(of_secret("tls.key")),
        };
        let is_required =
            managed.is_some_and(|one| one.object["spec"]["tls"]["client"]["mode"] == "Required");
        let is_implied = self.ca.is_some() || self.key.is_some() || self.server_name.is_some();
        if !(self.tls || is_required || is_implied || identity.is_some()) {
            return Ok(None);
        }
        let builder =
            ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()?
                .with_root_certificates(self.roots(managed).await?);
        let config = match &identity {
            Some((chain, key)) => {
                let key = match key.parse(pem::private_key) {
                    Err(error) if self.key.is_none() && error.downcast_ref() == Some(&PemError::NoKey) => {
                        return Err(error.context("cannot find your key (use --key)"));
                    }
                    key => key?,
                };
                builder
                    .with_client_auth_cert(chain.parse(pem::certificates)?, key)
                    .context("cannot use your certificate")?
            }
            None => builder.with_no_client_auth(),
        };
        let service = managed.map(|one| format!("{}-client.{}.svc", one.name, one.cluster.namespace));
        let server_name = self.server_name.clone().or(service);
        Ok(Some(Tls { connector: Arc::new(config).into(), server_name, has_certificate: identity.is_some() }))
    }

    async fn roots(&self, managed: Option<&Managed>) -> Result<RootCertStore> {
        let pem = match (&self.ca, managed) {
            (Some(file), _) => Some(read(file)?),
            (None, Some(managed)) => {
                let trust = managed.cluster.get::<ConfigMap>(&format!("{}-trust", managed.name)).await;
                let trust = trust.context("cannot find the CA (set spec.tls.client, or use --ca)")?;
                let pem = trust["data"]["ca.crt"].as_str().filter(|pem| !pem.is_empty());
                pem.map(|pem| PemFile {
                    name: format!("ConfigMap {}-trust", managed.name),
                    bytes: pem.into(),
                })
            }
            (None, None) => None,
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match pem {
            Some(file) => file.parse(pem::certificates)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        Ok(roots)
    }

    /// Returns the values of the Secret that the arguments select, if any.
    async fn secret(&self, managed: Option<&Managed>) -> Result<BTreeMap<String, String>> {
        if self.zk_user.is_none() && !self.as_super {
            return Ok(BTreeMap::new());
        }
        let managed = managed.ok_or_else(|| {
            Exit::Usage.because("--super and --zk-user need the operator in Kubernetes: use --user or --cert")
        })?;
        let secret = match &self.zk_user {
            Some(user) => secret_of_user(managed, user).await?,
            None => {
                let name = managed.object["spec"]["auth"]["superDigestSecretRef"]["name"].as_str();
                let name =
                    name.context("the ensemble has no super user: set spec.auth.superDigestSecretRef")?;
                managed.cluster.get::<Secret>(name).await?
            }
        };
        secret_values(secret)
    }
}

impl Tls {
    pub async fn connect(&self, address: &str, stream: Box<dyn Stream>) -> Result<Box<dyn Stream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(self.server_name.as_deref().unwrap_or(host).to_owned())?;
        let secured =
            self.connector.connect(name, stream).await.map_err(|error| Exit::Unavailable.wrap(error));
        Ok(Box::new(secured.context("TLS failed (check the port, --ca and --server-name)")?))
    }
}

/// Reads the Secret of a ZkUser of this ensemble. The members receive its password, so any other Secret is refused.
async fn secret_of_user(managed: &Managed, name: &str) -> Result<Value> {
    let user = managed.cluster.get_or_suggest::<ZkUser>(name).await?;
    let ensemble = user["spec"]["ensembleRef"]["name"].as_str().unwrap_or_default();
    if ensemble != managed.name {
        return Err(Exit::Usage.because(format!(
            "ZkUser {name} is a user of {ensemble}, not of {}: choose another user or ensemble",
            managed.name
        )));
    }
    let secret_name = user["spec"]["secretName"].as_str().unwrap_or(name);
    let secret = managed.cluster.get::<Secret>(secret_name).await?;
    if secret["metadata"]["labels"][USER_LABEL].as_str() != Some(name) {
        return Err(Exit::Conflict.because(format!(
            "Secret {secret_name} was not written for ZkUser {name}: see kubectl describe zku {name}"
        )));
    }
    Ok(secret)
}

struct PemFile {
    name: String,
    bytes: Vec<u8>,
}

impl PemFile {
    fn parse<T>(&self, parse: fn(&[u8]) -> Result<T, PemError>) -> Result<T> {
        parse(&self.bytes).with_context(|| format!("cannot use {}", self.name))
    }
}

fn read(file: &Path) -> Result<PemFile> {
    let bytes = bounded::read_settings(file).with_context(|| format!("cannot read {}", shown(file)))?;
    Ok(PemFile { name: file.display().to_string(), bytes })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::reach::ConnectOptions;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        place: ConnectOptions,
    }

    #[tokio::test]
    async fn a_key_or_a_server_name_switches_tls_on() {
        for (option, is_tls) in [("--user", false), ("--key", true), ("--server-name", true)] {
            let login = CommandLine::parse_from(["zke", option, "value"]).place.login;
            assert_eq!(login.tls(None).await.unwrap().is_some(), is_tls, "{option}");
        }
    }
}
