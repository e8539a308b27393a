//! The arguments of a server.

use std::path::PathBuf;

use clap::Args;

/// The settings of a server on the command line.
#[derive(Debug, Clone, Default, Args)]
pub struct Arguments {
    /// Configuration file in the format of ZooKeeper's zoo.cfg. Without this and --data-dir, the variables of the
    /// official zookeeper image are read: ZOO_MY_ID, ZOO_SERVERS, …
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Run a single server on 127.0.0.1:2181, with its data in this directory and no configuration file. For another
    /// port, add -DclientPort=PORT
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    pub data_dir: Option<PathBuf>,

    /// A Java system property of ZooKeeper, for example -Djute.maxbuffer=4194304. The configuration file has priority
    #[arg(short = 'D', value_name = "NAME=VALUE", value_parser = property)]
    pub properties: Vec<(String, String)>,

    /// The name of this pod, if the operator manages it
    #[arg(long, env = "POD_NAME", value_name = "NAME", hide = true)]
    pub pod_name: Option<String>,
}

/// Parses `name=value`. As for a JVM, a name alone is a property without a value.
pub fn property(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    if name.is_empty() {
        Err("the name of the property is missing: write -Dname=value".to_owned())
    } else {
        Ok((name.to_owned(), value.to_owned()))
    }
}
