//! One emulated arm64 member beside two native ones. Emulation shows neither the speed nor the memory ordering of arm64.

use anyhow::{Result, ensure};
use tempfile::TempDir;
use zke_kit::checkout::Checkout;
use zke_kit::cross;
use zke_kit::progress::Progress;
use zke_kit::server::{self, SERVE_LIMIT};
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::members::encryption::certificate;

const ARM: usize = 2;
/// Enough entries between two snapshots that the log is purged.
const SNAPSHOT_ENTRIES: usize = 1_350;
/// `hash` lists a digest for each so many writes.
const DIGEST_INTERVAL: usize = 128;

#[test]
#[ignore = "needs a cross compiler and qemu: cargo xtask test --only arm64"]
fn an_arm64_member_gets_a_snapshot_over_tls_and_has_the_same_digest() -> Result<()> {
    let (emulator, zkd) = cross::zkd_for_arm64(&Checkout::find()?, &Progress::default())?;
    let folder = TempDir::new()?;
    certificate(folder.path(), "member", "127.0.0.1");
    let at = folder.path().display();
    let mut members = Members::start_configured(&format!(
        "snapCount={SNAPSHOT_ENTRIES}\nsslQuorum=true\nssl.quorum.keyStore.location={at}/member-key.pem\n\
         ssl.quorum.trustStore.location={at}/member.pem\n"
    ));
    members[ARM].shut_down()?;
    let native = members[ARM].command.clone();
    let leader = members.leader()?;
    write(&members, leader, 2 * SNAPSHOT_ENTRIES);

    // The emulator's default processor authenticates pointers, which is very slow.
    members[ARM].command = [emulator, "-cpu", "neoverse-n1"].map(str::to_owned).to_vec();
    members[ARM].command.extend(server::zkd(zkd));
    members[ARM].start()?;
    ensure!(members[ARM].say("envi").contains("os.arch=aarch64"));
    members[ARM].wait_logged("receiving a snapshot", 1)?;
    write_and_compare(&members)?;

    // The native program reads the files that the emulated one has written.
    members[ARM].kill()?;
    members[ARM].command = native;
    members.start_all()?;
    write_and_compare(&members)
}

fn write(members: &Members, member: usize, count: usize) {
    let (mut client, _) = Raw::connect(members.client(member));
    for number in 0..count {
        client.call(raw::create("/größe-", &number.to_string(), 2)).unwrap();
    }
}

fn write_and_compare(members: &Members) -> Result<()> {
    write(members, ARM, 2 * DIGEST_INTERVAL);
    wait_for("equal digests", SERVE_LIMIT, || {
        let last =
            [0, 1, ARM].map(|member| members[member].say("hash").lines().last().unwrap_or("").to_owned());
        ensure!(last[0].contains(": ") && last.iter().all(|digest| *digest == last[0]), "{last:?}");
        Ok(Some(()))
    })
}
