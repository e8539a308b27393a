//! The members of `zkd dev`, and the faults that can be requested. Each fault has taken effect when its call returns.

use std::env;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use zke_front::faults::Faults as _;
use zke_wire::SessionId;

use super::addresses::{self, Ports};
use super::directory::Directory;
use super::marks::{DURATION_MAX, Mark, Marks};
use super::member::Member;
use super::options::Options;
use super::process::Process;
use super::question::Question;
use zkd::access::kerberos;

/// The filter if `RUST_LOG` is not set. The log shares a terminal with the output of tests.
const LOG_FILTER: &str = "warn,openraft=error";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SessionFault {
    Expire,
    Disconnect(Duration),
    Reconnect,
    LoseReply,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberFault {
    Kill,
    Restart,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum FaultError {
    #[error("there is no session {0}: it has ended, or belongs to another ensemble")]
    NoSession(SessionId),
    #[error("there is no such member: write leader, or a number from 1 to {0}")]
    NoMember(usize),
    #[error("no majority of the members is running: restart the killed ones first")]
    NoMajority,
    #[error("a leader is being elected: try again")]
    NoLeader,
    #[error("{0:#}")]
    Failed(#[from] anyhow::Error),
}

/// Dropping the ensemble kills its members.
pub(super) struct Ensemble<'a> {
    program: &'a Path,
    directory: &'a Directory,
    marks: Marks,
    seats: Vec<Seat>,
}

/// A member, whether it runs or not.
struct Seat {
    member: Member,
    process: Option<Process>,
    ports: Ports,
}

impl<'a> Ensemble<'a> {
    /// Reserves the ports and checks the settings.
    pub fn plan(program: &'a Path, directory: &'a Directory, options: &Options) -> anyhow::Result<Self> {
        let ports = addresses::reserve(options)?;
        let member = |(number, own)| Member {
            number,
            directory: directory.path.clone(),
            addresses: addresses::lines(options.listen, own, &ports),
            properties: options.properties.clone(),
        };
        let members: Vec<Member> = (1..).zip(&ports).map(member).collect();
        members[0].config()?.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        let seats =
            members.into_iter().zip(ports).map(|(member, ports)| Seat { member, ports, process: None });
        Ok(Self { program, directory, marks: Marks::within(&directory.path), seats: seats.collect() })
    }

    /// Starts all members, and waits until they serve.
    pub async fn start(&mut self) -> anyhow::Result<()> {
        // The first member creates the ensemble, and would pause if another one did not answer yet.
        (1..self.seats.len()).try_for_each(|index| self.launch(index))?;
        self.ask_all(Question::Leads).await?;
        self.launch(0)?;
        self.ask_all(Question::Serves).await
    }

    pub async fn describe(&mut self) -> Value {
        let hosts: Vec<_> = self.seats.iter().map(|seat| seat.ports.clients.address.to_string()).collect();
        json!({
            "hosts": hosts.join(","),
            "console": format!("http://{}/console", self.seats[0].ports.console.address),
            "directory": self.directory.path.to_string_lossy(),
            "pid": std::process::id(),
            "members": self.describe_members().await,
        })
    }

    pub async fn describe_members(&mut self) -> Value {
        futures::future::join_all(self.seats.iter_mut().map(Seat::describe)).await.into()
    }

    pub async fn disturb_session(
        &mut self,
        session: SessionId,
        fault: SessionFault,
    ) -> Result<Value, FaultError> {
        // A disconnected session may have expired, which its client learns only after it has reconnected.
        if !(fault == SessionFault::Reconnect && self.marks.is_disconnected(session)) {
            self.expect_session(session).await?;
        }
        let set = |mark, duration| self.marks.set(mark, session, duration).context("cannot record the fault");
        match fault {
            SessionFault::Expire => {
                set(Mark::Expired, DURATION_MAX)?;
                let expired = self.ask_all(Question::Expire(session)).await;
                self.marks.take(Mark::Expired, session);
                expired?;
            }
            SessionFault::Disconnect(duration) => {
                set(Mark::Disconnected, duration)?;
                self.ask_all(Question::Cut(session)).await?;
            }
            SessionFault::Reconnect => set(Mark::Disconnected, Duration::ZERO)?,
            SessionFault::LoseReply => set(Mark::LostReply, DURATION_MAX)?,
        }
        Ok(json!({ "session": session.to_string() }))
    }

    /// Kills or restarts the member with this number, or the `leader`. If a majority runs afterwards, waits until it
    /// serves.
    pub async fn disturb_member(&mut self, name: &str, fault: MemberFault) -> Result<Value, FaultError> {
        let index = match self.seats.iter().position(|seat| seat.member.number.to_string() == name) {
            Some(index) => index,
            None if name == "leader" => self.leader().await?,
            None => return Err(FaultError::NoMember(self.seats.len())),
        };
        self.seats[index].process = None;
        if fault == MemberFault::Restart {
            self.launch(index)?;
        }
        let question = if self.has_majority() { Question::Serves } else { Question::Leads };
        self.ask_all(question).await?;
        Ok(self.seats[index].describe().await)
    }

    async fn expect_session(&mut self, session: SessionId) -> Result<(), FaultError> {
        let has_majority = self.has_majority();
        let process = self.running().next().filter(|_| has_majority).ok_or(FaultError::NoMajority)?;
        process.ask(Question::Has(session)).await?.then_some(()).ok_or(FaultError::NoSession(session))
    }

    async fn leader(&mut self) -> Result<usize, FaultError> {
        if !self.has_majority() {
            return Err(FaultError::NoMajority);
        }
        self.ask_all(Question::Serves).await?;
        for (index, seat) in self.seats.iter_mut().enumerate() {
            if seat.leads().await {
                return Ok(index);
            }
        }
        Err(FaultError::NoLeader)
    }

    fn launch(&mut self, index: usize) -> anyhow::Result<()> {
        let Seat { member, process, .. } = &mut self.seats[index];
        let mut command = member.command(self.program);
        command.env("RUST_LOG", env::var_os("RUST_LOG").unwrap_or_else(|| LOG_FILTER.into()));
        command.envs(kerberos::environment(&member.config()?.config.security)?);
        command.stdout(self.directory.hold()?);
        let started = Process::start(member.number, command);
        *process = Some(started.with_context(|| format!("cannot start {}", self.program.display()))?);
        Ok(())
    }

    /// Waits for the answers of all running members, or until one of them ends.
    async fn ask_all(&mut self, question: Question) -> anyhow::Result<()> {
        futures::future::try_join_all(self.running().map(|process| process.ask(question))).await.map(drop)
    }

    fn has_majority(&mut self) -> bool {
        self.running().count() > self.seats.len() / 2
    }

    fn running(&mut self) -> impl Iterator<Item = &mut Process> {
        self.seats.iter_mut().filter_map(Seat::running)
    }
}

impl Seat {
    fn running(&mut self) -> Option<&mut Process> {
        self.process.take_if(Process::has_ended);
        self.process.as_mut()
    }

    async fn leads(&mut self) -> bool {
        let Some(process) = self.running() else { return false };
        process.ask(Question::Leads).await.unwrap_or(false)
    }

    async fn describe(&mut self) -> Value {
        json!({
            "id": self.member.number,
            "host": self.ports.clients.address.to_string(),
            "http": format!("http://{}", self.ports.http.address),
            "directory": self.member.data_dir().to_string_lossy(),
            "leader": self.leads().await,
            "pid": self.running().map(|process| process.id()),
        })
    }
}
