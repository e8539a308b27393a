//! The changes of a node: each has a form, which becomes one request of a client.
//!
//! A form contains the version that its user has seen, so it never overwrites somebody else's change. That version is
//! also in the form's address: after Back, a browser fetches the form again, and puts the old text into it. After an
//! error, the form is shown again with the user's input.

mod form;
mod subtree;

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use bytes::Bytes;
use maud::{Markup, html};
use serde::Deserialize;
use zke_wire::{CreateMode, ErrorCode, Request, Stat, path};

use super::Route;
use crate::context::{RequestContext, SMALL_FORM_BYTES, decode};
use crate::data::{self, Notation};
use crate::layout::{Page, respond};
use crate::problem::Problem;
use crate::text::{self, url};
use crate::{acl_text, client};
use subtree::Subtree;

/// A `czxid` that no node has. A form with it cannot be saved.
const NO_CZXID: u64 = u64::MAX;
const UNCHANGED: &str = "The node already has this content, so nothing was written.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Create,
    Data,
    Acl,
    Delete,
}

/// The fields of all forms.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Fields {
    path: String,
    /// The name of a new child, or the name that confirms a deletion.
    name: String,
    data: String,
    format: Notation,
    /// Whether the user has asked for the other notation of the data, and not for the change.
    convert: bool,
    acl: String,
    /// The version of the data or of the ACL.
    version: i32,
    /// The [fingerprint](Subtree::fingerprint) of the nodes to delete, or the `czxid` of the node to edit.
    seen: u64,
}

/// The address of a form. `version` and `seen` are those of [`Fields`].
#[derive(Deserialize)]
struct Query {
    #[serde(default)]
    path: String,
    version: Option<i32>,
    seen: Option<u64>,
}

impl Change {
    pub fn route(self) -> Route {
        let open = move |context: RequestContext| async move {
            let response = context.run_queued(move |context| self.open(context)).await;
            response.unwrap_or_else(|problem| respond(&context, Err(problem)))
        };
        get(open).post(move |mut context: RequestContext, body: Body| async move {
            let response = self.submit(&mut context, body).await;
            response.unwrap_or_else(|problem| respond(&context, Err(problem)))
        })
    }

    /// A link to the form, if the console allows changes.
    pub fn button(self, context: &RequestContext, path: &str) -> Markup {
        html! { @if context.may_write() { a.button.danger[self == Self::Delete] href=(self.url(path)) { (self.names().1) } } }
    }

    fn confirmation(self) -> &'static str {
        match self {
            Self::Create => "The node was created.",
            Self::Data => "The data was saved.",
            Self::Acl => "The ACL was saved.",
            Self::Delete => "The node was deleted. This is its parent.",
        }
    }

    /// Returns the name of this change in a URL, and the title of its form.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Create => ("create", "New child"),
            Self::Data => ("edit", "Edit data"),
            Self::Acl => ("acl", "Edit ACL"),
            Self::Delete => ("delete", "Delete"),
        }
    }

    fn url(self, path: &str) -> String {
        url(&format!("tree/{}", self.names().0), &[("path", path)])
    }

    /// Shows the form, or redirects to the address that has the node's version.
    fn open(self, context: &RequestContext) -> Result<Response, Problem> {
        let query: Query = context.query()?;
        let path = text::node_path(&query.path)?;
        let show = |fields, problem| Ok(respond(context, form::render(context, self, &fields, problem)));
        // A form without content has room for the text that the browser restores.
        let empty = Fields { path: path.to_owned(), seen: NO_CZXID, ..Fields::default() };
        match (self, self.current(context, path), query.version.zip(query.seen)) {
            (Self::Create | Self::Delete, Ok(fields), _) => show(fields, None),
            (_, Ok(fields), None) => {
                let pinned = format!("{}&version={}&seen={}", self.url(path), fields.version, fields.seen);
                Ok(Redirect::to(&pinned).into_response())
            }
            (_, Ok(fields), Some(opened)) if opened == (fields.version, fields.seen) => show(fields, None),
            (_, Ok(_), Some(_)) => show(empty, Some(&Problem::OldForm)),
            (Self::Data | Self::Acl, Err(problem), Some(_)) => show(empty, Some(&problem)),
            (Self::Create, Err(problem), _) if may_pass(context, &problem) => show(empty, Some(&problem)),
            (_, Err(problem), _) => Err(problem),
        }
    }

    /// Returns the fields of a form that is opened now.
    fn current(self, context: &RequestContext, path: &str) -> Result<Fields, Problem> {
        let reader = context.writer()?;
        let mut fields = Fields { path: path.to_owned(), ..Fields::default() };
        match self {
            Self::Data => {
                let (data, stat) = reader.state.read().get_data(path, reader.identities)?;
                (fields.format, fields.data) = data::to_form(&data.unwrap_or_default());
                (fields.version, fields.seen) = (stat.version, stat.czxid.0 as u64);
            }
            Self::Acl => {
                let (acl, stat) = reader.state.read().get_acl(path, reader.identities)?;
                fields.acl = acl_text::to_form(&acl)?;
                (fields.version, fields.seen) = (stat.aversion, stat.czxid.0 as u64);
            }
            // ZooKeeper has no inheritance, but a child of a protected node should not be open by accident. A parent
            // can allow children without being readable.
            Self::Create => {
                fields.acl = match Self::Acl.current(context, path) {
                    Ok(of_parent) => of_parent.acl,
                    Err(missing @ Problem::Refused(ErrorCode::NoNode)) => return Err(missing),
                    Err(_) if context.login.is_some() => "auth::cdrwa".to_owned(),
                    Err(_) => format!("ip:{}:cdrwa", context.peer.ip()),
                };
            }
            Self::Delete => {}
        }
        Ok(fields)
    }

    async fn submit(self, context: &mut RequestContext, body: Body) -> Result<Response, Problem> {
        if let Err(problem) = context.writer()
            && !may_pass(context, &problem)
        {
            return Err(problem);
        }
        // In a form, a line break takes six bytes. No other byte of data takes more.
        let max_bytes = context.console.clients.options.max_message_len.saturating_mul(6);
        let body = context.read_form(body, max_bytes.max(SMALL_FORM_BYTES)).await?;
        let fields: Arc<Fields> = context.run_queued(move |_| decode(&body).map(Arc::new)).await?;
        if fields.convert {
            return Ok(respond(
                context,
                context.run_queued(move |context| self.convert(context, &fields)).await,
            ));
        }
        match self.apply(context, Arc::clone(&fields)).await {
            Ok((next, confirmation)) => {
                let key = context.console.confirmations.lock().add(confirmation);
                Ok(Redirect::to(&url("tree", &[("path", &next), ("done", &key)])).into_response())
            }
            Err(problem) => {
                let again =
                    context.run_queued(move |context| form::render(context, self, &fields, Some(&problem)));
                Ok(respond(context, again.await))
            }
        }
    }

    /// Shows the form again, with the data in the other notation.
    fn convert(self, context: &RequestContext, fields: &Fields) -> Result<Page, Problem> {
        match data::convert(fields.format, &fields.data) {
            Ok((format, data)) => {
                form::render(context, self, &Fields { format, data, ..fields.clone() }, None)
            }
            Err(problem) => form::render(context, self, fields, Some(&problem)),
        }
    }

    /// Makes the change, and returns the path to show next, with the confirmation.
    async fn apply(
        self,
        context: &RequestContext,
        fields: Arc<Fields>,
    ) -> Result<(String, &'static str), Problem> {
        let (request, path) = context.run_queued(move |context| self.request(context, &fields)).await?;
        let Some(request) = request else { return Ok((path, UNCHANGED)) };
        client::send(context, request).await?;
        // The user is not logged: digest accepts any name, also a password in the wrong field.
        tracing::info!(change = self.names().0, path, "a node was changed in the console");
        let next = path::parent(&path).filter(|_| self == Self::Delete).unwrap_or(&path);
        Ok((next.to_owned(), self.confirmation()))
    }

    /// Returns the request, and the path that it changes. There is no request if the node has the form's content: a write
    /// would raise the version, fire watches, and turn null data into empty data.
    fn request(
        self,
        context: &RequestContext,
        fields: &Fields,
    ) -> Result<(Option<Request>, String), Problem> {
        let reader = context.writer()?;
        let node = match self {
            Self::Create if fields.name.is_empty() || fields.name.contains('/') => {
                return Err(Problem::Invalid("Type a name without a slash.".to_owned()));
            }
            Self::Create => text::child_path(&fields.path, &fields.name),
            _ => fields.path.clone(),
        };
        let node = text::node_path(&node)?;
        let (path, version, acl) = (node.to_owned(), fields.version, acl_text::parse(&fields.acl)?);
        let data = Bytes::from(data::from_form(fields.format, &fields.data)?);
        // Compare the czxid too, because the versions of a recreated node restart at 0.
        let expect_seen =
            |stat: Stat| if stat.czxid.0 as u64 == fields.seen { Ok(()) } else { Err(ErrorCode::BadVersion) };
        let request = match self {
            Self::Create => {
                let flags = CreateMode::Persistent.flags();
                Some(Request::Create { path, data: Some(data), acl, flags, with_stat: false })
            }
            Self::Data => {
                let (now, stat) = reader.state.read().get_data(node, reader.identities)?;
                expect_seen(stat)?;
                (now.unwrap_or_default() != data).then_some(Request::SetData {
                    path,
                    data: Some(data),
                    version,
                })
            }
            Self::Acl => {
                let (now, stat) = reader.state.read().get_acl(node, reader.identities)?;
                expect_seen(stat)?;
                (now != acl).then_some(Request::SetAcl { path, acl, version })
            }
            Self::Delete => Some(Subtree::read(reader, node)?.deletion(fields.seen, &fields.name)?),
        };
        Ok((request, node.to_owned()))
    }
}

/// Whether a problem can begin while a form is open, and end again: an election, or the end of the login. The form is
/// then still shown, so that the user's input is not lost.
fn may_pass(context: &RequestContext, problem: &Problem) -> bool {
    matches!(problem, Problem::NotServing(_)) || *problem == Problem::LoginNeeded && context.has_lost_login()
}
