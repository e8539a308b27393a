//! Opens the data that each release has stored, and expects the answers that the release itself gave.
//!
//! The folders `standalone` and `ensemble` have the data directories of killed servers, each with a snapshot and later
//! entries in its log. The folder `backup` has an archive of the ensemble.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use zke_kit::checkout::{cache, lock};
use zke_kit::ensemble::{Ensemble, server_line};
use zke_kit::program::Program;
use zke_kit::server::{self, Server};
use zke_releases::RELEASES;
use zke_test_client::raw;

use crate::answers::{self, SESSION_TIMEOUT_MS, Session, call, log_in};
use crate::content::{self, ROOTS};

/// The fixtures with data directories, and their numbers of servers.
const LAYOUTS: [(&str, u16); 2] = [("standalone", 1), ("ensemble", 3)];
const BACKUP: &str = "backup";

const DIRECTORIES: &str = "data.tar.gz";
const ARCHIVE: &str = "archive.zks";
const SESSIONS: &str = "sessions.json";
const ANSWERS: &str = "answers.txt";

/// More log entries than one subtree needs.
const SNAP_COUNT: usize = 150;
/// The ports are fixed, because the stored membership contains them. They are below those of `free_ports`.
const FIRST_PORT: u16 = 9_730;

#[test]
fn the_data_directories_of_each_release_open_with_the_same_content() -> Result<()> {
    let zkd = crate::present_zkd()?;
    for release in RELEASES {
        for (name, count) in LAYOUTS {
            let fixture = release.folder()?.join(name);
            expect_recorded(&fixture, Site::open(&zkd, count, &fixture))?;
        }
    }
    Ok(())
}

#[test]
fn the_backup_of_each_release_is_restored_with_the_same_content() -> Result<()> {
    let zkd = crate::present_zkd()?;
    RELEASES.iter().try_for_each(|release| {
        let fixture = release.folder()?.join(BACKUP);
        expect_recorded(&fixture, Site::restore(&zkd, &fixture))
    })
}

fn expect_recorded(fixture: &Path, site: Result<Site>) -> Result<()> {
    let present =
        site.and_then(|site| site.answers(fixture)).with_context(|| fixture.display().to_string())?;
    let recorded = fs::read_to_string(fixture.join(ANSWERS))?;
    let only = |one: &str, other: &str| {
        one.lines().filter(|line| !other.lines().any(|same| same == *line)).collect::<Vec<_>>().join("\n")
    };
    ensure!(
        present == recorded,
        "for {}, the release answered:\n{}\nbut this server answers:\n{}",
        fixture.display(),
        only(&recorded, &present),
        only(&present, &recorded)
    );
    Ok(())
}

/// Makes all fixtures in `folder` with a released server.
pub fn record(zkd: &Path, folder: &Path) -> Result<()> {
    let backup = folder.join(BACKUP);
    fs::create_dir_all(&backup)?;
    for (name, count) in LAYOUTS {
        let fixture = folder.join(name);
        fs::create_dir_all(&fixture)?;
        Site::configure(zkd, count)?.fill_and_pack(&fixture)?;
        let site = Site::open(zkd, count, &fixture)?;
        if count > 1 {
            site.back_up(zkd, &backup.join(ARCHIVE))?;
            fs::copy(fixture.join(SESSIONS), backup.join(SESSIONS))?;
        }
        fs::write(fixture.join(ANSWERS), site.answers(&fixture)?)?;
    }
    Ok(fs::write(backup.join(ANSWERS), Site::restore(zkd, &backup)?.answers(&backup)?)?)
}

/// Servers on the fixed ports, with their data directories `1`, `2`, … in one folder.
struct Site {
    servers: Ensemble,
    folder: TempDir,
    /// The lock for the ports. It is the last field, so that it is released after the servers have ended.
    _ports: File,
}

impl Site {
    fn configure(zkd: &Path, count: u16) -> Result<Self> {
        let (_ports, folder) = (lock(&cache()?.join("fixture-ports.lock"))?, TempDir::new()?);
        let ports = |number: u16| [0, 1, 2].map(|offset| FIRST_PORT + 3 * (number - 1) + offset);
        let members = (1..=count).filter(|_| count > 1);
        let lines: Vec<_> = members.map(|number| server_line(number.into(), ports(number))).collect();
        let settings = format!(
            "snapCount={SNAP_COUNT}\nznode.container.checkIntervalMs=50\n\
             minSessionTimeout=10000\nmaxSessionTimeout={SESSION_TIMEOUT_MS}\n{}",
            lines.join("\n")
        );
        let servers = (1..=count).map(|number| {
            let address = ([127, 0, 0, 1], ports(number)[2]).into();
            let server = Server::new(server::zkd(zkd), &folder.path().join(number.to_string()), address);
            server.configure(&settings).map(|()| server)
        });
        Ok(Self { servers: Ensemble::of(servers.collect::<Result<_>>()?, lines), folder, _ports })
    }

    fn open(zkd: &Path, count: u16, fixture: &Path) -> Result<Self> {
        let mut site = Self::configure(zkd, count)?;
        let tar = Program::new("tar").directory(site.folder.path());
        tar.args(["--no-same-owner", "-xzf"]).arg(fixture.join(DIRECTORIES)).run()?;
        site.servers.start_all()?;
        Ok(site)
    }

    fn restore(zkd: &Path, fixture: &Path) -> Result<Self> {
        let mut site = Self::configure(zkd, 1)?;
        let restore = Program::new(zkd).arg("restore").arg(fixture.join(ARCHIVE));
        restore.arg("--data-dir").arg(site.servers[0].data()).run()?;
        site.servers.start_all()?;
        Ok(site)
    }

    fn answers(&self, fixture: &Path) -> Result<String> {
        let sessions: Vec<Session> = serde_json::from_slice(&fs::read(fixture.join(SESSIONS))?)?;
        let mut lines = answers::tree(self.servers[0].address)?;
        for other in self.servers.iter().skip(1) {
            ensure!(
                answers::tree(other.address)? == lines,
                "{} differs from the first server",
                other.address
            );
        }
        lines.extend(answers::behaviour(self.servers[0].address, &sessions)?);
        Ok(lines.join("\n") + "\n")
    }

    fn fill_and_pack(mut self, fixture: &Path) -> Result<()> {
        self.servers.iter().zip(1..).try_for_each(|(server, number)| server.number(number))?;
        self.servers.start_all()?;
        let address = self.servers[0].address;
        let early = content::write(address, ROOTS[0])?;
        let snapshots = self.write_until_snapshot()?;
        let late = content::write(address, ROOTS[1])?;
        content::change(address, ROOTS[0])?;
        self.servers.servers.iter_mut().try_for_each(Server::kill)?;
        ensure!(self.snapshots()? == snapshots, "a snapshot covers the end of the log: raise SNAP_COUNT");
        fs::write(fixture.join(SESSIONS), serde_json::to_string(&[early, late].concat())? + "\n")?;
        // A segment has 64 MiB, nearly all of them zeros. As holes, they need no space in the archive.
        let sparse = TempDir::new()?;
        let directories = self.servers.iter().map(Server::data);
        Program::new("cp")
            .args(["--archive", "--sparse=always"])
            .args(directories)
            .arg(sparse.path())
            .run()?;
        let tar = Program::new("tar").directory(sparse.path());
        let tar = tar.args(["--sparse", "--sort=name", "--owner=0", "--group=0", "--exclude=admin.sock"]);
        tar.arg("-czf").arg(fixture.join(DIRECTORIES)).arg(".").run()
    }

    /// Writes until every server has a new snapshot. Returns these snapshots.
    fn write_until_snapshot(&self) -> Result<Vec<Option<PathBuf>>> {
        let (mut client, _) = log_in(self.servers[0].address)?;
        let before = self.snapshots()?;
        for _ in 0..10 * SNAP_COUNT {
            call(&mut client, raw::set(ROOTS[0], ""))?;
            let now = self.snapshots()?;
            if now.iter().zip(&before).all(|(now, before)| now != before) {
                return Ok(now);
            }
        }
        anyhow::bail!("a server takes no snapshot\n{}", self.servers.last_log_lines())
    }

    /// The newest complete snapshot of each server.
    fn snapshots(&self) -> Result<Vec<Option<PathBuf>>> {
        let newest = |server: &Server| {
            let files = fs::read_dir(server.data())?.flatten().map(|file| PathBuf::from(file.file_name()));
            let snapshots = files.filter(|name| name.to_string_lossy().starts_with("snapshot-"));
            Ok(snapshots.filter(|name| name.extension().is_none()).max())
        };
        self.servers.iter().map(newest).collect()
    }

    fn back_up(&self, zkd: &Path, archive: &Path) -> Result<()> {
        let folder = self.folder.path();
        let backup =
            Program::new(zkd).directory(folder).args(["backup", "--name=fixture", "--report=report"]);
        let socket = self.servers[self.servers.leader()?].socket();
        backup.arg("--to").arg(folder).arg("--socket").arg(socket).run()?;
        let report: Value = serde_json::from_slice(&fs::read(folder.join("report"))?)?;
        let path = report["artifact"]["path"].as_str().context("the report names no archive")?;
        Ok(fs::write(archive, fs::read(folder.join(path))?)?)
    }
}
