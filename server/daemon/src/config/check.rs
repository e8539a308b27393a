//! `zkd check FILE`: reports the effect of each line of a `zoo.cfg`, before anybody relies on it.

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use zke_keys::{self as keys, Effect};
use zke_net::causes::chain;
use zke_storage::disk::links;

use super::official_image::Variables;
use super::properties::Property;
use super::settings::{Origin, Setting, flaw_of_key};
use super::zoo_cfg::{self, Trusted};
use super::{
    Config, ConfigError, NOT_A_DIGEST, add_variables, new_settings, properties, read_dynamic_file, read_myid,
    read_text, secrecy,
};

/// The explanation for a key that needs other lines to have an effect, or that only shares a prefix with a known key.
const NOT_ASKED_FOR: &str = "nothing in this configuration uses it";
const DROPPED: &str = "as in ZooKeeper; to use it, remove the prefix zookeeper.";
const PREFIXED: &str = "zkd uses this key, but ZooKeeper ignores keys in zoo.cfg that begin with zookeeper.";

/// The settings of a file and of its dynamic configuration file, each with its effect.
#[derive(Debug, PartialEq)]
pub struct Report {
    lines: Vec<Line>,
    /// The warnings and refusals that belong to no line.
    findings: Vec<String>,
    /// The configuration, unless it is refused.
    pub config: Option<Config>,
    /// The number that a start gives a server without a file `myid`. `None` if it needs that file.
    pub default_id: Option<String>,
    /// Whether a server would start from the file.
    pub starts: bool,
    /// What was checked, for the last line.
    subject: &'static str,
}

impl Report {
    pub fn warn(&mut self, warning: &str) {
        self.findings.push(format!("WARNING: {warning}"));
    }

    pub fn refuse(&mut self, problem: &str) {
        self.findings.push(format!("REFUSED: {problem}"));
        self.starts = false;
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Line {
    place: String,
    setting: String,
    verdict: Verdict,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    Differs(&'static str),
    Ignored(&'static str),
    Replaced(Origin),
    Unknown,
    Refused(String),
}

/// Checks `file`, which may be meant for another machine. Without a `myid`, assumes the first server in the file.
/// The `variables` of the environment apply as at a start.
///
/// # Errors
/// [`ConfigError`] if a file cannot be read.
pub fn check(
    file: &Path,
    properties: &[(String, String)],
    variables: &BTreeMap<String, String>,
) -> Result<Report, ConfigError> {
    let text = read_text(file)?;
    let mut settings = new_settings(properties);
    settings.add_file(file, &text);
    let mut stated = stated(file, &text);
    let servers = settings.peek("dynamicConfigFile").map(PathBuf::from);
    let first = |stated: &[(PathBuf, Property)]| {
        let number = stated.iter().find_map(|(_, property)| property.key.strip_prefix("server."));
        number.unwrap_or("1").to_owned()
    };
    let mut replaced = Vec::new();
    let read = read_dynamic_file(&mut settings).and_then(|()| {
        if let Some(servers) = servers {
            stated.extend(self::stated(&servers, &read_text(&servers)?));
        }
        add_variables(&mut settings, file, variables)?;
        let is_variable = |setting: &&Setting| matches!(setting.origin, Origin::Variable { .. });
        replaced.extend(settings.left().iter().filter(is_variable).cloned());
        let myid = |dir: &Path| {
            let path = dir.join("myid");
            links::check(&path).map_err(|source| ConfigError::Read { path, source })?;
            match read_myid(dir) {
                Err(ConfigError::ReadMyId { source, .. }) if source.kind() != ErrorKind::InvalidData => {
                    Ok(first(&stated))
                }
                read => read,
            }
        };
        zoo_cfg::config(&mut settings, file, Some("zoo-0"), Trusted::Loopback, myid)
    });
    let (config, refused, problem) = match read {
        Ok(config) => (Some(config), None, None),
        Err(ConfigError::Refused { origin: origin @ Origin::Line { .. }, problem }) => {
            (None, Some((origin, problem)), None)
        }
        Err(error) => (None, None, Some(chain(&error))),
    };
    let starts = config.is_some();
    let dropped = settings.dropped().to_vec();
    let left = settings.left();
    let lines = stated.into_iter().map(|(file, property)| {
        let key = property.key.strip_prefix("zookeeper.").unwrap_or(&property.key);
        let stands_here = |origin: &Origin| matches!(origin, Origin::Line { file: at, line } if **at == *file && *line == property.line);
        let refusal = refused.as_ref().filter(|(origin, _)| stands_here(origin));
        // Parsing stops at a refusal, so `left` may then also contain settings that have an effect.
        let is_left = left.iter().any(|setting| stands_here(&setting.origin));
        let is_dropped = dropped.iter().any(stands_here);
        let variable = replaced.iter().find(|setting| setting.key == key);
        let verdict = match (refusal, keys::effect(key)) {
            (Some((_, problem)), _) => Verdict::Refused(problem.clone()),
            (None, _) if let Some(variable) = variable => Verdict::Replaced(variable.origin.clone()),
            (None, _) if is_dropped => Verdict::Ignored(DROPPED),
            (None, Some(Effect::NotNeeded(why) | Effect::NotServed(why))) if is_left => Verdict::Ignored(why),
            (None, Some(_)) if is_left && starts && property.value.is_empty() => Verdict::Ignored("it has no value"),
            (None, Some(Effect::Honoured)) if is_left && starts => Verdict::Ignored(NOT_ASKED_FOR),
            (None, Some(_)) if key != property.key && !is_left => Verdict::Differs(PREFIXED),
            (None, Some(Effect::Differs(how))) => Verdict::Differs(how),
            (None, None) if is_left => flaw_of_key(key).map_or(Verdict::Unknown, Verdict::Ignored),
            (None, _) if key.starts_with("zke.") => Verdict::Differs("only zkd has this key"),
            (None, _) => Verdict::Same,
        };
        let setting = secrecy::shown(&property.key, &property.value);
        Line { place: format!("{}:{}", file.display(), property.line), setting, verdict }
    });
    let mut report = Report {
        lines: lines.collect(),
        findings: Vec::new(),
        config,
        default_id: None,
        starts,
        subject: "this file",
    };
    // The lines above explain most settings of the files.
    let is_unexplained = |origin: &Origin, text: &str| {
        starts && (!matches!(origin, Origin::Line { .. }) || text.contains(NOT_A_DIGEST))
    };
    for (origin, text) in settings.warnings().filter(|(origin, text)| is_unexplained(origin, text)) {
        report.warn(&format!("{origin}: {text}"));
    }
    problem.iter().for_each(|problem| report.refuse(problem));
    Ok(report)
}

/// Checks the variables of the image, as a start without `--config` reads them. Returns `None` if none is set.
pub fn check_image(properties: &[(String, String)], variables: &BTreeMap<String, String>) -> Option<Report> {
    let mut settings = new_settings(properties);
    let variables = Variables::of(variables.clone().into_iter())?;
    let read = variables.config(&mut settings);
    let mut report = Report {
        lines: Vec::new(),
        findings: Vec::new(),
        config: None,
        default_id: Some(variables.default_id().to_owned()),
        starts: true,
        subject: "these variables",
    };
    match read {
        Ok(config) => {
            settings.into_warnings().iter().for_each(|warning| report.warn(warning));
            report.config = Some(config);
        }
        Err(error) => report.refuse(&chain(&error)),
    }
    Some(report)
}

fn stated(file: &Path, text: &str) -> Vec<(PathBuf, Property)> {
    properties::parse(text).into_iter().map(|property| (file.to_owned(), property)).collect()
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Line { place, setting, verdict } in &self.lines {
            // Values are escaped as in a log, so that none of them moves the cursor of a terminal.
            let setting: String = setting.escape_debug().collect();
            match verdict {
                Verdict::Same => writeln!(f, "{place}: {setting}: as in ZooKeeper")?,
                Verdict::Differs(how) => writeln!(f, "{place}: {setting}: DIFFERS: {how}")?,
                Verdict::Ignored(why) => writeln!(f, "{place}: {setting}: NO EFFECT: {why}")?,
                Verdict::Replaced(by) => writeln!(f, "{place}: {setting}: NO EFFECT: {by} replaces it")?,
                Verdict::Unknown => {
                    writeln!(f, "{place}: {setting}: UNKNOWN: no key of ZooKeeper 3.9 or of zkd")?
                }
                Verdict::Refused(problem) => writeln!(f, "{place}: REFUSED: {}", problem.escape_debug())?,
            }
        }
        self.findings.iter().try_for_each(|finding| writeln!(f, "{finding}"))?;
        let subject = self.subject;
        match (self.starts, self.findings.is_empty()) {
            (true, true) => writeln!(f, "a server can start with {subject}"),
            (true, false) => {
                writeln!(f, "a server can start with {subject}, unless a warning above prevents it")
            }
            (false, _) => writeln!(f, "no server can start with {subject}"),
        }
    }
}
