//! All settings with their origin. Each setting is taken once. A setting that was not taken has no effect.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zke_keys::{self as keys, Effect};
use zke_wire::{Host, parse_port};

use crate::secrecy::{self, HIDDEN, KeyFilter};
use crate::{ConfigError, java_options, kerberos, properties};

/// The location where a setting was defined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    Line {
        file: Arc<Path>,
        line: usize,
    },
    /// `-D` on the command line, with its full name.
    Property {
        name: String,
    },
    /// A variable of the environment, with its full name.
    Variable {
        name: String,
    },
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { file, line } => write!(f, "{}:{line}", file.display()),
            Self::Property { name } => write!(f, "-D{name}"),
            Self::Variable { name } => write!(f, "{name} in the environment"),
        }
    }
}

/// One value, with its key and its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    pub key: String,
    pub value: String,
    pub origin: Origin,
}

impl Setting {
    /// Returns the error for a value that cannot be used; `problem` says why and what to do.
    pub fn refused(&self, problem: impl fmt::Display) -> ConfigError {
        let shown = secrecy::shown(&self.key, &self.value);
        // `problem` may quote the value.
        let problem = if !secrecy::is_secret(&self.key) && secrecy::contains_secret(&self.value) {
            format!(
                "{shown}: the value contains another setting or a private key: {JOINED}, and put keys into files"
            )
        } else {
            format!("{shown}: {problem}")
        };
        ConfigError::Refused { origin: self.origin.clone(), problem }
    }

    /// Parses a whole number above 0.
    pub fn positive(&self) -> Result<i32, ConfigError> {
        let number = self.value.parse().ok().filter(|number| *number > 0);
        number.ok_or_else(|| self.refused("write a whole number above 0"))
    }

    pub fn port(&self) -> Result<u16, ConfigError> {
        parse_port(&self.value).ok_or_else(|| self.refused("write a port from 1 to 65535"))
    }

    /// Parses an address to listen on. As in Java, an empty name means loopback.
    pub fn host(&self) -> Result<Host, ConfigError> {
        let name = if self.value.is_empty() { "127.0.0.1" } else { &self.value };
        Host::parse_local(name).ok_or_else(|| self.refused("write a host name or an IP address"))
    }

    pub fn bool(&self) -> Result<bool, ConfigError> {
        match self.value.to_ascii_lowercase().as_str() {
            "true" | "yes" => Ok(true),
            "false" | "no" => Ok(false),
            _ => Err(self.refused("write true or false")),
        }
    }

    pub fn path(&self) -> Result<PathBuf, ConfigError> {
        // Many messages quote a path, so it must not contain a secret.
        if self.value.is_empty() || secrecy::contains_known_secret(&self.value) {
            Err(self.refused("name a file or a directory"))
        } else {
            Ok(PathBuf::from(&self.value))
        }
    }
}

/// The advice for a value that contains another setting.
const JOINED: &str = "write each setting on its own line, without a backslash at its end";
/// The problem of a key that only looks right.
const INVISIBLE: &str = "the key contains a byte order mark, text in UTF-16 or another character that no key has: type \
                         this line again, and save the file as UTF-8";

/// Explains why zkd does not know a key, if a misspelling is not the likely cause.
pub fn flaw_of_key(key: &str) -> Option<&'static str> {
    if key == HIDDEN {
        return Some(
            "the key is unknown, and may be a part of a secret: write each secret as key=value on one line",
        );
    }
    key.contains(|c: char| !c.is_ascii_graphic()).then_some(INVISIBLE)
}

/// Returns whether this key of ZooKeeper can admit more callers, or give them more rights, than its default.
fn weakens_security(key: &str) -> bool {
    matches!(
        key,
        "skipACL"
            | "superUser"
            | "DigestAuthenticationProvider.superDigest"
            | "SASLAuthenticationProvider.superPassword"
            | "X509AuthenticationProvider.superUser"
            | "allowSaslFailedClients"
            | "sasl.serverconfig"
            | "ssl.clientAuth"
            | "ssl.quorum.hostnameVerification"
            | "ssl.quorum.clientHostnameVerification"
    ) || key.starts_with("superUser.")
}

/// Prefix of the environment variables that are settings.
const VARIABLE_PREFIX: &str = "ZKD_";
/// The `ZKD_` variables that are not settings: the format of the log, and those that Kubernetes sets for a
/// Service named zkd.
const OTHER_VARIABLES: [&str; 4] = ["LOG", "PORT", "PORT_", "SERVICE_"];

/// The settings that were not taken yet. If a key is set several times, the last value wins. A file overrides the
/// command line, as in ZooKeeper, and the environment overrides both.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    left: Vec<Setting>,
    /// All lines of files, taken or not.
    lines: Vec<Setting>,
    /// The keys that were set in a form that ZooKeeper reads.
    read_by_zookeeper: BTreeSet<String>,
    /// The origins of the settings that were dropped because ZooKeeper ignores their form.
    dropped: Vec<Origin>,
    shown_file: Option<String>,
    warnings: Vec<(Origin, String)>,
    /// `None` for a server without Kerberos. Cargo joins the features of all programs, so the feature does not show that.
    pub(crate) kerberos: Option<kerberos::RuleCheck>,
}

impl Settings {
    /// Begins with the properties of the command line.
    pub fn new(properties: &[(String, String)]) -> Self {
        let mut settings = Self::default();
        for (name, value) in properties {
            let (name, value) = KeyFilter::default().pass(name, value);
            settings.add_property(&name, &value, Origin::Property { name: name.clone() });
        }
        settings
    }

    /// Makes these the settings of a server that has Kerberos.
    #[cfg(feature = "kerberos")]
    pub fn with_kerberos(self) -> Self {
        Self { kerberos: Some(|settings| kerberos::names::Names::new(settings).map(drop)), ..self }
    }

    /// Adds a `-D` option.
    pub fn add_property(&mut self, name: &str, value: &str, origin: Origin) {
        let is_read = java_options::key_of_property(name).is_some();
        self.add(name, properties::trimmed(name, value), origin, (!is_read).then_some("-Dzookeeper."));
    }

    /// Adds a line of `zoo.cfg`.
    fn add_stated(&mut self, name: &str, value: &str, origin: Origin) {
        self.add(name, value, origin, name.starts_with("zookeeper.").then_some(""));
    }

    /// Adds a setting, whose name may have the prefix `zookeeper.`. If ZooKeeper ignores this form, `right_prefix` is
    /// the prefix that it needs. Such a setting may be a forgotten one, so it must not weaken security, and must not
    /// override a setting that ZooKeeper reads.
    fn add(&mut self, name: &str, value: &str, origin: Origin, right_prefix: Option<&str>) {
        let key = name.strip_prefix("zookeeper.").unwrap_or(name).to_owned();
        match right_prefix {
            Some(prefix) if weakens_security(&key) || self.read_by_zookeeper.contains(&key) => {
                let text = format!("{name} has no effect, as in ZooKeeper: to use it, write {prefix}{key}");
                self.add_warning(&origin, &text);
                self.dropped.push(origin);
                return;
            }
            Some(_) => {}
            None => {
                self.read_by_zookeeper.insert(key.clone());
            }
        }
        self.left.push(Setting { key, value: value.to_owned(), origin });
    }

    pub fn dropped(&self) -> &[Origin] {
        &self.dropped
    }

    /// Adds the settings of a file.
    pub fn add_file(&mut self, file: &Path, text: &str) {
        let file: Arc<Path> = file.into();
        let properties = properties::parse(text);
        let shown = properties.iter().map(|property| secrecy::shown(&property.key, &property.value) + "\n");
        let shown: String = shown.collect();
        self.shown_file.get_or_insert(shown);
        for property in properties {
            let origin = Origin::Line { file: file.clone(), line: property.line };
            self.add_stated(&property.key, &property.value, origin.clone());
            self.lines.push(Setting { key: property.key, value: property.value, origin });
        }
    }

    /// Adds the settings of the environment: `ZKD_` and the key, with `_` for every character that is not a letter or
    /// digit. An empty variable sets nothing: the value of the file stays.
    pub fn add_environment(&mut self, variables: impl Iterator<Item = (String, String)>) {
        for (name, value) in variables {
            let Some(rest) = name.strip_prefix(VARIABLE_PREFIX).filter(|_| !value.trim().is_empty()) else {
                continue;
            };
            let is_other = |other: &&str| rest == *other || other.ends_with('_') && rest.starts_with(*other);
            let key = match keys::of_variable(rest) {
                Some(key) => key,
                None if OTHER_VARIABLES.iter().any(is_other) => continue,
                None => rest.to_owned(),
            };
            self.left.push(Setting {
                value: properties::trimmed(&key, &value).to_owned(),
                key,
                origin: Origin::Variable { name },
            });
        }
    }

    /// Adds a `key=value` that the environment variable `name` contains.
    pub fn add_line(&mut self, name: &str, line: &str) {
        self.add_lines(name, [line]);
    }

    /// Adds each `key=value` of the environment variable `name`.
    pub fn add_lines<'a>(&mut self, name: &str, lines: impl IntoIterator<Item = &'a str>) {
        let mut filter = KeyFilter::default();
        for line in lines {
            let (key, value) = line.split_once('=').unwrap_or((line, ""));
            let (key, value) = filter.pass(key, properties::trimmed(key, value));
            self.add_stated(&key, &value, Origin::Variable { name: name.to_owned() });
        }
    }

    /// Returns the error for a required key that is not set. Names the line that was meant to set it, if there is one.
    pub fn missing(&self, file: &Path, key: &'static str, advice: &'static str) -> ConfigError {
        let cause = |line: &Setting| {
            let mut rests = line.value.split(key).skip(1);
            let problem = if rests.any(|rest| rest.trim_start().starts_with('=')) {
                format!("{key} is a part of the value of {}: {JOINED}", line.key)
            } else if line.key != key && line.key.chars().filter(char::is_ascii_graphic).eq(key.chars()) {
                format!("cannot read {key}: {INVISIBLE}")
            } else {
                return None;
            };
            Some(ConfigError::Refused { origin: line.origin.clone(), problem })
        };
        self.lines.iter().find_map(cause).unwrap_or_else(|| ConfigError::Missing {
            file: file.to_owned(),
            key,
            advice,
        })
    }

    pub fn prefixed(&self, prefix: &str) -> impl Iterator<Item = &Setting> {
        self.left.iter().filter(move |setting| setting.key.starts_with(prefix))
    }

    /// Returns the setting that [`take`](Self::take) would return.
    pub fn get(&self, key: &str) -> Option<&Setting> {
        self.left.iter().rev().find(|setting| setting.key == key).filter(|setting| !setting.value.is_empty())
    }

    /// Returns the value that [`take`](Self::take) would return.
    pub fn peek(&self, key: &str) -> Option<&str> {
        self.get(key).map(|setting| setting.value.as_str())
    }

    /// Returns the settings that were not taken.
    pub fn left(&self) -> &[Setting] {
        &self.left
    }

    /// Returns the settings of the file, one per line, without comments and without the values of secrets.
    pub fn shown_file(&self) -> Option<String> {
        self.shown_file.clone()
    }

    /// Takes a setting. A setting without a value counts as not set: it comes from an empty variable.
    pub fn take(&mut self, key: &str) -> Option<Setting> {
        let last = self.take_last(key)?;
        if last.value.is_empty() {
            self.left.push(last);
            return None;
        }
        Some(last)
    }

    /// Takes a port for clients. As in ZooKeeper, 0 counts as not set.
    pub fn take_port(&mut self, key: &str) -> Option<Setting> {
        self.take(key).filter(|setting| setting.value != "0")
    }

    /// Takes an address to listen on, which may be empty: see [`Setting::host`].
    pub fn take_host(&mut self, key: &str) -> Result<Option<Host>, ConfigError> {
        self.take_last(key).as_ref().map(Setting::host).transpose()
    }

    /// Takes a setting, whether or not it has a value.
    pub fn take_last(&mut self, key: &str) -> Option<Setting> {
        self.take_matching(|setting| setting.key == key).pop()
    }

    /// Takes the last setting of each key that begins with `prefix`, in order.
    pub fn take_prefixed(&mut self, prefix: &str) -> Vec<Setting> {
        self.take_matching(|setting| setting.key.starts_with(prefix))
    }

    /// Takes every setting that `wanted` accepts. Returns those that no later setting overrides, in order.
    pub fn take_matching(&mut self, wanted: impl Fn(&Setting) -> bool) -> Vec<Setting> {
        let mut taken: Vec<Setting> = Vec::new();
        for setting in std::mem::take(&mut self.left) {
            taken.retain(|earlier| earlier.key != setting.key);
            if wanted(&setting) {
                taken.push(setting);
            } else {
                self.left.push(setting);
            }
        }
        taken
    }

    /// Takes a setting and reads it; `None` if it is not set.
    pub fn take_as<T>(
        &mut self,
        key: &str,
        read: impl FnOnce(&Setting) -> Result<T, ConfigError>,
    ) -> Result<Option<T>, ConfigError> {
        self.take(key).as_ref().map(read).transpose()
    }

    /// Records that a setting was taken, but is not used as it is written.
    pub fn warn(&mut self, Setting { key, value, origin }: &Setting, difference: &str) {
        self.add_warning(origin, &format!("{}: {difference}", secrecy::shown(key, value)));
    }

    pub fn add_warning(&mut self, origin: &Origin, text: &str) {
        self.warnings.push((origin.clone(), text.to_owned()));
    }

    /// Returns the recorded warnings, and one for each setting that was not taken.
    pub fn into_warnings(self) -> Vec<String> {
        self.warnings().map(|(origin, text)| format!("{origin}: {text}")).collect()
    }

    /// Like [`into_warnings`](Self::into_warnings), with each origin apart from its text.
    pub fn warnings(&self) -> impl Iterator<Item = (&Origin, String)> {
        let unused = |Setting { key, value, .. }: &Setting| match keys::effect(key) {
            Some(Effect::Honoured | Effect::Differs(_)) if value.is_empty() => {
                format!("{key} has no effect here: it has no value")
            }
            Some(Effect::NotNeeded(why) | Effect::NotServed(why)) => {
                format!("{key} has no effect here: {why}")
            }
            Some(Effect::Honoured | Effect::Differs(_)) => format!("{key} has no effect here"),
            None => {
                let why = flaw_of_key(key).unwrap_or("it is not a key of ZooKeeper 3.9 or of zkd");
                format!("{} has no effect here: {why}", key.escape_debug())
            }
        };
        let recorded = self.warnings.iter().map(|(origin, text)| (origin, text.clone()));
        recorded.chain(self.left.iter().map(move |setting| (&setting.origin, unused(setting))))
    }
}
