//! Says what the answers of the members lack, and how to get it. Pure.

use zke_admin::insight::{Load, Summary};

use crate::observe::names;
use crate::reach::member::has_insight;

/// Returns the problems of the members, and a note for each list that lacks some of them. `how` completes the sentence
/// "To see users, …" for the members that it is given.
pub fn of(answers: &[(Summary, Option<Load>)], how: impl Fn(&str) -> String) -> Vec<String> {
    let mut notes = Vec::new();
    for (Summary { name, problem, warning, .. }, _) in answers {
        notes.extend(problem.iter().chain(warning).map(|text| format!("{name}: {text}")));
    }
    let mut note = |lacks: fn(&Summary, &Load) -> bool, text: &dyn Fn(&str) -> String| {
        let lacking =
            answers.iter().filter(|(summary, load)| load.as_ref().is_some_and(|load| lacks(summary, load)));
        notes.extend(names(lacking.map(|(summary, _)| summary)).map(|members| text(&members)));
    };
    note(|summary, load| summary.has_session_details && load.users.is_none(), &|members| {
        format!("To see users, {}. The list lacks those of {members}.", how(members))
    });
    note(|summary, load| summary.has_session_details && load.clients.is_none(), &|members| {
        format!(
            "To see clients and addresses, {}. Or add cons to 4lw.commands.whitelist of {members}, which shows them to every client.",
            how(members)
        )
    });
    note(|summary, load| !summary.has_session_details && load.clients.is_none(), &|members| {
        format!(
            "To see clients, add cons to 4lw.commands.whitelist of {members}, which shows them to every client."
        )
    });
    note(|summary, load| has_insight(summary) && load.paths.is_none(), &|members| {
        format!(
            "To see paths, {}. Or add wchp to 4lw.commands.whitelist of {members}, which shows them to every client.",
            how(members)
        )
    });
    note(|summary, _| !has_insight(summary), &|members| {
        format!(
            "These servers count only requests, report no paths, and their latency is the mean since their start: {members}."
        )
    });
    notes
}
