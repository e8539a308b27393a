//! Reads the log of one process of one member. After a restart, the member may have another history.

use std::time::Duration;

use tokio::runtime::Handle;
use tonic::transport::Channel;
use zke_admin::v1::ReadLogRequest;
use zke_admin::v1::admin_client::AdminClient;
use zke_backups::history::Gap;
use zke_backups::log::{Page, Position};
use zke_storage::LogId;
use zke_storage::chunk::{CONTENT_BYTES_MAX, Seal};
use zke_tree::EnsembleId;
use zke_wire::Zxid;

use crate::commands::member::{MemberTarget, status, within};
use crate::commands::report::{Failure, Outcome, Reason};

/// Time limit for an answer. The member waits for a quorum for half of it.
pub(crate) const ANSWER_DEADLINE: Duration = Duration::from_secs(10);

pub(crate) struct Source {
    pub target: MemberTarget,
    pub ensemble: EnsembleId,
    /// The name of the member, for messages.
    pub name: String,
    /// The last entry that the archiver has. A stopping member that has more sends it without a quorum.
    pub archived_index: Option<u64>,
    client: AdminClient<Channel>,
    runtime: Handle,
    /// The member id and the incarnation in the first answer.
    process: Option<(u64, u64)>,
}

impl Source {
    /// Connects to a member, and checks that it can send its log now.
    pub fn open(target: &MemberTarget, archived_index: Option<u64>, runtime: &Handle) -> Outcome<Source> {
        let mut client = runtime.block_on(connect(target))?;
        let found = runtime.block_on(status(&mut client))?;
        let ensemble = found.ensemble_id.parse().map_err(|_| {
            Failure::new(Reason::MemberRefused, format!("{} does not belong to an ensemble yet", found.pod))
        })?;
        let (target, runtime) = (target.clone(), runtime.clone());
        let mut source =
            Source { target, ensemble, name: found.pod, archived_index, client, runtime, process: None };
        source.read(Some(u64::MAX))?;
        Ok(source)
    }

    /// Returns the entries at the index `from`, or else those with which a new chain begins.
    pub fn page(&mut self, from: Option<u64>) -> Outcome<Page> {
        self.read(from)?.ok_or_else(|| self.refusal("it has purged the next entry"))
    }

    /// Compares the last archived entries with those of the member. `None` if it continues them.
    pub fn gap_after(&mut self, archived: Position) -> Outcome<Option<Gap>> {
        archived.gap_in(|index| self.read(Some(index)))
    }

    /// Returns `None` if the entry is purged.
    fn read(&mut self, from_index: Option<u64>) -> Outcome<Option<Page>> {
        let call = self.client.read_log(ReadLogRequest {
            ensemble_id: self.ensemble.to_string(),
            from_index,
            archived_index: self.archived_index,
        });
        let answer = self.runtime.block_on(within(ANSWER_DEADLINE, "its log", call));
        let answer = answer
            .map_err(|failure| Failure { reason: failure.reason, ..*self.refusal(&failure.message) })?
            .into_inner();
        let process = (answer.member_id, answer.incarnation);
        if *self.process.get_or_insert(process) != process {
            return Err(self.refusal("it has restarted"));
        }
        if answer.purged {
            return Ok(None);
        }
        let seal = Seal {
            last: LogId { term: answer.seal_term, index: answer.seal_index },
            zxid: Zxid(answer.seal_zxid as i64),
            digest: answer.seal_digest,
            time_ms: answer.seal_time_ms,
        };
        let page = Page::decode(from_index.unwrap_or(answer.first_index), answer.entries.into(), seal);
        page.map(Some).ok_or_else(|| self.refusal("it runs an incompatible version of zkd"))
    }

    fn refusal(&self, why: &str) -> Box<Failure> {
        Failure::new(Reason::MemberRefused, format!("cannot read the log of {}: {why}", self.name))
    }
}

/// Makes one attempt to connect, because another member may be available.
pub(crate) async fn connect(target: &MemberTarget) -> Outcome<AdminClient<Channel>> {
    let opened =
        within(ANSWER_DEADLINE, "its handshake", async { Ok(target.open_within(Duration::ZERO).await) });
    Ok(opened.await??.max_decoding_message_size(CONTENT_BYTES_MAX))
}
