//! Tests that requests and memory grow with the job, and with nothing else. Each compares two sizes, ten times apart.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use zke_kit::ensemble::Ensemble;
use zke_test_client::raw::{self, Raw};
use zke_wire::Request;

use crate::zke::jobs::start;
use crate::zke::shell::Shell;

fn create_all(servers: &Ensemble, nodes: impl Iterator<Item = (String, String)>, per_request: usize) {
    let (mut client, _) = Raw::connect(servers[0].address);
    let creates: Vec<_> = nodes.map(|(path, data)| raw::create(&path, &data, 0)).collect();
    for ops in creates.chunks(per_request) {
        client.call(Request::Multi { ops: ops.to_vec() }).expect("the server has room");
    }
    client.call(Request::Close).expect("the session is open");
}

/// Returns the number of requests of a command, as a proxy counts them.
fn requests(servers: &Ensemble, shell: &Shell, arguments: &str) -> Result<usize> {
    let (listener, server) = (TcpListener::bind("127.0.0.1:0")?, TcpStream::connect(servers[0].address)?);
    let proxy = listener.local_addr()?;
    let counter = thread::spawn(move || -> io::Result<usize> {
        let (client, mut length, mut count) = (listener.accept()?.0, [0; 4], 0);
        let (mut answers, mut back) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut answers, &mut back));
        while (&client).read_exact(&mut length).is_ok() {
            let mut frame = length.to_vec();
            (&client).take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
            (&server).write_all(&frame)?;
            count += 1;
        }
        Ok(count)
    });
    shell.expect(&format!("command zke --hosts {proxy} {arguments} >result"), &[])?;
    Ok(counter.join().ok().context("the proxy has panicked")??)
}

#[test]
fn other_quotas_cost_no_requests() -> Result<()> {
    let count = |quotas: usize| -> Result<Vec<usize>> {
        let (servers, shell) = start("")?;
        shell.expect("zke create -p /t/new && zke create /zookeeper/quota/t && zke create /config", &[])?;
        let quota = |number| {
            ["", "/zookeeper_limits", "/zookeeper_stats"]
                .map(|name| (format!("/zookeeper/quota/t/{number}{name}"), "count=9,bytes=9".to_owned()))
        };
        create_all(&servers, (0..quotas).flat_map(quota), 300);
        shell.write("t.yaml", "root: /t\nnodes: [{path: /t/7}, {path: /t/7/a}]")?;
        let commands = [
            "quota set /t/new --count 50",
            "quota list /t/7/below",
            "cp /config /t/copy",
            "import t.yaml",
            "export /",
            "acl set -R / world:anyone:cdrwa",
        ];
        let counts = commands.iter().map(|arguments| requests(&servers, &shell, arguments)).collect();
        shell.expect("zke quota list /t/7/below", &["/t/7 "])?;
        shell.expect("zke quota set /t/7/a --count 1", &["/t/7 has a quota", "[exit 7]"])?;
        counts
    };
    assert_eq!(count(10)?, count(100)?);
    Ok(())
}

/// Runs `zke` with its output in the file `name`, and returns the peak of its memory without mapped files.
fn peak_bytes(shell: &Shell, name: &str, arguments: &str) -> Result<u64> {
    let (mut running, mut peak) = (shell.start(name, arguments)?, 0);
    let status = Path::new("/proc").join(running.0.id().to_string()).join("status");
    loop {
        let text = fs::read_to_string(&status)?;
        let kib = |field| text.split_once(field)?.1.split_whitespace().next()?.parse::<u64>().ok();
        // The kernel keeps the peak, so a late look misses nothing.
        peak =
            kib("VmHWM:").zip(kib("RssFile:")).map_or(peak, |(all, files)| all.saturating_sub(files) << 10);
        if let Some(exit) = running.0.try_wait()? {
            ensure!(exit.success(), "{arguments}: {}", shell.run(&format!("tail -c 500 {name}"))?);
            return Ok(peak);
        }
        thread::sleep(Duration::from_millis(2));
    }
}

/// Compares the memory for `count` nodes with that for a tenth of them.
fn memory_follows_the_document(count: usize, data_bytes: usize, format: &str) -> Result<()> {
    let (servers, shell) = start("")?;
    let measure = |count: usize| -> Result<_> {
        shell.expect(&format!("zke create /{count}"), &[])?;
        let nodes = (0..count).map(|number| (format!("/{count}/item-{number}"), "x".repeat(data_bytes)));
        create_all(&servers, nodes, 200_000 / (data_bytes + 100) + 1);
        let data_dir = servers[0].data().display();
        let backup =
            shell.json(&format!("command zke backup --data-dir {data_dir} --to . --name n{count}"))?;
        let commands = [
            ("document", format!("export /{count} -o {format}")),
            ("saved", format!("export /{count} -o {format} --backup {}", backup["file"])),
            ("out", format!("import document --to /{count}-a")),
            ("out", format!("import document --to /{count}-a --overwrite")),
            ("out", format!("cp -r /{count} /{count}-b")),
        ];
        shell.expect("rm -f document saved", &[])?;
        let peaks = commands.map(|(name, arguments)| Ok((peak_bytes(&shell, name, &arguments)?, arguments)));
        let peaks = peaks.into_iter().collect::<Result<Vec<_>>>()?;
        shell.expect("cmp document saved", &[])?;
        Ok((File::open(shell.folder.path().join("document"))?.metadata()?.len(), peaks))
    };
    let ((small, bases), (large, peaks)) = (measure(count / 10)?, measure(count)?);
    for ((base, _), (peak, arguments)) in bases.into_iter().zip(peaks) {
        let factor = peak.saturating_sub(base) as f64 / (large - small) as f64;
        ensure!(factor <= 2.5, "{arguments} needs {factor:.1} times the size of the document");
    }
    Ok(())
}

#[test]
fn large_nodes_need_little_more_memory_than_their_document() -> Result<()> {
    memory_follows_the_document(100, 200_000, "json")
}

#[test]
fn small_nodes_need_little_more_memory_than_their_document() -> Result<()> {
    memory_follows_the_document(30_000, 0, "json")
}

#[test]
fn endless_input_is_refused() -> Result<()> {
    // The limit ends a command that reads all of its input.
    let shell = Shell::new("ulimit -d 1000000", "--hosts 127.0.0.1:0")?;
    for (command, cause) in [
        ("zke set /a --file /dev/zero", "more than 64 MiB"),
        ("zke create /a --file - </dev/zero", "more than 64 MiB"),
        ("zke ls --ca /dev/zero", "more than 16 MiB"),
        ("zke ls --config /dev/zero", "more than 16 MiB"),
        ("zke ls --backup a.zks --backup-key-file /dev/zero", "more than 16 MiB"),
        ("zke import /dev/zero", "zero bytes"),
    ] {
        shell.expect(command, &[cause, "[exit"])?;
    }
    Ok(())
}
