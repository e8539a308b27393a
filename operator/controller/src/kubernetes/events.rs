//! Creates and publishes events.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Resource;
use kube::runtime::events::{Event, EventType, Recorder};

use crate::error::Error;
use crate::text::digest;

const ACTION: &str = "Reconcile";

/// Publishes events about `object`. Best effort: an event that cannot be written is only logged.
pub async fn publish<K>(recorder: &Recorder, object: &K, events: Vec<Event>)
where
    K: Resource<DynamicType = ()>,
{
    publish_at(recorder, &object.object_ref(&()), events).await;
}

/// Like [`publish`], for an object of any kind.
pub async fn publish_at(recorder: &Recorder, reference: &ObjectReference, events: Vec<Event>) {
    for event in events {
        if let Err(error) = recorder.publish(&event, reference).await {
            tracing::debug!(object = reference.name, %error, "an event could not be written");
        }
    }
}

/// Returns the event for an error. Those with one reason are merged, because each retry can have another text.
pub fn of_error(error: &Error) -> Event {
    Event { action: ACTION.to_owned(), ..event(EventType::Warning, error.reason(), error.chain()) }
}

pub fn event(type_: EventType, reason: &str, note: String) -> Event {
    // The API server accepts up to 1 kB.
    let note: String = note.chars().take(1000).collect();
    // The recorder merges events with the same reason and action, and keeps only the first note.
    let action = format!("{ACTION}-{}", digest(&note));
    Event { type_, reason: reason.to_owned(), note: Some(note), action, secondary: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_events_with_the_same_note_are_merged() {
        let action = |note: &str| event(EventType::Normal, "Join", note.to_owned()).action;
        assert!(action("shop-1") == action("shop-1") && action("shop-1") != action("shop-2"));
    }
}
