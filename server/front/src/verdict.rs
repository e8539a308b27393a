//! Decides why a connection ended, from what its member has measured. This module is pure.
//!
//! Client libraries send a ping after at most a third of the session timeout, and give up a connection on which they
//! have received nothing for two thirds. All thresholds follow from that.

use std::ops::Range;
use std::time::Duration;

/// The time after a stall in which the stall can still explain the end of a connection. Stalls are measured once a
/// second, and a busy machine may need another second to show their effects.
const AFTERMATH: Duration = Duration::from_secs(2);
/// The length of a frame from which Java's client can close its connection: the default of `jute.maxbuffer`.
pub const LONG_REPLY_BYTES: u64 = 0xf_ffff;
/// The time after its request in which a long reply can explain a disconnect. A client sees the length at once.
const LONG_REPLY_AFTERMATH: Duration = Duration::from_secs(5);

/// Why a session or a connection ended. Dashboards depend on these names: never rename one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    Closed,
    ClientSilent,
    ClientDisconnected,
    ClientNotReading,
    ClosedByMember,
    MemberStalled,
    DiskStalled,
    NoQuorum,
    MemberLost,
    Unknown,
}

impl Reason {
    pub const ALL: [Self; 10] = [
        Self::Closed,
        Self::ClientSilent,
        Self::ClientDisconnected,
        Self::ClientNotReading,
        Self::ClosedByMember,
        Self::MemberStalled,
        Self::DiskStalled,
        Self::NoQuorum,
        Self::MemberLost,
        Self::Unknown,
    ];

    pub fn name(self) -> String {
        format!("{self:?}")
    }
}

/// The event that ended a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The client closed the connection, or opened another one.
    Client,
    /// The connection was still open when its session expired.
    Expiry,
    /// The connection's unread answers took too much memory.
    Unread,
    /// The member's serving lease ended, or the member lagged so much that it needed a snapshot.
    NotServing,
    Member(CloseReason),
}

/// Why a member closes one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    #[error("a request was longer than jute.maxbuffer allows")]
    TooLong,
    #[error("a request was not valid")]
    Invalid,
    #[error("the rest of a long request did not arrive")]
    PartialRequest,
    #[error("there was no memory for the client's watches")]
    Watches,
    #[error("the reply to a multiRead would have been longer than 16 MiB")]
    LongReply,
    #[error("the member could not send the events in time")]
    EventBacklog,
    #[error("the member had nearly no memory left, and this connection held much of it")]
    ServerMemory,
    #[error("the credentials were missing or wrong")]
    Credentials,
    #[error("its user was revoked")]
    Revoked,
    #[error("zke balance asked for it")]
    Balance,
    #[error("the member was shutting down")]
    Shutdown,
    #[error("a request to zkd dev disconnected the session")]
    DevDisconnect,
    #[error("a request to zkd dev dropped the reply to a write")]
    DevLostReply,
}

/// The state of a connection at its end.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    /// The time of the end, on the clock of [`Incident::during`].
    pub at: Duration,
    pub cause: Option<Cause>,
    pub timeout: Duration,
    /// The time since the last byte from the client.
    pub silent: Duration,
    /// The time for which the socket has accepted none of the pending bytes.
    pub unread: Duration,
    /// The time since the last byte to the client, if a request is waiting.
    pub unanswered: Duration,
    /// The latency of the last answer.
    pub latency: Duration,
    pub long_reply: Option<Box<LongReply>>,
    /// Whether a required login is missing. Such a connection does not renew its session.
    pub awaits_login: bool,
}

/// The last reply of at least [`LONG_REPLY_BYTES`].
#[derive(Debug, Clone)]
pub struct LongReply {
    /// When the client had last sent something, on the clock of [`Facts::at`].
    pub at: Duration,
    pub bytes: u64,
    pub path: Option<String>,
}

impl Facts {
    /// Returns the long reply after which the client has closed the connection.
    pub fn rejected_reply(&self) -> Option<&LongReply> {
        let is_recent = |reply: &&LongReply| self.at <= reply.at + self.latency + LONG_REPLY_AFTERMATH;
        self.long_reply.as_deref().filter(is_recent).filter(|_| self.cause == Some(Cause::Client))
    }
}

/// A time in which this member did not work normally.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    pub kind: IncidentKind,
    pub during: Range<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IncidentKind {
    Processor,
    Disk,
    Election,
}

/// Returns the reason with a human-readable explanation. `others` is the mean latency of the other clients meanwhile.
pub fn judge(facts: &Facts, incidents: &[Incident], others: Option<Duration>) -> (Reason, String) {
    let Facts { at, cause, timeout, silent, unread, unanswered, latency, .. } = *facts;
    // The threshold is a little below two thirds of the timeout, because the client's timer started earlier than ours.
    let threshold = timeout * 3 / 5;
    // Sums the durations of the incidents that overlap the last `period` of the connection.
    let lasted = |kind, period| -> Duration {
        let near = |one: &&Incident| one.during.start <= at && at <= one.during.end + period;
        let near = incidents.iter().filter(|one| one.kind == kind).filter(near);
        near.map(|one| one.during.end.saturating_sub(one.during.start)).sum()
    };
    let (processor, disk) =
        (lasted(IncidentKind::Processor, threshold), lasted(IncidentKind::Disk, threshold));
    let is_cut = cause == Some(Cause::NotServing);
    // The lease is shorter than most timeouts, so even a short stall can end it, but only if the stall was recent.
    let ended_lease = |kind| is_cut && !lasted(kind, AFTERMATH.min(threshold)).is_zero();
    let is_long = |stall: Duration| !is_cut && stall >= timeout / 4;
    // A slow answer explains nothing if the client has missed a ping since it.
    let latency = if silent > latency + timeout / 3 { Duration::ZERO } else { latency };
    let has_waited = unanswered >= threshold || latency >= threshold / 2;
    // A stall is not the reason if the connection has worked after it.
    let was_hit = has_waited || !lasted(IncidentKind::Processor, silent + AFTERMATH).is_zero();

    let (reason, mut text) = if let Some(Cause::Member(objection)) = cause {
        (Reason::ClosedByMember, format!("the member closed the connection because {objection}"))
    } else if cause == Some(Cause::Unread) || unread >= threshold + processor {
        (Reason::ClientNotReading, format!("the client did not read its answers for {}", span(unread)))
    } else if let Some(LongReply { bytes, .. }) = facts.rejected_reply() {
        let text = format!(
            "the client closed the connection after a reply of {bytes} bytes, which may exceed the client's jute.maxbuffer"
        );
        (Reason::ClientDisconnected, text)
    } else if silent >= threshold + processor && unanswered.is_zero() && !has_waited {
        let member =
            others.map_or("was ready".to_owned(), |took| format!("answered others in {}", span(took)));
        (
            Reason::ClientSilent,
            format!("the client sent nothing for {} while its member {member}", span(silent)),
        )
    } else if ended_lease(IncidentKind::Processor) || is_long(processor) && was_hit {
        (Reason::MemberStalled, format!("the member's process did not run for {}", span(processor)))
    } else if ended_lease(IncidentKind::Disk) || is_long(disk) && has_waited {
        (Reason::DiskStalled, format!("the member's disk finished no write for {}", span(disk)))
    } else if is_cut {
        (
            Reason::NoQuorum,
            "the member closed the connection because it lost contact with the majority".to_owned(),
        )
    } else if has_waited {
        let waited = span(unanswered.max(latency));
        (Reason::Unknown, format!("the client got no answer for {waited}, and the member measured no stall"))
    } else if cause == Some(Cause::Expiry) && facts.awaits_login {
        let text =
            "the client was connected, but did not log in: its credentials are missing, wrong or revoked";
        (Reason::ClosedByMember, text.to_owned())
    } else if cause == Some(Cause::Client) {
        let text = format!(
            "the client or the network closed the connection {} after the last request",
            span(silent)
        );
        (Reason::ClientDisconnected, text)
    } else {
        (Reason::Unknown, format!("the connection ended {} after the last request", span(silent)))
    };
    if !lasted(IncidentKind::Election, threshold).is_zero() {
        text.push_str(" (a leader was elected at that time)");
    }
    (reason, text)
}

/// Formats a duration with a precision that suits human readers.
pub fn span(duration: Duration) -> String {
    match duration.as_millis() {
        0 => "less than 1 ms".to_owned(),
        ms @ 1..1_000 => format!("{ms} ms"),
        _ => format!("{:.0} s", duration.as_secs_f64()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn ended(cause: Cause) -> Facts {
        Facts { at: s(100), cause: Some(cause), timeout: s(30), ..Facts::default() }
    }

    fn with(facts: &Facts, kind: IncidentKind, from: u64, to: u64) -> Reason {
        judge(facts, &[Incident { kind, during: s(from)..s(to) }], None).0
    }

    #[test]
    fn a_long_reply_explains_only_a_disconnect_by_the_client_soon_after_it() {
        let is_named = |cause, at| {
            let long_reply = Some(Box::new(LongReply { at: s(at), bytes: 2_000_000, path: None }));
            judge(&Facts { long_reply, ..ended(cause) }, &[], None).1.contains("2000000 bytes")
        };
        assert!(
            is_named(Cause::Client, 99) && !is_named(Cause::Client, 60) && !is_named(Cause::NotServing, 99)
        );
    }

    #[test]
    fn a_missing_login_explains_an_expiry_unless_the_member_was_stalled() {
        let revoked = Facts { awaits_login: true, silent: s(2), ..ended(Cause::Expiry) };
        assert_eq!(judge(&revoked, &[], None).0, Reason::ClosedByMember);
        assert_eq!(with(&revoked, IncidentKind::Processor, 70, 100), Reason::MemberStalled);
    }

    #[test]
    fn an_earlier_slow_answer_is_not_the_reason_for_a_silent_client() {
        let after = |latency| Facts { silent: s(31), latency, ..ended(Cause::Expiry) };
        assert_eq!(with(&after(s(10)), IncidentKind::Disk, 69, 79), Reason::ClientSilent);
        assert_eq!(with(&after(s(30)), IncidentKind::Disk, 69, 99), Reason::DiskStalled);
    }

    #[test]
    fn client_silence_counts_only_while_the_member_was_not_stalled() {
        let silent = Facts { silent: s(31), ..ended(Cause::Expiry) };
        let (_, text) = judge(&silent, &[], Some(Duration::from_millis(2)));
        assert_eq!(text, "the client sent nothing for 31 s while its member answered others in 2 ms");
        assert_eq!(with(&silent, IncidentKind::Processor, 90, 91), Reason::ClientSilent);
        assert_eq!(with(&silent, IncidentKind::Processor, 10, 50), Reason::ClientSilent);
        assert_eq!(with(&silent, IncidentKind::Processor, 70, 100), Reason::MemberStalled);
    }

    #[test]
    fn a_stall_is_not_the_reason_if_the_connection_worked_after_it() {
        let (cut, killed) = (ended(Cause::NotServing), ended(Cause::Client));
        assert_eq!(with(&cut, IncidentKind::Processor, 98, 100), Reason::MemberStalled);
        assert_eq!(with(&cut, IncidentKind::Disk, 98, 99), Reason::DiskStalled);
        assert_eq!(with(&cut, IncidentKind::Processor, 80, 90), Reason::NoQuorum);
        assert_eq!(with(&cut, IncidentKind::Disk, 89, 90), Reason::NoQuorum);
        assert_eq!(with(&killed, IncidentKind::Processor, 80, 90), Reason::ClientDisconnected);
        assert_eq!(with(&killed, IncidentKind::Processor, 80, 100), Reason::MemberStalled);
    }

    #[test]
    fn a_disk_is_the_reason_only_for_a_client_that_waited_during_its_stall() {
        let waiting = Facts { unanswered: s(20), ..ended(Cause::Client) };
        assert_eq!(with(&waiting, IncidentKind::Disk, 80, 100), Reason::DiskStalled);
        assert_eq!(with(&waiting, IncidentKind::Disk, 101, 130), Reason::Unknown);
        assert_eq!(with(&ended(Cause::Client), IncidentKind::Disk, 80, 100), Reason::ClientDisconnected);
    }
}
