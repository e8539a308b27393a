//! What the [table](super::table) says about a stage of `cargo xtask test`.

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;

use super::needs::Need;
pub use super::table::Stage;
use super::work::Run;

/// Time limit for a stage: three times what the longest one takes on two slow cores.
pub const LIMIT: Duration = Duration::from_secs(60 * 60);

/// The paths on which every stage depends.
const COMMON: &str = ".cargo/ Cargo. rust-toolchain testing/kit/";

/// Defines the enum `Stage` from names with their help texts and rows.
macro_rules! stages {
    ($($(#[$help:meta])* $name:ident: $row:expr,)*) => {
        /// A part of the test command.
        #[derive(clap::ValueEnum, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Stage { $($(#[$help])* $name,)* }

        impl Stage {
            pub fn row(self) -> &'static Row {
                static ROWS: &[Row] = &[$($row,)*];
                &ROWS[self as usize]
            }
        }
    };
}
pub(super) use stages;

pub struct Row {
    pub group: Group,
    pub machine: Use,
    /// Whether other stages would make the servers of this one miss their leases, or its results wrong.
    pub needs_quiet: bool,
    /// Whether the stage keeps all cores so busy that the servers of other stages would miss their time limits.
    pub fills_machine: bool,
    /// The first of these that the machine lacks is the reason to skip the stage.
    pub needs: &'static [Need],
    /// The minutes that a long stage adds to a run on two slow cores, including what it builds on a new machine.
    pub minutes: u32,
    /// The paths for which a long stage is the main test: prefixes, separated by white space.
    pub subject: &'static str,
    /// Further paths on which it depends.
    pub uses: &'static str,
    /// The prefixes of its tests that plain `cargo test` runs, the slowest first: see [`super::contents`].
    pub plain: &'static [&'static str],
    /// The same for its tests with `#[ignore]`.
    pub ignored: &'static [&'static str],
    /// Prepares what the stage needs, so that it can run alone, and runs it.
    pub work: fn(&Run<'_>) -> Result<()>,
}

/// The command that runs a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// `cargo xtask lint`
    Lint,
    /// `cargo xtask test`
    Quick,
    /// `cargo xtask test --extended`
    Extended,
    /// `cargo xtask test --changed-since`, if it chooses the stage.
    Long,
}

/// The resources that a stage uses, which determine the stages that may run at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// Compiles on all cores, so it runs alone. Such stages come first.
    AllCores,
    /// Starts, stops or fills the local Kubernetes. Only one such stage can run at a time.
    Kubernetes,
    /// Starts servers on this machine, and mostly waits for them.
    Servers,
    /// Runs in virtual time and has no time limits, so it takes only the CPU time that other stages leave.
    SpareTime,
}

impl Stage {
    pub fn all() -> impl Iterator<Item = Self> {
        Self::value_variants().iter().copied()
    }

    pub fn long() -> Vec<Self> {
        Self::all().filter(|stage| stage.row().group == Group::Long).collect()
    }

    /// Whether the stage is the main test of one of these files.
    pub fn is_about(self, files: &[String]) -> bool {
        covers(self.row().subject, files)
    }

    /// Whether one of these files can change the result of the stage.
    pub fn depends_on(self, files: &[String]) -> bool {
        self.paths().iter().any(|paths| covers(paths, files))
    }

    fn paths(self) -> [&'static str; 3] {
        [self.row().subject, self.row().uses, COMMON]
    }

    /// The name for `--only`.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

fn covers(paths: &str, files: &[String]) -> bool {
    paths.split_whitespace().any(|prefix| files.iter().any(|file| file.starts_with(prefix)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use zke_kit::checkout::Checkout;

    use super::Stage::*;
    use super::*;
    use crate::test::sources;

    fn files() -> Vec<String> {
        sources::list(&Checkout::find().unwrap())
            .unwrap()
            .iter()
            .map(|file| file.display().to_string())
            .collect()
    }

    fn read(file: &str) -> String {
        fs::read_to_string(Checkout::find().unwrap().path(file)).unwrap()
    }

    fn assert_is_about(stage: Stage, is_subject: impl Fn(&str) -> bool) {
        let mut files = files();
        files.retain(|file| file.contains("/src/") && file.ends_with(".rs") && is_subject(file));
        assert!(!files.is_empty(), "{stage:?}");
        files.retain(|file| !stage.is_about(std::slice::from_ref(file)));
        assert!(files.is_empty(), "add {files:?} to the paths of {stage:?}");
    }

    #[test]
    fn the_help_marks_the_long_stages() {
        for stage in Stage::value_variants() {
            let help = stage.to_possible_value().unwrap().get_help().unwrap().to_string();
            let has_minutes = stage.row().minutes > 0;
            assert_eq!(
                [help.starts_with("Long: "), stage.row().group == Group::Long],
                [has_minutes; 2],
                "{stage:?}"
            );
        }
    }

    #[test]
    fn every_prefix_matches_a_file() {
        let (files, prefixes) =
            (files(), Stage::all().flat_map(Stage::paths).flat_map(str::split_whitespace));
        assert_eq!(prefixes.filter(|prefix| !covers(prefix, &files)).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn a_module_that_is_named_after_a_feature_selects_its_stage() {
        let features = [
            (Kerberos, "kerberos"),
            (Pravega, "pravega"),
            (TakeOver, "follow"),
            (ClickHouse, "keeper"),
            (Fuzz, "hostile"),
        ];
        for (stage, module) in features {
            assert_is_about(stage, |file| {
                !file.starts_with("testing/") && file.split(['/', '.']).any(|part| part == module)
            });
        }
    }

    #[test]
    fn a_file_that_defines_an_apply_level_a_format_or_a_crd_selects_the_upgrade() {
        for mark in [
            "APPLY_LEVEL: u32 =",
            "const FORMAT:",
            "const VERSION: u8",
            "fn decode",
            "group = \"zkensemble.dev\"",
        ] {
            let crates = "server/tree/ server/storage/ server/backups/ server/consensus/ operator/api/";
            assert_is_about(Upgrade, |file| covers(crates, &[file.to_owned()]) && read(file).contains(mark));
        }
    }

    #[test]
    fn the_nightly_workflow_has_every_long_stage_and_a_release_needs_it() {
        let nightly = read(".github/workflows/nightly.yaml");
        let matrix = nightly.lines().skip_while(|line| line.trim() != "stage:").skip(1);
        let listed: Vec<_> = matrix.map_while(|line| line.trim().strip_prefix("- ")).collect();
        assert_eq!(listed, Vec::from_iter(Stage::long().into_iter().map(Stage::name)));
        let release = read(".github/workflows/release.yaml");
        for part in [
            "  test:\n    uses: ./.github/workflows/nightly.yaml\n  build:\n    needs: test\n",
            "  check:\n    needs: build\n",
            "  publish:\n    needs: check\n    if: github.event_name == 'push'\n",
        ] {
            assert!(release.contains(part), "{part}");
        }
    }
}
