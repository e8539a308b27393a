//! The settings that authenticate clients and encrypt their connections: ZooKeeper's `ssl.*`, JAAS and super user keys.
//!
//! Some settings restrict access in ZooKeeper and are not supported here: revocation lists, host checks of clients, a
//! custom `SSLContext` or `authProvider`. They are refused and never ignored, because that would admit clients that
//! ZooKeeper refuses.

use std::path::{Path, PathBuf};

use zke_net::file_name::shown;
use zke_wire::Listen;

use crate::ConfigError;
use crate::digest_algorithm::DigestAlgorithm;
use crate::kerberos::Kerberos;
use crate::options::SaslOptions;
use crate::options::Switch;
use crate::secret::Secret;
use crate::settings::{Setting, Settings};

/// The default of `netty.server.outstandingHandshake.limit`, the limit on simultaneous handshakes. Each costs about 40
/// KiB and a signature. With this limit, all clients of a failed member reconnect within a second or two.
const HANDSHAKES_MAX: usize = 512;

/// The settings for authenticating clients.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Security {
    /// Address for clients with TLS only.
    pub secure_clients: Option<Listen>,
    /// The TLS settings for that address, and for the plain port if [`unified`](Self::unified) is set.
    pub tls: Option<Tls>,
    /// Whether the plain port also accepts TLS. The client's first byte selects the protocol.
    pub unified: bool,
    /// `zke.requireTls`: even the plain port accepts only TLS.
    pub requires_tls: bool,
    /// `zke.usersFile`, see `zke_admin::users`. It is read again when it changes.
    pub users_file: Option<PathBuf>,
    /// `zke.userNames`. If there are any, `users_file` is a list of their passwords.
    pub user_names: Vec<String>,
    pub skips_acl: bool,
    /// Whether `auth` with scheme `digest` is accepted.
    pub digest: Switch,
    pub digest_algorithm: DigestAlgorithm,
    /// `ensembleAuthName`; `None` unless `authProvider` names ZooKeeper's class for the scheme `ensemble`.
    pub ensembles: Option<Vec<String>>,
    /// Whether `authProvider` names ZooKeeper's class for the scheme `key`.
    pub has_key_scheme: bool,
    /// `user:digest` of a super user, whom no access control list restricts.
    pub super_digest: Option<Secret>,
    /// A file with another super digest, read again when it changes.
    pub super_digest_file: Option<PathBuf>,
    /// Subject of the certificate of a super user.
    pub x509_super_user: Option<String>,
    pub sasl: Option<Sasl>,
    pub kerberos: Kerberos,
    /// The SASL options; `None` if no file with SASL users is configured.
    pub sasl_options: Option<SaslOptions>,
    /// A client must authenticate with one of these schemes before its first request. Empty if none is required.
    pub required_schemes: Vec<String>,
}

/// TLS settings. They contain only the paths of files, which are reloaded whenever they change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    pub key_store: Store,
    /// `zke.ssl.keyFile`: the private key in PEM, if the key store does not contain it.
    pub key_file: Option<PathBuf>,
    /// The trusted certificates for clients. Always set unless `client_auth` is `None`.
    pub trust_store: Option<Store>,
    pub client_auth: ClientAuth,
    pub versions: Versions,
    /// Java's names of cipher suites; empty for all that are safe.
    pub cipher_suites: Vec<String>,
    pub handshakes_max: usize,
}

/// TLS between the servers of a `zoo.cfg`: `sslQuorum=true`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumTls {
    /// `ssl.quorum.keyStore` and `ssl.quorum.trustStore`, which both sides of a connection use.
    pub stores: Tls,
    /// Applies to the servers that this one connects to.
    pub names: HostNames,
    /// Applies to the servers that connect to this one.
    pub caller_names: HostNames,
}

/// Whether the name of a host is compared with those in its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostNames {
    Checked,
    /// Host names are not checked, for example with `ssl.quorum.hostnameVerification=false`.
    Any,
}

/// `ssl.clientAuth`: whether a client shows a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// A certificate is optional, but an untrusted one closes the connection.
    Want,
    Need,
}

/// Versions of TLS; at least one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub tls12: bool,
    pub tls13: bool,
}

/// A file with keys or certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Store {
    pub path: PathBuf,
    pub kind: StoreKind,
    pub password: Option<Password>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreKind {
    Pem,
    /// JKS or PKCS#12: Java writes both into files with this extension.
    Jks,
    Pkcs12,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Password {
    Text(Secret),
    File(PathBuf),
}

/// The JAAS file with the users of DIGEST-MD5, or with the keytab.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sasl {
    pub jaas: PathBuf,
    /// The name of the section in the JAAS file.
    pub section: String,
}

impl Security {
    /// Whether every client must show a certificate. `has_plain_port` says whether there is a port for plain text.
    pub fn requires_certificate(&self, has_plain_port: bool) -> bool {
        (!has_plain_port || self.requires_tls)
            && self.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Need)
    }

    pub(crate) fn take(settings: &mut Settings, file: Option<&Path>) -> Result<Self, ConfigError> {
        refuse_what_is_not_checked(settings)?;
        let secure_clients = take_secure_clients(settings)?;
        let unified = settings.take("client.portUnification");
        let is_unified = unified.as_ref().map_or(Ok(false), Setting::bool)?;
        let requires_tls = settings.take_as("zke.requireTls", Setting::bool)?.unwrap_or(false);
        let users_file = settings.take_as("zke.usersFile", Setting::path)?;
        let tls = match (secure_clients.is_some() || requires_tls, unified.filter(|_| is_unified)) {
            (false, None) => None,
            _ => Some(Tls::take(settings, file)?),
        };
        let digest = settings.take_as("DigestAuthenticationProvider.enabled", Setting::bool)?;
        let sasl = Sasl::take(settings)?;
        let kerberos = Kerberos::take(settings)?;
        let has_users = sasl.is_some() || users_file.is_some() || kerberos.keytab.is_some();
        let providers = settings.take_prefixed("authProvider.");
        if let Some(own) = providers.iter().find(|it| !it.value.is_empty() && !is_built_in(&it.value)) {
            return Err(own.refused(
                "zkd cannot load Java classes, and would admit clients that this class refuses: remove \
                 the line if the schemes digest, sasl, x509 and ip are enough for your clients",
            ));
        }
        let has = |class: &str| providers.iter().any(|provider| provider.value.ends_with(class));
        let ensembles = settings.take("ensembleAuthName").map(|setting| list(&setting.value));
        let ensembles = has(".EnsembleAuthenticationProvider").then(|| ensembles.unwrap_or_default());
        let has_key_scheme = has(".KeyAuthenticationProvider");
        settings.take("serverCnxnFactory");
        let digest_algorithm: DigestAlgorithm = settings
            .take_as("DigestAuthenticationProvider.digestAlg", read_digest_algorithm)?
            .unwrap_or_default();
        let super_digest = settings.take("DigestAuthenticationProvider.superDigest");
        if let Some(setting) = super_digest.as_ref().filter(|it| !digest_algorithm.is_super_digest(&it.value))
        {
            settings.warn(setting, NOT_A_DIGEST);
        }
        Ok(Self {
            secure_clients,
            tls,
            unified: is_unified,
            requires_tls,
            // ZooKeeper accepts only `yes`, not even `true`.
            skips_acl: settings.take("skipACL").is_some_and(|setting| setting.value == "yes"),
            digest: if digest == Some(false) { Switch::Off } else { Switch::On },
            digest_algorithm,
            ensembles,
            has_key_scheme,
            super_digest: super_digest.as_ref().map(read_digest).transpose()?,
            super_digest_file: settings.take_as("zke.superDigestFile", Setting::path)?,
            x509_super_user: settings.take("X509AuthenticationProvider.superUser").map(|it| it.value),
            required_schemes: take_required_schemes(settings, has_users, has_key_scheme)?,
            sasl,
            kerberos,
            sasl_options: has_users.then_some(take_sasl_options(settings)?),
            users_file,
            user_names: settings.take("zke.userNames").map(|names| list(&names.value)).unwrap_or_default(),
        })
    }
}

/// Whether zkd has the scheme of this class of `authProvider`.
pub fn is_built_in(class: &str) -> bool {
    let name = class.strip_prefix("org.apache.zookeeper.server.auth.").unwrap_or_default();
    ["SASL", "X509", "Digest", "IP", "Ensemble", "Key"]
        .iter()
        .any(|scheme| name == format!("{scheme}AuthenticationProvider"))
}

fn refuse_what_is_not_checked(settings: &mut Settings) -> Result<(), ConfigError> {
    for key in ["ssl.crl", "ssl.ocsp", "ssl.clientHostnameVerification"] {
        if let Some(setting) = settings.take(key).filter(|setting| setting.value.eq_ignore_ascii_case("true"))
        {
            return Err(setting.refused(
                "zkd does not support this check: remove the line, and replace the CA to revoke certificates",
            ));
        }
    }
    if let Some(setting) = settings.take("ssl.context.supplier.class") {
        return Err(setting.refused(
            "zkd cannot load Java classes: remove the line, and set ssl.keyStore.location to a PEM file \
             with the server's certificate and key",
        ));
    }
    if let Some(setting) = settings.take("ssl.authProvider").filter(|setting| setting.value != "x509") {
        return Err(setting.refused("x509 is the only supported provider: remove the line"));
    }
    Ok(())
}

fn take_secure_clients(settings: &mut Settings) -> Result<Option<Listen>, ConfigError> {
    let host = settings.take_last("secureClientPortAddress");
    match (settings.take_port("secureClientPort").as_ref().map(Setting::port).transpose()?, host) {
        (Some(port), host) => Ok(Some(Listen { host: host.as_ref().map(Setting::host).transpose()?, port })),
        (None, Some(host)) => Err(host.refused("secureClientPort is not set: add it, or remove this line")),
        (None, None) => Ok(None),
    }
}

impl Tls {
    fn take(settings: &mut Settings, file: Option<&Path>) -> Result<Self, ConfigError> {
        let missing = |key, advice| ConfigError::Missing {
            file: file.unwrap_or(Path::new("the command line")).to_owned(),
            key,
            advice,
        };
        let key_store = Store::take(settings, "ssl.keyStore")?.ok_or_else(|| {
            missing("ssl.keyStore.location", "name a PEM file with the server's certificate and key")
        })?;
        let client_auth = settings.take_as("ssl.clientAuth", read_client_auth)?.unwrap_or(ClientAuth::Need);
        let trust_store = Store::take(settings, "ssl.trustStore")?;
        if client_auth != ClientAuth::None && trust_store.is_none() {
            return Err(missing(
                "ssl.trustStore.location",
                "name a PEM file with the CA of the clients' certificates, or write ssl.clientAuth=none",
            ));
        }
        let limit = settings.take("netty.server.outstandingHandshake.limit");
        // In ZooKeeper, -1 stands for the default.
        let limit =
            limit.filter(|setting| setting.value != "-1").as_ref().map(Setting::positive).transpose()?;
        Ok(Self {
            key_store,
            key_file: settings.take_as("zke.ssl.keyFile", Setting::path)?,
            trust_store,
            client_auth,
            versions: Versions::take(settings)?,
            cipher_suites: settings
                .take("ssl.ciphersuites")
                .map(|setting| list(&setting.value))
                .unwrap_or_default(),
            handshakes_max: limit
                .map_or(HANDSHAKES_MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX)),
        })
    }

    pub(crate) fn between_servers(key_store: Store, trust_store: Store) -> Self {
        Self {
            key_store,
            key_file: None,
            trust_store: Some(trust_store),
            client_auth: ClientAuth::Need,
            versions: Versions { tls12: false, tls13: true },
            cipher_suites: Vec::new(),
            handshakes_max: HANDSHAKES_MAX,
        }
    }
}

impl QuorumTls {
    /// Takes the `ssl.quorum.*` keys, even if TLS is off. They apply only with `wanted`, the setting that enables TLS.
    pub(crate) fn take(
        settings: &mut Settings,
        wanted: Option<&Setting>,
    ) -> Result<Option<Self>, ConfigError> {
        let key_store = Store::take(settings, "ssl.quorum.keyStore")?;
        let trust_store = Store::take(settings, "ssl.quorum.trustStore")?;
        let is_checked = settings.take_as("ssl.quorum.hostnameVerification", Setting::bool)?.unwrap_or(true);
        let Some(wanted) = wanted else { return Ok(None) };
        for key in ["ssl.quorum.crl", "ssl.quorum.ocsp"] {
            if let Some(setting) =
                settings.take(key).filter(|setting| setting.value.eq_ignore_ascii_case("true"))
            {
                return Err(setting.refused("zkd does not support this check: remove the line"));
            }
        }
        if let Some(setting) = settings.take("ssl.quorum.context.supplier.class") {
            return Err(setting.refused(
                "zkd cannot load Java classes: remove the line, and set ssl.quorum.keyStore.location to the \
                 file with this server's certificate and key",
            ));
        }
        let (Some(key_store), Some(trust_store)) = (key_store, trust_store) else {
            return Err(wanted.refused(
                "name the files of this server's certificate and key in ssl.quorum.keyStore.location, and \
                 of the certificates that it trusts in ssl.quorum.trustStore.location. TLS between the \
                 servers needs both settings",
            ));
        };
        let stores = Tls::between_servers(key_store, trust_store);
        // The conditions and defaults of `X509Util` in ZooKeeper 3.9.5.
        let is_fips = settings.take_as("fips-mode", Setting::bool)?.unwrap_or(true);
        let checks_callers =
            settings.take_as("ssl.quorum.clientHostnameVerification", Setting::bool)?.unwrap_or(true);
        let names = |is_checked: bool| if is_checked { HostNames::Checked } else { HostNames::Any };
        Ok(Some(Self {
            stores,
            names: names(is_checked),
            caller_names: names(is_checked && checks_callers && !is_fips),
        }))
    }
}

impl Versions {
    /// Takes the TLS versions; the default is 1.2 and 1.3. Earlier versions are insecure and are ignored.
    fn take(settings: &mut Settings) -> Result<Self, ConfigError> {
        let (one, several) = (settings.take("ssl.protocol"), settings.take("ssl.enabledProtocols"));
        let Some(setting) = several.or(one) else { return Ok(Self { tls12: true, tls13: true }) };
        let names = list(&setting.value);
        let has = |version: &str| names.iter().any(|name| name == version || name == "TLS");
        let versions = Self { tls12: has("TLSv1.2"), tls13: has("TLSv1.3") };
        match versions {
            Self { tls12: false, tls13: false } => {
                Err(setting.refused("add TLSv1.2 or TLSv1.3: older versions are not supported"))
            }
            some => Ok(some),
        }
    }
}

impl Store {
    /// Takes the keys that begin with `prefix`.
    pub(crate) fn take(settings: &mut Settings, prefix: &str) -> Result<Option<Self>, ConfigError> {
        let location = settings.take(&format!("{prefix}.location"));
        let kind = settings.take(&format!("{prefix}.type"));
        let password = settings.take(&format!("{prefix}.password"));
        let password_path = settings.take_as(&format!("{prefix}.passwordPath"), Setting::path)?;
        let Some(location) = location else { return Ok(None) };
        let path = location.path()?;
        let location = Setting { value: shown(&path), ..location };
        let kind = match kind.filter(|kind| !kind.value.is_empty()) {
            Some(kind) => StoreKind::named(&kind.value)
                .ok_or_else(|| kind.refused("the supported types are PEM, PKCS12 and JKS"))?,
            None => {
                path.extension().and_then(|it| it.to_str()).and_then(StoreKind::of_extension).ok_or_else(
                    || {
                        location.refused(format!(
                        "write {prefix}.type=PEM, PKCS12 or JKS: the name of the file does not show its type"
                    ))
                    },
                )?
            }
        };
        let password = match (password_path, password) {
            (Some(path), _) => Some(Password::File(path)),
            (None, Some(text)) => Some(Password::Text(Secret::new(text.value))),
            (None, None) => None,
        };
        Ok(Some(Self { path, kind, password }))
    }
}

impl StoreKind {
    fn named(text: &str) -> Option<Self> {
        match text.to_ascii_uppercase().as_str() {
            "PEM" => Some(Self::Pem),
            "JKS" => Some(Self::Jks),
            "PKCS12" => Some(Self::Pkcs12),
            _ => None,
        }
    }

    fn of_extension(text: &str) -> Option<Self> {
        match text {
            "pem" | "crt" => Some(Self::Pem),
            "jks" => Some(Self::Jks),
            "p12" | "pfx" => Some(Self::Pkcs12),
            _ => None,
        }
    }
}

impl Sasl {
    fn take(settings: &mut Settings) -> Result<Option<Self>, ConfigError> {
        let jaas = settings.take_as("java.security.auth.login.config", read_jaas_path)?;
        let section = settings.take("sasl.serverconfig").map(|setting| setting.value);
        Ok(jaas.map(|jaas| Self { jaas, section: section.unwrap_or_else(|| "Server".to_owned()) }))
    }
}

/// Reads a path or a `file:` URL. For Java, a second `=` means that no other JAAS file is read.
fn read_jaas_path(setting: &Setting) -> Result<PathBuf, ConfigError> {
    if !setting.value.is_empty() {
        // This refuses a value that contains a secret.
        setting.path()?;
    }
    let name = setting.value.strip_prefix('=').unwrap_or(&setting.value);
    match name.strip_prefix("file://").or_else(|| name.strip_prefix("file:")).unwrap_or(name) {
        "" => Err(setting.refused("name a file")),
        path => Ok(PathBuf::from(path)),
    }
}

fn take_sasl_options(settings: &mut Settings) -> Result<SaslOptions, ConfigError> {
    let super_users =
        settings.take_matching(|setting| setting.key == "superUser" || setting.key.starts_with("superUser."));
    let super_password = settings.take("SASLAuthenticationProvider.superPassword");
    Ok(SaslOptions {
        super_users: super_users
            .into_iter()
            .map(|setting| setting.value)
            .filter(|name| !name.is_empty())
            .collect(),
        super_password: super_password.map(|setting| Secret::new(setting.value)),
        failed_clients_stay: settings.take_as("allowSaslFailedClients", Setting::bool)?.unwrap_or(false),
    })
}

fn take_required_schemes(
    settings: &mut Settings,
    has_sasl: bool,
    has_key: bool,
) -> Result<Vec<String>, ConfigError> {
    let sasl = settings.take("sessionRequireClientSASLAuth");
    let enabled = settings.take("enforce.auth.enabled");
    let schemes = settings.take("enforce.auth.schemes");
    let no_users = "no client can authenticate: name a JAAS file with its users by \
         -Djava.security.auth.login.config=FILE";
    if let Some(setting) = sasl
        && setting.bool()?
    {
        return if has_sasl { Ok(vec!["sasl".to_owned()]) } else { Err(setting.refused(no_users)) };
    }
    let is_enabled = enabled.as_ref().map_or(Ok(false), Setting::bool)?;
    let Some(enabled) = enabled.filter(|_| is_enabled) else { return Ok(Vec::new()) };
    let Some(schemes) = schemes.filter(|setting| !list(&setting.value).is_empty()) else {
        return Err(enabled.refused("also set enforce.auth.schemes, for example to sasl, digest or x509"));
    };
    let names = list(&schemes.value);
    let is_known =
        |name: &str| matches!(name, "sasl" | "digest" | "x509" | "ip" | "k8s") || has_key && name == "key";
    match names.iter().find(|name| !is_known(name)) {
        Some(name) => {
            Err(schemes.refused(format!("there is no scheme {name}: use sasl, digest, x509 or ip")))
        }
        None if !has_sasl && names == ["sasl"] => Err(schemes.refused(no_users)),
        None => Ok(names),
    }
}

fn read_client_auth(setting: &Setting) -> Result<ClientAuth, ConfigError> {
    match setting.value.to_ascii_lowercase().as_str() {
        "none" => Ok(ClientAuth::None),
        "want" => Ok(ClientAuth::Want),
        "need" | "" => Ok(ClientAuth::Need),
        _ => Err(setting.refused("write none, want or need")),
    }
}

fn read_digest(setting: &Setting) -> Result<Secret, ConfigError> {
    if is_digest(&setting.value) {
        return Ok(Secret::new(&*setting.value));
    }
    Err(setting.refused("write it as user:DIGEST, with the digest in base64"))
}

fn read_digest_algorithm(setting: &Setting) -> Result<DigestAlgorithm, ConfigError> {
    let known = DigestAlgorithm::named(&setting.value);
    known.ok_or_else(|| {
        setting.refused("write SHA1, SHA-256, SHA-512, SHA3-256 or SHA3-512, the same on all members")
    })
}

/// The problem of a super digest that no password matches.
pub const NOT_A_DIGEST: &str = "nobody can log in as the super user, because its digest is not one of digestAlg: write \
    the output of `printf USER:PASSWORD | openssl dgst -sha1 -binary | base64`, not the password";

/// Returns whether a text has the form of a super digest.
pub fn is_digest(text: &str) -> bool {
    text.split_once(':').is_some_and(|(user, digest)| !user.is_empty() && !digest.is_empty())
}

fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}
