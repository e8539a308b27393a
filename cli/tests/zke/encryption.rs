//! The encryption in the ZkBackup that `zke backup` creates. A stand-in answers for the API server.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::zke::shell::Shell;

/// Answers one request, and returns its body if it creates an object. Without `schedules`, their list is forbidden.
fn answer(mut stream: &TcpStream, schedules: Option<&[Value]>) -> Result<Option<Value>> {
    let mut reader = BufReader::new(stream);
    let head: Vec<_> =
        (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let created = length.map(|length| serde_json::from_reader(reader.take(length))).transpose()?;
    let list = |items: &[Value]| (200, json!({"metadata": {}, "items": items}));
    let (status, body) = match (&created, schedules) {
        (Some(object), _) => (201, Value::clone(object)),
        _ if head[0].contains("/zkensembles") => list(&[json!({"metadata": {"name": "zk"}, "spec": {}})]),
        (_, Some(schedules)) if head[0].contains("/zkbackupschedules") => list(schedules),
        _ => (403, json!({"status": "Failure", "code": 403, "reason": "Forbidden", "message": "forbidden"})),
    };
    write!(stream, "HTTP/1.1 {status} \r\nconnection: close\r\n\r\n{body}")?;
    Ok(created)
}

/// Checks the output, and returns the destination of the ZkBackup if one was created.
fn back_up(schedules: Option<&[Value]>, options: &str, parts: &[&str]) -> Result<Option<Value>> {
    let (shell, listener) = (Shell::new("", "--kubeconfig config")?, TcpListener::bind("127.0.0.1:0")?);
    let config = json!({
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr()?)}}],
        "contexts": [{"name": "x", "context": {"cluster": "c"}}],
        "current-context": "x",
    });
    shell.write("config", &config.to_string())?;
    listener.set_nonblocking(true)?;
    thread::scope(|scope| {
        let zke = scope.spawn(|| shell.expect(&format!("zke backup --no-wait {options}"), parts));
        let mut created = None;
        while !zke.is_finished() {
            match listener.accept() {
                Ok((stream, _)) => created = answer(&stream, schedules)?.or(created),
                Err(_) => thread::sleep(Duration::from_millis(5)),
            }
        }
        zke.join().expect("the shell does not panic")?;
        Ok(created.map(|mut backup| backup["spec"]["destination"].take()))
    })
}

fn on_claim(claim: &str, secret: Option<&str>) -> Value {
    let mut destination = json!({"persistentVolumeClaim": {"claimName": claim}});
    if let Some(name) = secret {
        destination["encryption"] = json!({"secretRef": {"name": name}});
    }
    destination
}

fn schedule(ensemble: &str, secret: Option<&str>) -> Value {
    let template = json!({"destination": on_claim("usual", secret)});
    json!({"metadata": {"name": "nightly"}, "spec": {"ensembleRef": {"name": ensemble}, "template": template}})
}

#[test]
fn a_backup_to_another_destination_inherits_the_encryption_of_the_schedule() -> Result<()> {
    let (encrypted, plain, foreign) =
        (schedule("zk", Some("key")), schedule("zk", None), schedule("b", Some("b")));
    let (mixed, unencrypted, one) = ([encrypted.clone(), plain.clone()], [plain, foreign], [encrypted]);
    for (schedules, options, said, expected) in [
        (
            Some(&mixed[..]),
            "--to other",
            "Secret key, as the schedule nightly",
            on_claim("other", Some("key")),
        ),
        (Some(&one), "--to other --encryption-secret own", "", on_claim("other", Some("own"))),
        (Some(&one), "--to other --no-encryption", "", on_claim("other", None)),
        (Some(&one), "--no-encryption", "", on_claim("usual", None)),
        (Some(&unencrypted), "--to other", "", on_claim("other", None)),
        (None, "--to other --encryption-secret own", "", on_claim("other", Some("own"))),
        (None, "--to other --no-encryption", "", on_claim("other", None)),
    ] {
        let destination = back_up(schedules, options, &[said])?;
        ensure!(destination == Some(expected), "{options}: {destination:?}");
    }
    ensure!(back_up(None, "--to other", &["--encryption-secret or --no-encryption", "[exit 4]"])?.is_none());
    ensure!(back_up(Some(&one), "--no-encryption --encryption-secret own", &["[exit 2]"])?.is_none());
    Ok(())
}
