//! One part of the public interface, as a set of facts with one line each.
//!
//! A fact contains a name and its type, so a removal and a change of type both lose a line. An addition never does.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgAction, Command};
use serde_json::Value;
use zke_kit::checkout::Checkout;

use crate::LATEST;

#[derive(Debug)]
pub struct Interface {
    file: String,
    facts: BTreeSet<String>,
}

impl Interface {
    /// Begins the part that is recorded in `interface/PART.txt`.
    pub fn new(part: &str) -> Self {
        Self { file: format!("{part}.txt"), facts: BTreeSet::new() }
    }

    pub fn add(&mut self, fact: String) {
        self.facts.insert(fact);
    }

    /// Adds the arguments, aliases and subcommands of a command that users call as `path`.
    pub fn add_command(&mut self, path: &str, command: &Command) {
        self.add(format!("{path}: command"));
        self.facts.extend(command.get_all_aliases().map(|alias| format!("{path}: alias {alias}")));
        self.facts.extend(command.get_version().map(|_| format!("{path} --version: switch")));
        for (position, argument) in (1..).zip(command.get_positionals()) {
            self.add_argument(&format!("{path} <{position}>"), argument);
        }
        for argument in command.get_arguments() {
            let long = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
            let short = argument.get_short().into_iter();
            let short = short.chain(argument.get_all_short_aliases().unwrap_or_default());
            let mut names = long.map(|name| format!("--{name}")).chain(short.map(|name| format!("-{name}")));
            let Some(name) = names.next() else { continue };
            self.add_argument(&format!("{path} {name}"), argument);
            self.facts.extend(names.map(|alias| format!("{path} {name}: alias {alias}")));
        }
        for below in command.get_subcommands() {
            self.add_command(&format!("{path} {}", below.get_name()), below);
        }
    }

    fn add_argument(&mut self, name: &str, argument: &Arg) {
        let takes_value = argument.get_action().takes_values();
        let properties = [
            ("value", takes_value),
            ("switch", !takes_value),
            ("optional", !argument.is_required_set()),
            ("repeatable", matches!(argument.get_action(), ArgAction::Append)),
            ("global", argument.is_global_set()),
        ];
        let held = properties.into_iter().filter(|(_, holds)| *holds);
        let mut facts: Vec<_> = held.map(|(property, _)| property.to_owned()).collect();
        facts.extend(argument.get_env().map(|variable| format!("variable {}", variable.display())));
        facts.extend(argument.get_value_delimiter().map(|delimiter| format!("delimiter {delimiter}")));
        if takes_value {
            facts
                .extend(argument.get_default_values().iter().map(|one| format!("default {}", one.display())));
            facts.extend(
                argument.get_possible_values().iter().map(|one| format!("accepts {}", one.get_name())),
            );
        }
        self.facts.extend(facts.iter().map(|fact| format!("{name}: {fact}")));
    }

    /// Adds the types of a value and of all its fields. For `null`, only the name is known.
    pub fn add_json(&mut self, path: &str, value: &Value) {
        let kind = match value {
            Value::Null => return self.add(path.to_owned()),
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(items) => {
                items.iter().for_each(|item| self.add_json(&format!("{path}[]"), item));
                "array"
            }
            Value::Object(fields) => {
                for (name, field) in fields {
                    // Such keys are data: ids, times and the paths of znodes.
                    let is_data =
                        name.starts_with(|first: char| first.is_ascii_digit() || "-/".contains(first));
                    self.add_json(&format!("{path}.{}", if is_data { "*" } else { name }), field);
                }
                "object"
            }
        };
        self.add(format!("{path}: {kind}"));
    }

    /// Adds the names, types and label names of metrics in Prometheus' text format.
    pub fn add_metrics(&mut self, text: &str) {
        let mut family = "";
        for line in text.lines() {
            if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
                family = name;
                self.add(format!("{name}: {kind}"));
            } else if let Some((_, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
                let labels = labels.split("\",").filter_map(|label| label.split_once('='));
                self.facts.extend(labels.map(|(label, _)| format!("{family}: label {label}")));
            }
        }
    }

    /// Returns the lines of a record that are no longer true. A name alone may have any type.
    pub fn lost<'a>(&self, record: &'a str) -> Vec<&'a str> {
        record.lines().filter(|line| !self.facts.contains(*line) && !self.has_type(line)).collect()
    }

    fn has_type(&self, name: &str) -> bool {
        let prefix = format!("{name}: ");
        self.facts.range(prefix.clone()..).next().is_some_and(|fact| fact.starts_with(&prefix))
    }

    /// Returns the sorted facts, as they are recorded.
    pub fn text(&self) -> String {
        self.facts.iter().filter(|fact| !self.has_type(fact)).map(|fact| format!("{fact}\n")).collect()
    }

    /// Writes the facts to the folder `interface` in `parent`.
    pub fn write(&self, parent: &Path) -> Result<()> {
        let folder = parent.join("interface");
        let written =
            fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join(&self.file), self.text()));
        written.with_context(|| format!("write {} in {}", self.file, folder.display()))
    }

    /// Fails if a fact of the latest release is no longer true. Leaves the present facts in `target/interface`.
    ///
    /// That release has passed the same check, so its record contains the facts of all earlier ones.
    pub fn expect_compatible(&self) -> Result<()> {
        self.write(&Checkout::find()?.path("target"))?;
        let file = LATEST.folder()?.join("interface").join(&self.file);
        let record = fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        let lost = self.lost(&record).join("\n");
        ensure!(
            lost.is_empty(),
            "these parts of release {} are missing or have changed; restore them, because users rely on them (the \
             present ones are in target/interface/{}):\n{lost}",
            LATEST.name(),
            self.file
        );
        Ok(())
    }
}
