//! Passes a request of `zke balance` on to its member. The operator never closes connections unless a user requests it.
//!
//! This is not a step of an operation: it changes neither pods nor the membership, and the member's ticket ensures that
//! it happens only once.

use kube::runtime::events::{Event, EventType};
use zke_admin::v1::CloseConnectionsRequest;

use crate::ensemble::observe::Observation;
use crate::kubernetes::events::{event, of_error};
use crate::model::ensemble::Ensemble;
use crate::text::pluralize;

/// Returns the event that reports the result, or `None` if there is no open request.
pub async fn close_connections(ensemble: &Ensemble, observation: &Observation) -> Option<Event> {
    let asked = ensemble.close_connections.as_ref()?;
    let mut member = observation.member_with_ticket(ensemble, &asked.pod, asked.ticket)?;
    let request = CloseConnectionsRequest { expect_ticket: asked.ticket, count: asked.count };
    let call = member
        .change("CloseConnections", |mut client| async move { client.close_connections(request).await });
    Some(match call.await {
        Ok(answer) => {
            let note = format!(
                "{} closed {} on request",
                asked.pod,
                pluralize(answer.closed as usize, "connection")
            );
            event(EventType::Normal, "ConnectionsClosed", note)
        }
        Err(error) => of_error(&error),
    })
}
