//! Keeps generated tables of the manual current, such as that of the operator's metrics.

use std::fs;

use crate::tests::released::all_metrics;
use crate::{ensemble, schedule};

/// Checks the rows of the table with this header in a page of `docs/reference`. With `UPDATE_DOCS`, writes them.
pub fn expect_table(page: &str, header: &str, rows: &[String]) {
    let file = format!("{}/../../docs/reference/{page}", env!("CARGO_MANIFEST_DIR"));
    let old = fs::read_to_string(&file).unwrap();
    let (before, rest) = old.split_once(&format!("{header}\n")).expect("the page has this table");
    let after: String = rest.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    let rule = "| --- ".repeat(header.matches('|').count() - 1);
    let new = format!("{before}{header}\n{rule}|\n{}\n{after}", rows.join("\n"));
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&file, new).unwrap();
    } else {
        assert!(old == new, "{page} is outdated: run `UPDATE_DOCS=1 cargo test --workspace docs_have`");
    }
}

#[test]
fn docs_have_the_metrics() {
    let text = all_metrics().unwrap();
    let of_ensembles = ensemble::status::metrics::GAUGES.iter().map(|gauge| gauge.name);
    for name in of_ensembles.chain(schedule::metrics::GAUGES.iter().map(|gauge| gauge.name)) {
        assert!(text.contains(&format!("# HELP {name} ")), "all_metrics needs a sample of {name}");
    }
    let rows = text.split("# HELP ").skip(1).map(|family| {
        let [help, kind, sample] = family.lines().take(3).collect::<Vec<_>>()[..] else { panic!("{family}") };
        let ((name, help), (_, kind)) = (help.split_once(' ').unwrap(), kind.rsplit_once(' ').unwrap());
        let labels = sample.split(['{', ',']).filter_map(|label| Some(label.split_once('=')?.0));
        let labels: Vec<_> =
            labels.filter(|label| *label != "le").map(|label| format!(" `{label}`")).collect();
        format!("| `{name}` | {kind} |{} | {help} |", labels.concat())
    });
    expect_table(
        "monitoring.md",
        "| metric of the operator | type | labels | meaning |",
        &Vec::from_iter(rows),
    );
}
