//! Passes a request of `zke end-session` on to its member. The member's ticket ensures that this happens only once.

use kube::runtime::events::{Event, EventType};
use zke_admin::v1::EndSessionRequest;

use crate::ensemble::observe::Observation;
use crate::kubernetes::events::{event, of_error};
use crate::model::ensemble::Ensemble;

/// Returns the event that reports the result, or `None` if there is no open request.
pub async fn end_session(ensemble: &Ensemble, observation: &Observation) -> Option<Event> {
    let asked = ensemble.end_session.as_ref()?;
    let mut member = observation.member_with_ticket(ensemble, &asked.pod, asked.ticket)?;
    let request = EndSessionRequest { handle: asked.handle.clone() };
    let call = member.change("EndSession", |mut client| async move { client.end_session(request).await });
    Some(match call.await {
        Ok(_) => {
            event(EventType::Normal, "SessionEnded", format!("{} ended a session on request", asked.pod))
        }
        Err(error) => of_error(&error),
    })
}
