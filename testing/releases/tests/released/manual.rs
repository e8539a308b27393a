//! Compares the numbers in the manual with the code that owns them.

use std::fs;

use anyhow::{Context, Result, ensure};
use zke_kit::checkout::Checkout;
use zke_tree::{FOLLOW_LEVEL, KEEPER_LEVEL, SUBTREE_LEVEL, newest_apply_level};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the text of a file as one line, so that a sentence is found however it is wrapped.
fn read(path: &str) -> Result<String> {
    let text = fs::read_to_string(Checkout::find()?.path(path)).with_context(|| format!("read {path}"))?;
    Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn expect(page: &str, words: &str) -> Result<()> {
    ensure!(read(page)?.contains(words), "{page} must say: {words}");
    Ok(())
}

#[test]
fn the_apply_levels_are_those_of_the_code() -> Result<()> {
    let newest = newest_apply_level();
    expect("docs/tasks/upgrade.md", &format!("Version {VERSION} has apply level {newest}."))?;
    expect("docs/tasks/clickhouse.md", &format!("the flags need apply level {KEEPER_LEVEL}."))?;
    expect("docs/internals/architecture.md", &format!("This needs apply level {SUBTREE_LEVEL}."))?;
    expect("docs/internals/architecture.md", &format!("need apply level {FOLLOW_LEVEL}."))
}

/// The constants are private to their modules, so they are read from the sources.
#[test]
fn the_versions_of_the_formats_are_those_of_the_code() -> Result<()> {
    let others = "the other files with a version field have version";
    for (file, before, words) in [
        ("archive.rs", "zke-arch\", version: ", "Archives have version"),
        ("snapshot/format.rs", "zke-snap\", version: ", others),
        ("identity.rs", " VERSION: u8 = ", others),
        ("founding.rs", " VERSION: u8 = ", others),
        ("log/segment.rs", " VERSION: u8 = ", others),
    ] {
        let source = read(&format!("server/storage/src/{file}"))?;
        let (_, rest) = source.split_once(before).with_context(|| format!("find the version in {file}"))?;
        let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
        let version: u8 = digits.parse().with_context(|| format!("read the version in {file}"))?;
        expect("docs/internals/disk-format.md", &format!("{words} {version}"))?;
    }
    Ok(())
}

/// Sentences may name earlier releases, so only code blocks are checked. In them, 0.99 stands for a later release.
#[test]
fn commands_and_their_output_have_the_present_version() -> Result<()> {
    let summary = read("docs/SUMMARY.md")?;
    let pages = summary.split(['(', ')']).filter(|part| part.ends_with(".md"));
    let mut found = 0;
    for page in pages.map(|page| format!("docs/{page}")).chain(["README.md".to_owned()]) {
        let text = read(&page)?;
        let code: String = text.split("```").skip(1).step_by(2).collect();
        for number in code.split(|letter: char| !letter.is_ascii_digit() && letter != '.') {
            let number = number.trim_matches('.');
            if number.starts_with("0.") && !number.starts_with("0.99.") && number.split('.').count() == 3 {
                ensure!(number == VERSION, "{page} shows the version {number}: write {VERSION}");
                found += 1;
            }
        }
    }
    ensure!(found > 10, "only {found} versions were found in the manual");
    expect("docs/getting-started/compose.md", &format!("/zkd:{VERSION}"))
}
