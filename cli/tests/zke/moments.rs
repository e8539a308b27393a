//! Tests of the commands that replay the archived log, with a server and its archiver.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use zke_kit::ensemble::Ensemble;

use crate::zke::backups::filled;
use crate::zke::shell::Shell;

/// Archives an accident at `$TO`. The file `moment` has the moment just before it, as `history` has advised.
fn accident(setup: &str) -> Result<(Ensemble, Shell)> {
    let (servers, shell) = filled(&format!("{setup}; export ZKE_BACKUP_KEY_FILE=key TMPDIR=$PWD"))?;
    let socket = servers[0].data().join("admin.sock");
    let archive = format!("zkd archive-log --to $TO --socket {} --interval-seconds 1", socket.display());
    let _archiver = shell.start_program("archiver", &archive)?;
    shell.eventually("zke backups $TO", &["RESTORABLE FROM"])?;
    shell.expect(
        "zke set /app/a/late precious && zke export /app > before && zke rm -r /app/a --user ann:secret",
        &[],
    )?;
    shell.expect("zke backup --to $TO --name second && zke set /app/text newer", &[])?;
    // The archiver has not stored this write yet.
    let zxid = shell.json("zke stat /app/text")?["mzxid"].take();
    shell.expect(&format!("zke get /app/text --backup $TO --at {zxid}"), &["newer"])?;
    shell.expect("zke create /gone && zke backup --to copy --name one && zke rm /gone", &[])?;
    shell.expect("zke restore copy/*/one.zks.age --path /gone", &[])?;
    shell.eventually("zke history /gone --backup $TO", &["create (restore)"])?;
    let history = shell.expect(
        "zke history /app/a --since 1h --backup $TO",
        &["1 change", "digest:ann ", "deleted 3 znodes"],
    )?;
    shell.write("moment", history.split('\'').nth(1).context("find the advice")?)?;
    Ok((servers, shell))
}

fn undo(shell: &Shell) -> Result<()> {
    let history = "zke history /app -r --backup $TO";
    ensure!(!shell.expect(&format!("{history} && {history} -o json"), &["5 changes"])?.contains("precious"));
    shell.expect(&format!("{history} --data"), &["data: precious"])?;
    let created: Value = shell.run(&format!("{history} -o json 2>notes | head -1"))?.parse()?;
    for (at, expected) in [("time", "precious"), ("zxid", "precious"), ("before", "(NoNode)\n[exit 3]")] {
        shell.expect(&format!("zke get /app/a/late --backup $TO --at {}", created[at]), &[expected])?;
    }
    shell.expect(&format!("{history} --since {0} --until {0}", created["zxid"]), &["1 change"])?;
    shell.expect(&format!("{history} --since 1s --until '1h ago'"), &["swap them", "[exit 2]"])?;
    shell.expect("zke ls --backup $TO --at '1h ago'", &["These periods", "[exit 3]"])?;
    shell.expect("zke ls --backup $TO --at 2027-01-31T14:05:00", &["no zone", "[exit 2]"])?;
    shell
        .expect(r#"zke diff --backup $TO --at "$(cat moment)""#, &["3 znodes missing, 1 added, 1 changed"])?;
    let restore = r#"restore $TO --until "$(cat moment)""#;
    shell.expect(
        &format!("zke {restore} --path /app --overwrite && zke export /app | cmp before"),
        &["3 znodes created"],
    )?;
    ensure!(
        !shell
            .expect(&format!("command zke {restore} --data-dir new && ls"), &["restored"])?
            .contains("zke-replay")
    );
    Ok(())
}

fn store_a_result(shell: &Shell) -> Result<()> {
    let replay = "zkd replay $TO --name result --until";
    let report = || {
        Ok::<Value, anyhow::Error>(
            shell.run(&format!("{replay} latest --reuse --report /dev/stdout 2>notes"))?.parse()?,
        )
    };
    shell.expect(&format!("{replay} latest --memory-limit 1"), &["MemoryTooSmall", "[exit 1]"])?;
    let first = report()?;
    let url = &first["replay"]["url"];
    shell.expect(
        &format!(
            "zke get /app/text --backup {url} && zkd verify {url} --load --sha256 {}",
            first["artifact"]["sha256"]
        ),
        &["newer"],
    )?;
    shell.expect("zke restore $TO --latest --path /app --dry-run", &["second.zks.age"])?;
    let listed = shell.json("zke backups $TO")?;
    assert_eq!(json!([listed[2]["url"], listed[2]["purpose"]]), json!([url, "Replay"]));
    shell.expect(&format!("zkd verify {} --replay", listed[1]["url"]), &["; replayed"])?;

    shell.expect(
        "zke backup --to $TO --name third && zke get /app/text --backup $TO --at latest",
        &["no archived log continues", "héllo"],
    )?;
    let again = report()?;
    assert_eq!([&again["artifact"], &again["replay"]], [&first["artifact"], &first["replay"]]);
    for other in ["result --until latest", "result --until 0x1 --reuse", "second --until latest --reuse"] {
        shell.expect(&format!("zkd replay $TO --name {other}"), &["exists already", "[exit 1]"])?;
    }
    shell.expect("zke prune $TO --keep-last 1 --dry-run", &["of the archived log"])?;
    shell.expect("zke prune $TO --keep-last 1", &["result of a recent replay", "2 backups deleted"]).map(drop)
}

#[test]
fn a_deletion_is_found_in_the_history_and_undone() -> Result<()> {
    let (_servers, shell) = accident("TO=b")?;
    shell.expect(
        "cp -r b c && for file in c/*/second.zks.age; do printf rot 1<>$file; done; zke get /app/text --backup c --at latest",
        &["beginning with the earlier backup", "newer"],
    )?;
    shell.expect("cp -r b d && for file in d/zke-log/*/*.age; do echo >> $file; done", &[])?;
    for command in [
        "zkd verify d/*/second.zks.age --replay",
        "zkd replay d --name bad --until latest",
        "zke history / -r --backup d",
    ] {
        ensure!(!shell.expect(command, &["damaged", "[exit 1]"])?.contains("/app"));
    }
    ensure!(!shell.run("ls d/*")?.contains("bad.zks"));
    undo(&shell)?;
    store_a_result(&shell)
}

mod bucket {
    use zke_kit::stores::Store;

    use super::*;

    #[test]
    #[ignore = "needs SeaweedFS: cargo xtask test --all"]
    fn a_deletion_is_undone_with_a_log_in_s3() -> Result<()> {
        let store = Store::s3()?;
        let setup: String =
            store.variables().iter().map(|(name, value)| format!("export {name}='{value}';")).collect();
        let (_servers, shell) = accident(&format!("{setup} TO={}", store.url("shop")))?;
        undo(&shell)?;
        store_a_result(&shell)
    }
}
