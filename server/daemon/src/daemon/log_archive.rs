//! The last report of the archiver of the log, for the status and the metrics. Only its existence is stored.

use std::time::{Duration, Instant};

use zke_admin::v1::LogArchive;

use super::Daemon;
use crate::files::archiver_note;

/// The time for which a report hides those of a second archiver that is less advanced. Each reports every second.
const PRECEDENCE: Duration = Duration::from_secs(5);
/// Maximum length of each text of a report. The operator copies them into a status.
const TEXT_BYTES_MAX: usize = 2_000;
/// The time between two checks whether the note about the archiver is still true.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct LastReport(Option<(LogArchive, Instant)>);

impl LastReport {
    /// Records a report on a member of `ensemble_id`. Returns the first entry that is still needed.
    pub(crate) fn record(&mut self, mut new: LogArchive, ensemble_id: String, now: Instant) -> u64 {
        let LogArchive { destination, chain, gap_reason, problem_reason, problem, .. } = &mut new;
        for text in [destination, chain, gap_reason, problem_reason, problem] {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        let held = self.0.as_ref().filter(|(held, _)| held.destination == new.destination);
        let has_position = new.ensemble_id == ensemble_id && !new.chain.is_empty();
        if let Some((held, at)) = held
            && now.duration_since(*at) < PRECEDENCE
            && !held.chain.is_empty()
            && (held.heeds_stops || !new.heeds_stops)
            && (!has_position || (&held.chain, held.complete_ms) > (&new.chain, new.complete_ms))
        {
            return held.needed_index;
        }
        if !has_position {
            // A restarted archiver has no position until it reaches the store.
            let LogArchive { destination, problem_reason, problem, heeds_stops, .. } = new;
            let position = held.map(|(held, _)| held.clone()).unwrap_or_default();
            new = LogArchive { ensemble_id, destination, problem_reason, problem, heeds_stops, ..position };
        }
        self.0.insert((new, now)).0.needed_index
    }

    pub(crate) fn get(&self, now: Instant) -> Option<LogArchive> {
        let (report, at) = self.0.clone()?;
        Some(LogArchive { silent_ms: now.duration_since(at).as_millis() as u64, ..report })
    }
}

impl Daemon {
    /// Records for the next start whether the log is kept for an archiver. Runs as long as it is polled.
    pub(super) async fn note_archiver(&self) {
        let (member, mut has_warned) = (&self.clients.member, false);
        let mut noted = archiver_note::exists(&self.config.data_dir);
        loop {
            let has_archiver = member.has_archiver();
            if has_archiver != noted {
                let data_dir = self.config.data_dir.clone();
                match tokio::task::spawn_blocking(move || archiver_note::set(&data_dir, has_archiver)).await {
                    Ok(Ok(())) => noted = has_archiver,
                    Ok(Err(error)) if !has_warned => {
                        has_warned = true;
                        tracing::warn!(%error, "cannot record in the data directory whether the log is archived: trying again");
                    }
                    _ => {}
                }
            }
            tokio::time::sleep(NOTE_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_advanced_position_of_this_ensemble_is_kept() {
        let (mut last, start) = (LastReport::default(), Instant::now());
        let mut record = |second, texts: [&str; 3], needed_index| {
            let [ensemble_id, chain, problem] = texts.map(str::to_owned);
            let report = LogArchive { ensemble_id, chain, problem, needed_index, ..LogArchive::default() };
            last.record(report, "own".to_owned(), start + Duration::from_secs(second))
        };
        assert_eq!(record(0, ["former", "c", ""], 99), 0);
        assert_eq!(record(1, ["own", "b", ""], 20), 20);
        assert_eq!(record(2, ["own", "a", ""], 10), 20);
        assert_eq!(record(7, ["own", "a", ""], 11), 11);
        assert_eq!(record(20, ["", "", "down"], 0), 11);
        let shown = last.get(start + Duration::from_secs(23)).unwrap();
        assert_eq!((&*shown.chain, &*shown.problem, shown.silent_ms), ("a", "down", 3_000));
    }
}
