//! Opens the data that each release has stored, and expects the answers that the release itself gave.

mod archives;
mod chain;
mod directories;
mod follow;
mod subtree;
pub mod swap;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use zke_releases::{RELEASES, Release};

use self::archives::{BACKUP, ENCRYPTED};
use self::chain::{CHAIN, RUNNING_CHAIN, VERSION_WITHOUT_CHAIN};
use self::directories::{ENSEMBLE, STANDALONE};
use self::follow::{FOLLOWING, TAKEN_OVER};
use self::subtree::SUBTREE;
use self::swap::{SWAPPED, VERSIONS_WITHOUT_SWAP};

pub use self::follow::describe_following;

const ANSWERS: &str = "answers.txt";

/// One kind of stored data. Both functions take a zkd and the folder of the fixture.
struct Fixture {
    folder: &'static str,
    /// The lowest apply level of a release that can write it.
    since_level: u32,
    write: fn(&Path, &Path) -> Result<()>,
    /// Opens a copy of the data, continues to work with it, and returns the answers.
    ask: fn(&Path, &Path) -> Result<Vec<String>>,
}

#[test]
fn the_data_directories_of_each_release_open_with_the_same_content() -> Result<()> {
    [STANDALONE, ENSEMBLE].iter().try_for_each(Fixture::expect_recorded)
}

#[test]
fn the_backup_of_each_release_is_restored_with_the_same_content() -> Result<()> {
    BACKUP.expect_recorded()
}

#[test]
fn an_encrypted_backup_of_a_release_is_restored_with_its_key() -> Result<()> {
    ENCRYPTED.expect_recorded()
}

#[test]
fn a_subtree_restore_of_a_release_continues_where_it_stopped() -> Result<()> {
    SUBTREE.expect_recorded()
}

#[test]
fn an_ensemble_of_a_release_that_follows_zookeeper_takes_over() -> Result<()> {
    FOLLOWING.expect_recorded()
}

#[test]
fn a_take_over_of_a_release_stays_final() -> Result<()> {
    TAKEN_OVER.expect_recorded()
}

#[test]
fn a_swap_of_a_release_raises_no_alarm_and_is_handed_back() -> Result<()> {
    SWAPPED.expect_recorded()
}

#[test]
fn the_archived_log_of_each_release_and_of_this_build_is_replayed() -> Result<()> {
    let (zkd, folder) = (crate::present_zkd()?, tempfile::tempdir()?);
    (CHAIN.write)(&zkd, folder.path())?;
    let answers = CHAIN.answers(&zkd, folder.path())?;
    ensure!(answers.contains("third"), "the last change is missing:\n{answers}");
    CHAIN.expect_recorded()
}

#[test]
fn the_archived_log_of_each_release_is_continued_pruned_and_restored() -> Result<()> {
    RUNNING_CHAIN.expect_recorded()
}

/// Makes the missing fixtures of a release with its server. Later ones are made from earlier ones.
pub fn record(zkd: &Path, release: Release) -> Result<()> {
    let all = [
        STANDALONE,
        ENSEMBLE,
        BACKUP,
        ENCRYPTED,
        SUBTREE,
        FOLLOWING,
        TAKEN_OVER,
        CHAIN,
        RUNNING_CHAIN,
        SWAPPED,
    ];
    for fixture in all.iter().filter(|fixture| fixture.exists_in(release)) {
        let folder = release.folder()?.join(fixture.folder);
        if folder.join(ANSWERS).exists() {
            continue;
        }
        fs::create_dir_all(&folder)?;
        (fixture.write)(zkd, &folder).with_context(|| format!("write {}", folder.display()))?;
        fs::write(folder.join(ANSWERS), fixture.answers(zkd, &folder)?)?;
    }
    Ok(())
}

impl Fixture {
    fn exists_in(&self, release: Release) -> bool {
        release.apply_level >= self.since_level
            && !(self.folder.ends_with(CHAIN.folder) && release.version == VERSION_WITHOUT_CHAIN)
            && !(self.folder == SWAPPED.folder && VERSIONS_WITHOUT_SWAP.contains(&release.version))
    }

    fn answers(&self, zkd: &Path, folder: &Path) -> Result<String> {
        Ok((self.ask)(zkd, folder).with_context(|| format!("open {}", folder.display()))?.join("\n") + "\n")
    }

    fn expect_recorded(&self) -> Result<()> {
        let zkd = crate::present_zkd()?;
        for release in RELEASES.into_iter().filter(|release| self.exists_in(*release)) {
            let folder = release.folder()?.join(self.folder);
            expect_same(&folder.join(ANSWERS), &self.answers(&zkd, &folder)?)?;
        }
        Ok(())
    }
}

fn expect_same(record: &Path, present: &str) -> Result<()> {
    let recorded = fs::read_to_string(record)?;
    let only = |one: &str, other: &str| {
        one.lines().filter(|line| !other.lines().any(|same| same == *line)).collect::<Vec<_>>().join("\n")
    };
    ensure!(
        present == recorded,
        "{} has:\n{}\nbut this server answers:\n{}",
        record.display(),
        only(&recorded, present),
        only(present, &recorded)
    );
    Ok(())
}
