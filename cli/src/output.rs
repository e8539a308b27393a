//! Results on standard output, and notes and progress on standard error.
//!
//! Colour and progress bars appear only on a terminal. Control characters from servers and clients never reach one.

use std::collections::BTreeSet;
use std::env;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use clap::builder::styling::{AnsiColor, Style};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;
use unicode_width::UnicodeWidthStr as _;

pub const PLAIN: Style = Style::new();
pub const BOLD: Style = Style::new().bold();
pub const GOOD: Style = AnsiColor::Green.on_default();
pub const DOUBTFUL: Style = AnsiColor::Yellow.on_default();
pub const BAD: Style = AnsiColor::Red.on_default();

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Text,
    Json,
    Yaml,
}

/// The reader of the output, such as `head`, has stopped early. This is not a failure.
#[derive(Debug, thiserror::Error)]
#[error("standard output was closed")]
pub struct OutputClosed;

impl Format {
    /// Prints the result of a command.
    pub fn print(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        write(self.render(value, text)?.as_bytes())
    }

    /// Prints one of many results: a line of JSON, or a document of YAML.
    pub fn print_next(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        let text = match self {
            Self::Text => text(),
            Self::Json => printable_json(&serde_json::to_string(value)?),
            Self::Yaml => format!("---\n{}", self.render(value, text)?),
        };
        write(text.as_bytes())
    }

    pub fn render(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<String> {
        Ok(match self {
            Self::Text => text(),
            Self::Json => printable_json(&serde_json::to_string_pretty(value)?),
            Self::Yaml => match serde_saphyr::to_string(value)? {
                // The library leaves some control characters unescaped. JSON is valid YAML.
                yaml if yaml.contains(|it: char| !it.is_ascii() && is_control(it)) => {
                    Self::Json.render(value, text)?
                }
                yaml => yaml,
            },
        })
    }
}

pub fn write(bytes: &[u8]) -> Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(OutputClosed.into()),
        written => written.context("cannot write the result"),
    }
}

pub fn note(text: &str) {
    // A failed write to standard error cannot be reported anywhere.
    let _ = writeln!(io::stderr(), "{}", printable(text, "\n"));
}

/// Prints a warning, unless this process has already printed it.
pub fn warn(text: &str) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if PRINTED.lock().is_ok_and(|mut printed| printed.insert(text.to_owned())) {
        note(&format!("warning: {text}"));
    }
}

pub fn is_terminal() -> bool {
    !cfg!(test) && io::stdout().is_terminal()
}

/// Returns one line of text in this style.
pub fn paint(style: Style, text: &str) -> String {
    let is_wanted = || env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let text = printable(text, "");
    if style != PLAIN && is_terminal() && is_wanted() { format!("{style}{text}{style:#}") } else { text }
}

/// Escapes the control characters that are not in `except`.
pub fn printable(text: &str, except: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match is_control(character) && !except.contains(character) {
            true => safe.extend(character.escape_default()),
            false => safe.push(character),
        }
    }
    safe
}

/// Escapes the control characters that JSON allows in strings, and ends the line.
fn printable_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len() + 1);
    for character in json.chars() {
        match character {
            '\u{7f}'.. if is_control(character) => safe += &format!("\\u{:04x}", u32::from(character)),
            _ => safe.push(character),
        }
    }
    safe + "\n"
}

/// Includes Unicode's bidirectional embeddings, overrides and isolates, with which one name can look like another.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns aligned columns. A column without any value is left out.
pub fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = (Style, [String; N])>,
) -> String {
    let mut rows: Vec<_> =
        rows.into_iter().map(|(style, row)| (style, row.map(|text| printable(&text, "")))).collect();
    if rows.is_empty() {
        return String::new();
    }
    let columns: Vec<_> =
        (0..N).filter(|column| rows.iter().any(|(_, row)| !row[*column].is_empty())).collect();
    rows.insert(0, (BOLD, head.map(str::to_owned)));
    let width = |column: usize| rows.iter().map(|(_, row)| row[column].width()).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let line = |(style, row): &(Style, [String; N])| {
        let cell = |&column: &usize| {
            let text = if row[column].is_empty() { "-" } else { &row[column] };
            text.to_owned() + &" ".repeat(widths[column] + 2 - text.width())
        };
        paint(*style, columns.iter().map(cell).collect::<String>().trim_end_matches(' ')) + "\n"
    };
    rows.iter().map(line).collect()
}

/// Joins the parts that are not empty, with an empty line between them.
pub fn paragraphs(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Returns the cell of a table for a value that may be unknown.
pub fn cell(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

pub fn counted(number: impl ToString, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

pub fn bytes(count: u64) -> String {
    indicatif::BinaryBytes(count).to_string()
}

/// Returns a duration in one unit, as kubectl does.
pub fn age(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ 0..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Returns a time in UTC, from milliseconds since the Unix epoch.
pub fn time(ms: i64) -> String {
    jiff::Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| format!("{time:.0}"))
}

/// Shows a bar for `steps`, or a spinner if their number is unknown, until the value is dropped.
pub fn progress(what: &str, steps: Option<usize>) -> ProgressBar {
    let template = match steps {
        Some(_) => "{prefix} [{bar:24}] {pos}/{len} {elapsed} {wide_msg}",
        None => "{spinner} {prefix} {elapsed} {wide_msg}",
    };
    let style =
        ProgressStyle::with_template(template).expect("both templates are valid").progress_chars("=> ");
    let bar = ProgressBar::new(steps.unwrap_or(0) as u64).with_style(style).with_prefix(what.to_owned());
    if !bar.is_hidden() {
        bar.enable_steady_tick(Duration::from_millis(120));
    }
    bar.with_finish(ProgressFinish::AndClear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_no_control_character() {
        let json = Format::Json.render(&"\x1b\x7f\u{9b}é", String::new).unwrap();
        assert_eq!(json, "\"\\u001b\\u007f\\u009bé\"\n");
    }

    #[test]
    fn a_table_has_no_empty_column_and_no_control_character() {
        let rows = [["long", "", "\x1b[2J\n"], ["", "", "x"]].map(|row| (PLAIN, row.map(str::to_owned)));
        assert_eq!(table(["A", "B", "C"], rows), "A     C\nlong  \\u{1b}[2J\\n\n-     x\n");
    }

    #[test]
    fn wide_and_escaped_names_do_not_shift_a_column() {
        let rows = [["名前", "1"], ["a\n", "2"]].map(|row| (PLAIN, row.map(str::to_owned)));
        assert_eq!(table(["A", "B"], rows), "A     B\n名前  1\na\\n   2\n");
    }

    #[test]
    fn characters_that_reorder_text_are_escaped() {
        let name = "a\u{202e}b\u{2066}é";
        assert_eq!(paint(PLAIN, name), "a\\u{202e}b\\u{2066}é");
        for format in [Format::Json, Format::Yaml] {
            assert_eq!(format.render(&name, String::new).unwrap(), "\"a\\u202eb\\u2066é\"\n");
        }
    }
}
