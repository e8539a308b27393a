//! A backup in Kubernetes without the operator.
//!
//! A temporary pod runs on the node of a member, mounts that member's claim, and reads the data through its admin socket.

use anyhow::Result;
use zke_api::Destination;
use zke_report::Report;

use crate::operate::volumes::{REPORT, at_a_member};
use crate::reach::Target;
use crate::reach::temporary_pod::MOUNT;
use crate::reach::unmanaged::Unmanaged;
use crate::reach::unmanaged::volumes::{SOCKET, Task, Use};

/// The alternative to a backup that needs no second pod.
pub const EXPORT: &str = "Save the znodes with `zke export / > FILE` instead";

/// `options` are those of `zkd backup`, including the name.
pub async fn run(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    destination: &Destination,
    options: &[&str],
) -> Result<Report> {
    let to = destination.url().unwrap_or_else(|| format!("{MOUNT}/{}", destination.folder()));
    let arguments = ["backup", REPORT, "--socket", SOCKET, "--to", &to, "--of", &ensemble.full_name()];
    let arguments = arguments.iter().chain(options).map(|text| (*text).to_owned()).collect();
    let (archives, alternative) = (Some(destination), EXPORT.to_owned());
    let task = Task { name: "zke-backup", arguments, uses: Use::Socket, archives, alternative };
    at_a_member(target, ensemble, &task, "backing up").await
}
