//! The reasons why a page cannot be shown or a change is not made, each with advice.

use axum::http::StatusCode;
use maud::{Markup, html};
use zke_consensus::NotServing;
use zke_wire::ErrorCode;

use crate::context::RequestContext;
use crate::layout::{self, Page};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// The error that a client would get.
    Refused(ErrorCode),
    /// Wrong input, explained in whole sentences.
    Invalid(String),
    /// A failed login, with the reason in lower case.
    LoginFailed(String),
    LoginNeeded,
    SuperUserNeeded,
    NoPasswords,
    ReadOnly,
    NotServing(NotServing),
    /// The ensemble has not granted a session, so the request was never sent.
    NotSent,
    NoAnswer,
    /// The browser has returned to a form whose version of the node no longer exists.
    OldForm,
    NoSession,
    NoPage,
    Busy,
}

impl From<ErrorCode> for Problem {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code)
    }
}

impl Problem {
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Refused(ErrorCode::NoNode) | Self::NoSession | Self::NoPage => StatusCode::NOT_FOUND,
            Self::Refused(ErrorCode::NoAuth)
            | Self::LoginFailed(_)
            | Self::LoginNeeded
            | Self::SuperUserNeeded
            | Self::NoPasswords
            | Self::ReadOnly => StatusCode::FORBIDDEN,
            Self::Refused(_) | Self::OldForm => StatusCode::CONFLICT,
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::NotServing(_) | Self::NotSent | Self::NoAnswer | Self::Busy => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        }
    }

    pub fn login_helps(&self) -> bool {
        matches!(
            self,
            Self::Refused(ErrorCode::NoAuth | ErrorCode::InvalidAcl)
                | Self::LoginNeeded
                | Self::SuperUserNeeded
        )
    }

    /// A page with nothing but this problem.
    pub fn page(&self, context: &RequestContext) -> Page {
        let (title, advice) = self.words();
        let body = html! {
            section.card.narrow {
                h1 { (title) }
                p { (advice) }
                @if self.login_helps() { a.button.primary href=(layout::login_url(context)) { "Log in" } }
            }
        };
        Page { status: self.status(), ..Page::new(title, body) }
    }

    /// The message above a form.
    pub fn alert(&self) -> Markup {
        let (title, advice) = self.words();
        html! { p.notice.bad role="alert" { strong { (title) ". " } (advice) } }
    }

    fn words(&self) -> (&'static str, String) {
        let (title, advice) = match self {
            Self::Refused(code) => {
                let (title, advice) = refusal(*code);
                return (title, format!("{advice} ({code:?})"));
            }
            Self::Invalid(reason) => ("Invalid input", reason.as_str()),
            Self::LoginFailed(reason) => ("Login failed", &*format!("Reason: {reason}.")),
            Self::LoginNeeded => {
                ("Login needed", "This ensemble serves only clients that have authenticated.")
            }
            Self::SuperUserNeeded => (
                "Only for the super user",
                "Sessions and watches show the addresses and paths of all clients, whatever the ACLs say. Log in as \
                 the super user. docs/tasks/users.md explains how to set one.",
            ),
            Self::NoPasswords => (
                "A password is not enough here",
                "Every client of this ensemble needs a certificate or another credential that a browser cannot show \
                 here. Use such a client to read nodes. The page Ensemble is available.",
            ),
            Self::ReadOnly => (
                "The console is read-only",
                "To change nodes here, set zke.console=write in zoo.cfg, or server.console: Write in the ZkEnsemble.",
            ),
            Self::NotServing(reason) => (
                "This member serves no clients now",
                &*format!("Reason: {reason}. The page Ensemble shows the state of all members."),
            ),
            Self::NotSent => (
                "Nothing was changed",
                "This member accepts no changes now. The page Ensemble shows the state of all members.",
            ),
            Self::OldForm => {
                ("The node has changed", "This form is older than that change, so it cannot be saved.")
            }
            Self::NoAnswer => (
                "No answer from the ensemble",
                "The change may or may not have been made. Look at the node before you try again.",
            ),
            Self::NoSession => ("No such session", "It was closed, it has expired, or the id is wrong."),
            Self::NoPage => ("No such page", "Check the address, or use the links above."),
            Self::Busy => ("The console is busy", "It renders one page at a time. Try again."),
        };
        (title, advice.to_owned())
    }
}

fn refusal(code: ErrorCode) -> (&'static str, &'static str) {
    match code {
        ErrorCode::NoNode => ("No such node", "It was deleted, or the path is wrong."),
        ErrorCode::NoAuth => (
            "No permission",
            "The ACL does not allow this. Log in as a user that it names. If you did, the password or the scheme may be wrong.",
        ),
        ErrorCode::BadVersion => (
            "Changed by somebody else",
            "The node was changed after you opened this form, so nothing was done.",
        ),
        ErrorCode::NotEmpty => (
            "Nothing was deleted",
            "A node has children that were not listed. They are new, or its ACL hides them from you.",
        ),
        ErrorCode::NodeExists => ("The node exists already", "Choose another name."),
        ErrorCode::NoChildrenForEphemerals => ("The parent is ephemeral", "Such nodes cannot have children."),
        ErrorCode::InvalidAcl => {
            ("Invalid ACL", "It needs at least one entry. Check each scheme and id; auth needs a login.")
        }
        ErrorCode::MarshallingError => {
            ("Too long to show", "Clients cannot read this list either. Shorten it.")
        }
        ErrorCode::QuotaExceeded => ("Quota exceeded", "Delete nodes, or raise the quota."),
        _ => ("Refused", "The ensemble answered with an error."),
    }
}
