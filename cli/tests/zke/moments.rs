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

/// A loop empties a directory. A second server, which has the same zxids, has archived its log to the same destination.
#[test]
fn the_command_after_a_history_works_as_printed() -> Result<()> {
    let setup = "TO=$PWD/b; export ZKE_BACKUP_KEY_FILE=$PWD/key TMPDIR=$PWD";
    let ((servers, shell), (others, other_shell)) = (filled(setup)?, filled(setup)?);
    let socket = |servers: &Ensemble| servers[0].data().join("admin.sock").display().to_string();
    let archive =
        |servers| format!("zkd archive-log --to $TO --socket {} --interval-seconds 1", socket(servers));
    let _archivers =
        [shell.start_program("own", &archive(&servers))?, shell.start_program("other", &archive(&others))?];
    shell.eventually("zke backups $TO --periods -o json | grep -c untilZxid", &["2"])?;
    let fill = "for n in 1 2 3; do zke create /orders/$n paid --parents; done";
    other_shell.expect(
        &format!("{fill}; zke set /orders/1 other; zke set /orders/2 other; zke set /orders/3 other"),
        &[],
    )?;
    shell.expect(&format!("{fill}; for n in 1 2 3; do zke rm /orders/$n; done"), &[])?;
    let own = shell
        .run(&format!("zkd backup --socket {} --name id --to ids >notes 2>&1; ls ids", socket(&servers)))?;
    let history = format!(
        "command zke --data-dir {} history /orders -r --backup $TO --of {}",
        servers[0].data().display(),
        own.trim()
    );
    shell.eventually(&history, &["and others deleted 3 znodes"])?;
    let printed = shell.run(&history)?;
    let command = printed.trim().lines().last().context("find the command")?;
    let moment = command.split('\'').nth(1).context("find the moment")?;
    shell.expect(&format!("zke get /orders/3 --backup $TO --at '{moment}'"), &["paid"])?;
    shell.expect(&format!("command {command}"), &["3 znodes created"]).map(drop)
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
    shell.expect("zke restore $TO --latest --path /app", &["--until backup", "[exit 2]"])?;
    shell.expect("zke restore $TO --latest --until backup --path /app --dry-run", &["second.zks.age"])?;
    shell.expect("command zke restore $TO --latest --data-dir newest", &["replayed until", "restored"])?;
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
    let keyless = "unset ZKE_BACKUP_KEY_FILE; command zke restore b --latest --data-dir alone";
    ensure!(!shell.expect(keyless, &["--backup-key-file", "[exit 4]"])?.contains("--until"));
    shell.expect("cp -r b d && for file in d/zke-log/*/*.age; do echo >> $file; done", &[])?;
    for command in [
        "zkd verify d/*/second.zks.age --replay",
        "zkd replay d --name bad --until latest",
        "zke history / -r --backup d",
    ] {
        ensure!(!shell.expect(command, &["damaged", "[exit 1]"])?.contains("/app"));
    }
    shell.expect(
        "command zke restore d --latest --data-dir alone",
        &["damaged", "--until backup", "[exit 1]"],
    )?;
    shell.expect("command zke restore d --until backup --data-dir alone", &["second.zks.age", "restored"])?;
    ensure!(!shell.run("ls d/*")?.contains("bad.zks"));
    undo(&shell)?;
    store_a_result(&shell)
}

#[test]
fn a_history_names_each_gap_and_continues_at_the_next_backup() -> Result<()> {
    let (servers, shell) = filled("export ZKE_BACKUP_KEY_FILE=key")?;
    let socket = servers[0].data().join("admin.sock");
    let archive = format!("zkd archive-log --to b --socket {} --interval-seconds 1", socket.display());
    let _archiver = shell.start_program("archiver", &archive)?;
    shell.eventually("zke backups b", &["RESTORABLE FROM"])?;
    // Returns the first chunk that has the new znode. Its name ends with the zxid of its seal.
    let create = |name: &str| {
        let zxid = shell.expect(&format!("zke create /{name} >notes && zke stat /{name} -o json"), &[])?;
        let zxid = zxid.parse::<Value>()?["czxid"].take();
        shell.expect(&format!("zke ls --backup b --at {zxid}"), &[name])?;
        let chunks = shell.run("ls b/zke-log/*/*.age")?;
        let sealed = |chunk: &&str| {
            let hex = |text: &str| u64::from_str_radix(text.trim_start_matches("0x"), 16).ok();
            chunk.rsplit('-').next().and_then(|end| hex(end.split('.').next()?))
                >= zxid.as_str().and_then(hex)
        };
        Ok::<_, anyhow::Error>(chunks.lines().find(sealed).context("find the chunk")?.to_owned())
    };
    let damaged = create("first")?;
    create("between")?;
    shell.expect("zke backup --to b --name second", &[])?;
    create("second")?;
    let lost = create("third")?;
    create("fourth")?;
    let history = shell.expect(
        &format!("echo >> {damaged} && rm {lost} && zke history / -r --backup b || echo exit $?"),
        &[
            "are unknown: the chunk",
            "/second",
            "Later ones are unknown: the archived log has a gap",
            "exit 1",
        ],
    )?;
    ensure!(["/first", "/third", "/fourth"].iter().all(|path| !history.contains(path)));
    Ok(())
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
