//! The lines that the supervisor sends to a member. The member repeats the line, followed by `true` or `false`.
//!
//! A question may be repeated without harm. A new question cancels the one before.

use zke_wire::SessionId;

#[derive(Debug, Clone, Copy)]
pub(super) enum Question {
    /// Whether the member leads. It needs no quorum to answer.
    Leads,
    /// Answered when the member admits clients and has reached a leader.
    Serves,
    /// Whether the ensemble has the session.
    Has(SessionId),
    /// Ends the session. Answered when this member has applied that.
    Expire(SessionId),
    /// Cuts the connection of the session, if this member has it.
    Cut(SessionId),
}

impl Question {
    /// Returns the line. `sequence` distinguishes its answer from late answers to earlier questions.
    pub fn line(self, sequence: u64) -> String {
        let (verb, SessionId(session)) = match self {
            Self::Leads => ("leads", SessionId::NONE),
            Self::Serves => ("serves", SessionId::NONE),
            Self::Has(session) => ("has", session),
            Self::Expire(session) => ("expire", session),
            Self::Cut(session) => ("cut", session),
        };
        format!("{verb} {session} {sequence} ")
    }

    pub fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        match (words.next()?, SessionId(words.next()?.parse().ok()?)) {
            ("leads", _) => Some(Self::Leads),
            ("serves", _) => Some(Self::Serves),
            ("has", session) => Some(Self::Has(session)),
            ("expire", session) => Some(Self::Expire(session)),
            ("cut", session) => Some(Self::Cut(session)),
            _ => None,
        }
    }
}
