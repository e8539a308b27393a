//! The changes of a node: each has a form, which becomes one request of a client.
//!
//! A form contains the version that its user has seen, so it never overwrites somebody else's change. After an error,
//! the form is shown again with the user's input.

mod form;
mod subtree;

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use zke_wire::{CreateMode, ErrorCode, Request, path};

use super::{Route, page};
use crate::context::{RequestContext, SMALL_FORM_BYTES, decode};
use crate::data::{self, Format};
use crate::layout::respond;
use crate::problem::Problem;
use crate::text::{self, url};
use crate::{acl_text, client};
use subtree::Subtree;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Change {
    Create,
    #[serde(rename = "edit")]
    Data,
    Acl,
    Delete,
}

/// The fields of all forms.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    path: String,
    /// The name of a new child, or the name that confirms a deletion.
    name: String,
    data: String,
    format: Format,
    acl: String,
    /// The version of the data or of the ACL.
    version: i32,
    /// The [fingerprint](Subtree::fingerprint) of the nodes to delete, or the `czxid` of the node to edit.
    seen: u64,
}

impl Change {
    pub fn route(self) -> Route {
        page(move |context| form::render(context, self, &self.current(context)?, None)).post(
            move |mut context: RequestContext, body: Body| async move {
                let response = self.submit(&mut context, body).await;
                response.unwrap_or_else(|problem| respond(&context, Err(problem)))
            },
        )
    }

    /// A link to the form, if the console allows changes.
    pub fn button(self, context: &RequestContext, path: &str) -> Markup {
        html! { @if context.may_write() { a.button.danger[self == Self::Delete] href=(self.url(path)) { (self.names().1) } } }
    }

    pub fn confirmation(self) -> &'static str {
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

    /// Returns the fields of a form that was just opened.
    fn current(self, context: &RequestContext) -> Result<Fields, Problem> {
        let (reader, query) = (context.writer()?, context.query::<Fields>()?);
        let path = text::node_path(&query.path)?;
        let mut fields = Fields { path: path.to_owned(), ..Fields::default() };
        match self {
            Self::Data => {
                let (data, stat) = reader.state.read().get_data(path, reader.identities)?;
                (fields.format, fields.data) = data::to_form(&data.unwrap_or_default());
                (fields.version, fields.seen) = (stat.version, stat.czxid.0 as u64);
            }
            // ZooKeeper has no inheritance, but a child of a protected node should not be open by accident.
            Self::Create | Self::Acl => {
                let (acl, stat) = reader.state.read().get_acl(path, reader.identities)?;
                fields.acl = match acl_text::to_form(&acl) {
                    Err(_) if self == Self::Create => "auth::cdrwa".to_owned(),
                    lines => lines?,
                };
                (fields.version, fields.seen) = (stat.aversion, stat.czxid.0 as u64);
            }
            Self::Delete => {}
        }
        Ok(fields)
    }

    async fn submit(self, context: &mut RequestContext, body: Body) -> Result<Response, Problem> {
        match context.writer() {
            // During an election, the form is shown again, so that the user's input is not lost.
            Ok(_) | Err(Problem::NotServing(_)) => {}
            Err(problem) => return Err(problem),
        }
        // In a form, a line break takes six bytes. No other byte of data takes more.
        let max_bytes = context.console.clients.options.max_message_len.saturating_mul(6);
        let body = context.read_form(body, max_bytes.max(SMALL_FORM_BYTES)).await?;
        let fields: Arc<Fields> = context.run_queued(move |_| decode(&body).map(Arc::new)).await?;
        match self.apply(context, Arc::clone(&fields)).await {
            Ok(next) => {
                Ok(Redirect::to(&url("tree", &[("path", &next), ("done", self.names().0)])).into_response())
            }
            Err(problem) => {
                let again =
                    context.run_queued(move |context| form::render(context, self, &fields, Some(&problem)));
                Ok(respond(context, again.await))
            }
        }
    }

    /// Makes the change, and returns the path to show next.
    async fn apply(self, context: &RequestContext, fields: Arc<Fields>) -> Result<String, Problem> {
        let (request, path) = context.run_queued(move |context| self.request(context, &fields)).await?;
        client::send(context, request).await?;
        // The user is not logged: digest accepts any name, also a password in the wrong field.
        tracing::info!(change = self.names().0, path, "a node was changed in the console");
        Ok(path::parent(&path).filter(|_| self == Self::Delete).unwrap_or(&path).to_owned())
    }

    /// Returns the request, and the path that it changes.
    fn request(self, context: &RequestContext, fields: &Fields) -> Result<(Request, String), Problem> {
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
        let data = Some(data::from_form(fields.format, &fields.data)?.into());
        let edited = match self {
            Self::Data => Some(reader.state.read().exists(node, reader.identities)?),
            Self::Acl => Some(reader.state.read().get_acl(node, reader.identities)?.1),
            Self::Create | Self::Delete => None,
        };
        // Compare the czxid too, because the versions of a recreated node restart at 0.
        if edited.is_some_and(|stat| stat.czxid.0 as u64 != fields.seen) {
            return Err(ErrorCode::BadVersion.into());
        }
        let request = match self {
            Self::Create => {
                Request::Create { path, data, acl, flags: CreateMode::Persistent.flags(), with_stat: false }
            }
            Self::Data => Request::SetData { path, data, version },
            Self::Acl => Request::SetAcl { path, acl, version },
            Self::Delete => Subtree::read(reader, node)?.deletion(fields.seen, &fields.name)?,
        };
        Ok((request, node.to_owned()))
    }
}
