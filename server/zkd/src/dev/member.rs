//! A member of `zkd dev`: the ordinary server, which also answers its supervisor on the socket that is its standard
//! input. It exits at once when that socket closes. It opens no port for faults.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::Arc;
use std::time::Duration;
use std::{mem, thread};

use anyhow::{Context as _, Result};
use clap::Args;
use tokio::sync::watch;
use tokio::time::sleep;
use zke_consensus::Role;
use zke_front::clients::Clients;
use zke_tree::newest_apply_level;
use zke_wire::SessionId;

use super::marks::Marks;
use super::question::Question;
use zkd::config::{self, ConfigError, Loaded, property};
use zkd::process::shutdown::StopReason;
use zkd::start;

/// The pause between two checks while an answer is pending. It is short, because each test waits for a start.
const POLL: Duration = Duration::from_millis(2);

/// The arguments that the supervisor gives to a member.
#[derive(Debug, Clone, Args)]
pub struct Member {
    pub(super) number: usize,
    pub(super) directory: PathBuf,
    /// Lines of a zoo.cfg
    pub(super) addresses: String,
    #[arg(value_parser = property)]
    pub(super) properties: Vec<(String, String)>,
}

impl Member {
    /// Runs the server in this process.
    ///
    /// # Errors
    /// Those of any server.
    pub fn run(&self) -> Result<StopReason> {
        let answers = io::stdin().as_fd().try_clone_to_owned().context("cannot reach zkd dev")?;
        let (asked, questions) = watch::channel(String::new());
        thread::spawn(move || {
            for line in io::stdin().lines().map_while(Result::ok) {
                asked.send_if_modified(|last| mem::replace(last, line) != *last);
            }
            process::exit(0);
        });
        // The supervisor has printed the warnings.
        start::run_with(Loaded { warnings: Vec::new(), ..self.config()? }, |clients| {
            clients.hub.faults.get_or_init(|| Box::new(Marks::within(&self.directory)));
            tokio::spawn(answer_all(Arc::clone(clients), questions, answers.into()));
        })
    }

    pub(super) fn config(&self) -> Result<Loaded, ConfigError> {
        config::dev::load(self.number, &self.data_dir(), &self.addresses, &self.properties)
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.directory.join(self.number.to_string())
    }

    /// Returns the command that runs this member in another process.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command
            .args(["dev-member", "--", &self.number.to_string()])
            .arg(&self.directory)
            .arg(&self.addresses);
        command.args(self.properties.iter().map(|(name, value)| format!("{name}={value}")));
        command
    }
}

async fn answer_all(clients: Arc<Clients>, mut questions: watch::Receiver<String>, mut answers: File) {
    while questions.changed().await.is_ok() {
        let line = questions.borrow_and_update().clone();
        let Some(question) = Question::parse(&line) else { continue };
        tokio::select! {
            answer = answer(&clients, question) => {
                // If the supervisor has ended, the reading thread ends this process.
                let _ = answers.write_all(format!("{line}{answer}\n").as_bytes());
            }
            _ = questions.changed() => questions.mark_changed(),
        }
    }
}

async fn answer(clients: &Clients, question: Question) -> bool {
    let Clients { member, hub, .. } = clients;
    match question {
        Question::Leads => return member.status().role == Role::Leader,
        Question::Has(session) => return attach_epoch(clients, session).await.is_some(),
        Question::Serves => catch_up(clients).await,
        Question::Cut(session) => hub.disconnect(session, &member.state().read()),
        Question::Expire(session) => {
            // The command has no effect if the session has moved meanwhile.
            let mut proposed = None;
            while let Some(attach_epoch) = attach_epoch(clients, session).await {
                let close = zke_tree::Command::CloseSession { session, attach_epoch };
                if proposed != Some(attach_epoch) && member.propose(close).is_ok() {
                    proposed = Some(attach_epoch);
                }
                sleep(POLL).await;
            }
        }
    }
    true
}

async fn attach_epoch(clients: &Clients, session: SessionId) -> Option<u32> {
    catch_up(clients).await;
    clients.member.state().read().session(session).map(|session| session.attach_epoch)
}

/// Waits until this member serves with all features, and has applied each write that was acknowledged before.
async fn catch_up(Clients { member, hub, .. }: &Clients) {
    loop {
        let is_ready = hub.is_serving() && member.state().read().apply_level() == newest_apply_level();
        if is_ready && let Ok(index) = member.read_barrier().await {
            return member.wait_applied(index).await;
        }
        sleep(POLL).await;
    }
}
