//! Checks that the commands and options which messages and help texts name exist where they are printed.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Command, CommandFactory as _};

use super::CommandLine;

/// The files that are not named after their commands. Files without a command may name only global options.
const COMMANDS_OF_FILE: &[(&str, &[&str])] = &[
    ("bucket", &["backups"]),
    ("by_pod", &["restore"]),
    ("checks", &["take-over"]),
    ("claim", &["backups"]),
    ("command", &["restore"]),
    ("confirmation", &["end-session", "hand-back"]),
    ("destination", &["backups"]),
    ("end_session", &["end-session"]),
    ("hand_back", &["hand-back"]),
    ("in_place", &["restore"]),
    ("latest", &["restore"]),
    ("leader", &["move-leader"]),
    ("log", &["history"]),
    ("new_ensemble", &["restore"]),
    ("origin", &["restore"]),
    ("protection", &["backup"]),
    ("read", &["ls", "tree", "du"]),
    ("readers", &["take-over"]),
    ("request", &["restore"]),
    ("sequence", &["import", "cp"]),
    ("session_details", &["sessions"]),
    ("shell", &["take-over"]),
    ("source", &["ls"]),
    ("spec", &["restore"]),
    ("stateful_set", &["take-over"]),
    ("steps", &["take-over"]),
    ("subtree", &["restore"]),
    ("take_over", &["take-over"]),
    ("transfer", &["export", "import", "cp"]),
    ("trial", &["import", "cp"]),
    ("until", &["restore"]),
    ("write", &["set"]),
];
/// In these files, a string that begins with an option is an argument of `zkd`.
const STARTING_PODS: &[&str] = &["by_pod", "end_session", "hand_back", "volumes"];
/// The rest of a line after one of these belongs to another program.
const OTHER_PROGRAMS: &[&str] = &[
    "task.command",
    "zkd --follow",
    "zkd recover",
    "zkd tail",
    "[\"zkd\"",
    "kubectl ",
    "openssl ",
    ".args(",
];

#[test]
fn messages_name_only_commands_and_options_that_exist() {
    for file in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
        let (text, stem) = (fs::read_to_string(&file).unwrap(), file.file_stem().unwrap().to_str().unwrap());
        if !["advice", "tests"].contains(&stem) {
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            assert_eq!(unknown_names(stem, code), [""; 0], "{}", file.display());
        }
    }
}

#[test]
fn an_option_of_another_command_counts_as_unknown() {
    let code = "\"use --recursive or --hosts\"\n\"run zke sessions --ended, zke repair or zke quota show\"";
    assert_eq!(unknown_names("session", code), ["--recursive", "repair", "show"]);
    assert_eq!(unknown_names("rm", code), ["repair", "show"]);
}

fn unknown_names(stem: &str, code: &str) -> Vec<String> {
    let (zke, own) = (CommandLine::command(), [stem]);
    let names = COMMANDS_OF_FILE.iter().find(|(file, _)| *file == stem).map_or(&own[..], |(_, names)| names);
    let mut unknown = Vec::new();
    for line in code.lines().filter(|line| !line.trim_start().starts_with("// ")) {
        let line = OTHER_PROGRAMS.iter().fold(line, |line, program| line.split(program).next().unwrap());
        let line = if STARTING_PODS.contains(&stem) { line.split("\"--").next().unwrap() } else { line };
        let mut commands: Vec<_> = names.iter().filter_map(|name| zke.find_subcommand(name)).collect();
        let mut group: Option<&Command> = None;
        for word in line.split(|one: char| !one.is_alphanumeric() && !"-_".contains(one)) {
            let is_name = |word: &&str| word.starts_with(char::is_lowercase);
            let is_known = match (group.take(), word.strip_prefix("--").filter(is_name)) {
                (_, Some("help")) => true,
                (_, Some(long)) => {
                    let nested = commands.iter().flat_map(|command| command.get_subcommands());
                    let all = commands.iter().copied().chain(nested).chain([&zke]);
                    all.flat_map(Command::get_arguments).any(|option| option.get_long() == Some(long))
                }
                (Some(outer), None) if is_name(&word) => {
                    let command = outer.find_subcommand(word);
                    commands.extend(command);
                    group = command.filter(|command| command.has_subcommands());
                    command.is_some()
                }
                _ => {
                    group = (word == "zke").then_some(&zke);
                    true
                }
            };
            unknown.extend((!is_known).then(|| word.to_owned()));
        }
    }
    unknown
}

fn sources(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| sources(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}
