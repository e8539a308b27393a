//! The supervisor's handle to the process of a member.

use std::io;
use std::os::fd::OwnedFd;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::question::Question;

/// The time after which a question is repeated. A member that `zke restart` restarts has lost it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for an answer. A start or an election takes about a second, but much longer on a busy machine.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// A process that is killed when this value is dropped.
pub(super) struct Process {
    number: usize,
    child: Child,
    socket: Lines<BufReader<UnixStream>>,
    sequence: u64,
}

impl Process {
    pub fn start(number: usize, mut command: Command) -> io::Result<Self> {
        let (near, far) = std::os::unix::net::UnixStream::pair()?;
        near.set_nonblocking(true)?;
        let socket = BufReader::new(UnixStream::from_std(near)?).lines();
        Ok(Self { number, child: command.stdin(OwnedFd::from(far)).spawn()?, socket, sequence: 0 })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    pub async fn ask(&mut self, question: Question) -> Result<bool> {
        self.sequence += 1;
        let (number, line) = (self.number, question.line(self.sequence));
        match timeout(ANSWER_LIMIT, self.exchange(&line)).await {
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => bail!("member {number} has ended: see the standard error of zkd dev"),
            Err(_) => {
                bail!("member {number} did not answer in {ANSWER_LIMIT:?}: set RUST_LOG=info to see why")
            }
        }
    }

    /// Returns `None` if the socket has closed.
    async fn exchange(&mut self, line: &str) -> Option<bool> {
        loop {
            self.socket.get_mut().write_all(format!("{line}\n").as_bytes()).await.ok()?;
            while let Ok(read) = timeout(REPEAT_INTERVAL, self.socket.next_line()).await {
                if let Some(answer) = read.ok()??.strip_prefix(line) {
                    return answer.parse().ok();
                }
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
