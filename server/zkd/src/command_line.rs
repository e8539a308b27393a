//! The command line: the settings of a server, `zkd dev`, or a one-shot command.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::commands::Command;
use crate::dev;
use zkd::config::{Arguments, FOLLOW_KEY};

/// A coordination service that speaks Apache ZooKeeper's client protocol.
#[derive(Debug, Clone, Parser)]
#[command(name = "zkd", version, args_conflicts_with_subcommands = true)]
pub struct CommandLine {
    /// The settings of the server, used if no command is given.
    #[command(flatten)]
    serve: Arguments,

    /// Make a new ensemble a live copy of these ZooKeeper servers, until `zke take-over`. Each is
    /// `HOST[:CLIENT_PORT[:QUORUM_PORT]]`. The same as zke.follow in the configuration file
    #[arg(long, value_name = "HOST,...")]
    follow: Option<String>,

    #[command(subcommand)]
    pub command: Option<Action>,
}

#[derive(Debug, Clone, Subcommand)]
pub enum Action {
    /// Run a throwaway ensemble for development and tests, with faults on request
    Dev(dev::Options),
    /// Run a member for `zkd dev`
    #[command(hide = true)]
    DevMember(dev::member::Member),
    /// Create and delete the directory of `zkd dev`
    #[command(hide = true)]
    DevDirectory { parent: PathBuf },
    #[command(flatten)]
    Once(Box<Command>),
}

impl CommandLine {
    /// Returns the settings of the server.
    pub fn serve(&self) -> Arguments {
        let mut arguments = self.serve.clone();
        arguments
            .properties
            .extend(self.follow.clone().map(|hosts| (format!("zookeeper.{FOLLOW_KEY}"), hosts)));
        arguments
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        CommandLine::try_parse_from(line.split(' ')).map(|line| line.serve)
    }

    #[test]
    fn a_subcommand_neither_needs_nor_accepts_server_arguments() {
        let verify = CommandLine::try_parse_from(["zkd", "verify", "a.zks"]).expect("valid");
        assert!(matches!(verify.command, Some(Action::Once(once)) if matches!(*once, Command::Verify(_))));
        let served = CommandLine::try_parse_from(["zkd", "--data-dir", "d"]).expect("valid");
        assert!(served.command.is_none());
        CommandLine::try_parse_from(["zkd", "--data-dir", "d", "verify", "a.zks"]).expect_err("both");
    }

    #[test]
    fn restore_and_import_target_either_a_member_or_a_directory() {
        let id = "0".repeat(32);
        let member = format!(
            "zkd restore a.zks --member m --address a:1 --tls-dir t --ensemble-id {id} --member-id {} \
             --pod p-0 --peer-address p:2 --epoch-above 7",
            &id[..16]
        );
        parse(&member).expect("a member");
        parse("zkd restore a.zks --data-dir d").expect("a directory");
        parse(&format!("{member} --data-dir d")).expect_err("both");
        parse("zkd restore a.zks").expect_err("neither");
        let import = member.replace("restore a.zks", "import --from d,e");
        parse(&import).expect("a member");
        parse("zkd import --from d --data-dir e --myid 1").expect("a directory");
        parse(&format!("{import} --data-dir d")).expect_err("both");
        parse("zkd import --from d").expect_err("neither");
        parse("zkd verify --from d").expect("a directory of ZooKeeper");
        parse("zkd verify --from d a.zks").expect_err("that and an archive");
        parse("zkd backup --member m --name n --to d").expect_err("a member without its address");
        parse("zkd backup --socket s --name n --to d").expect("a socket");
        parse("zkd prune --dir d --report r a/b.zks a/c.zks").expect("two");
        parse("zkd prune --dir d").expect_err("none");
    }

    #[test]
    fn an_import_accepts_a_large_server_number() {
        parse("zkd import --from d --data-dir e --myid 1001").expect("zoo.cfg accepts server.1001");
    }

    #[test]
    fn properties_are_written_as_for_a_jvm() {
        let arguments =
            parse("zkd -Djute.maxbuffer=0x10 -Dzookeeper.x -Da=b=c --config zoo.cfg").expect("valid");
        let expected = [("jute.maxbuffer", "0x10"), ("zookeeper.x", ""), ("a", "b=c")];
        assert_eq!(arguments.properties, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(arguments.config, Some("zoo.cfg".into()));
    }

    #[test]
    fn config_and_data_dir_are_mutually_exclusive() {
        parse("zkd --config a --data-dir b").expect_err("two");
        assert_eq!(parse("zkd --data-dir b").expect("one").data_dir, Some("b".into()));
    }
}
