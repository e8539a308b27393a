//! The command line of `zkd dev`.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, value_parser};

use zkd::config::property;

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// The number of members, up to 7
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u16).range(1..=7))]
    pub(super) members: u16,

    /// Print the addresses as one line of JSON
    #[arg(long)]
    pub(super) json: bool,

    /// Stop when standard input closes, so that a test that crashes leaves nothing behind
    #[arg(long)]
    pub(super) exit_with_stdin: bool,

    /// The address for clients and for requests for faults. In a container, use 0.0.0.0
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    pub(super) listen: IpAddr,

    /// The first member's port for clients. The other members take the next ports. 0 chooses free ports
    #[arg(long, default_value_t = 0)]
    pub(super) port: u16,

    /// The HTTP port for requests for faults. 0 chooses a free port
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    pub(super) control_port: u16,

    /// Create the temporary directory in this existing one, in place of TMPDIR or /tmp
    #[arg(long, value_name = "DIR")]
    pub(super) temp_dir: Option<PathBuf>,

    /// A setting for all members, for example -DtickTime=500 or -Dzookeeper.skipACL=yes
    #[arg(short = 'D', value_name = "NAME=VALUE", value_parser = property)]
    pub(super) properties: Vec<(String, String)>,
}
