//! Results on standard output, and notes and progress on standard error.
//!
//! Colour and progress bars appear only on a terminal. Control characters from servers and clients never reach one.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write};
use std::sync::Mutex;
use std::time::Duration;
use std::{env, fmt};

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

/// A column is at most this much wider than twice its average cell: half a line of a terminal.
const COLUMN_SLACK: usize = 40;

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
    /// Prints the result of a command. JSON and YAML are printed while they are serialized.
    pub fn print(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        to_stdout(|out| self.write(out, value, text))
    }

    /// Prints one of many results: a line of JSON, or a document of YAML.
    pub fn print_next(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
        to_stdout(|out| match self {
            Self::Text => self.write(out, value, text),
            Self::Json => {
                serde_json::to_writer(PrintableJson(out), value)?;
                writeln!(out)
            }
            Self::Yaml => writeln!(out, "---").and_then(|()| self.write(out, value, text)),
        })
    }

    pub fn render(self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<String> {
        let mut bytes = Vec::new();
        self.write(&mut bytes, value, text)?;
        Ok(String::from_utf8(bytes)?)
    }

    fn write(
        self,
        out: &mut impl Write,
        value: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> io::Result<()> {
        match self {
            Self::Text => out.write_all(text().as_bytes()),
            // The library leaves some control characters unescaped. JSON is valid YAML.
            Self::Yaml if serde_saphyr::to_fmt_writer(&mut RefuseControls, value).is_ok() => {
                serde_saphyr::to_io_writer(out, value).map_err(|error| match error {
                    serde_saphyr::SerializeError::IO { error } => error,
                    error => io::Error::other(error),
                })
            }
            Self::Json | Self::Yaml => {
                serde_json::to_writer_pretty(PrintableJson(out), value)?;
                writeln!(out)
            }
        }
    }
}

pub fn write(bytes: &[u8]) -> Result<()> {
    to_stdout(|out| out.write_all(bytes))
}

fn to_stdout(write: impl FnOnce(&mut BufWriter<StdoutLock<'_>>) -> io::Result<()>) -> Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    match write(&mut out).and_then(|()| out.flush()) {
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

/// A writer that escapes the control characters that JSON allows in strings. Each write must have whole characters.
struct PrintableJson<'a, W>(&'a mut W);

impl<W: Write> Write for PrintableJson<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = str::from_utf8(bytes).map_err(io::Error::other)?;
        while let Some((at, control)) =
            rest.char_indices().find(|(_, one)| *one >= '\u{7f}' && is_control(*one))
        {
            write!(self.0, "{}\\u{:04x}", &rest[..at], u32::from(control))?;
            rest = &rest[at + control.len_utf8()..];
        }
        self.0.write_all(rest.as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// A writer that discards text, and fails at a control character that is not ASCII.
struct RefuseControls;

impl fmt::Write for RefuseControls {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if text.contains(|one: char| !one.is_ascii() && is_control(one)) { Err(fmt::Error) } else { Ok(()) }
    }
}

/// Includes Unicode's bidirectional embeddings, overrides and isolates, with which one name can look like another.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns aligned columns. A column without any value is left out. A cell that is far wider than the others shifts
/// only the rest of its own row, so the padding grows with the text, and not with the rows times the widest cell.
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
    let width = |column: usize| {
        let widths = rows.iter().map(|(_, row)| row[column].width());
        let width_max = 2 * widths.clone().sum::<usize>() / rows.len() + COLUMN_SLACK;
        widths.filter(|width| *width <= width_max).max().unwrap_or(0)
    };
    let widths: [usize; N] = std::array::from_fn(width);
    let line = |(style, row): &(Style, [String; N])| {
        let cell = |&column: &usize| {
            let text = if row[column].is_empty() { "-" } else { &row[column] };
            text.to_owned() + &" ".repeat(widths[column].saturating_sub(text.width()) + 2)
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
    fn one_long_cell_does_not_pad_the_other_rows() {
        for length in [1_000, 10_000] {
            let names = (0..100).map(|_| "a".to_owned()).chain(["x".repeat(length)]);
            let text = table(["A", "B"], names.map(|name| (PLAIN, [name, "1".to_owned()])));
            assert_eq!(text.len(), 101 * "a  1\n".len() + length + "  1\n".len());
        }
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
