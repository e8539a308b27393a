//! Decides when a schedule makes its next backup.
//!
//! A slot is a scheduled time. Several missed slots lead to one backup. While a backup runs, the next slot waits; two
//! backups never run at once. A slot that cannot start within the starting deadline is missed, and this is reported.
//! Slots during a suspension are skipped: resuming the schedule starts no backup by itself. If the clock was ahead and
//! is set back, later slots still take place.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::Cron;

/// The format of the slot in the name of a backup, in UTC.
const SLOT_FORMAT: &str = "%Y%m%d-%H%M";

/// The settings of a schedule, from its spec.
#[derive(Clone, Debug)]
pub struct Timetable {
    pub cron: Cron,
    pub zone: TimeZone,
    pub suspend: bool,
    /// Make one backup as soon as the schedule exists.
    pub immediate: bool,
    /// The maximum delay between a slot and the start of its backup. `None` means no limit.
    pub starting_deadline_s: Option<u32>,
}

/// The progress of the schedule.
#[derive(Clone, Debug)]
pub struct Progress {
    pub created: Timestamp,
    /// Every slot up to this time is done: started, missed or skipped.
    pub settled: Option<Timestamp>,
    /// Set after a change of the spec: the next slot of the previous spec, or the greatest time if it had none. Before
    /// this time, no backup is overdue, so slots that have passed are skipped.
    pub earliest: Option<Timestamp>,
    /// A backup of this schedule has not ended.
    pub under_way: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleAction {
    /// Create the backup of this slot now.
    Start(Timestamp),
    /// The starting deadline of this slot has passed.
    Miss(Timestamp),
    /// Slots up to this time are skipped: they came while the schedule was suspended, while the clock was ahead, or
    /// before a change of the spec.
    Pass(Timestamp),
    /// This slot is due, but the previous backup has not ended.
    Hold(Timestamp),
    /// No slot is due.
    Rest,
}

/// Returns what to do at the time `now`.
pub fn turn(timetable: &Timetable, progress: &Progress, now: Timestamp) -> ScheduleAction {
    if progress.settled.is_some_and(|settled| settled > now) {
        return ScheduleAction::Pass(now);
    }
    let at_once = timetable.immediate && progress.settled.is_none();
    let since = progress.settled.unwrap_or(progress.created);
    let due = match timetable.cron.latest(since, now, &timetable.zone) {
        None if at_once => progress.created,
        None => return ScheduleAction::Rest,
        Some(slot) => slot,
    };
    if timetable.suspend {
        // The immediate backup is not skipped: it is made when the schedule is resumed.
        return if at_once { ScheduleAction::Rest } else { ScheduleAction::Pass(due) };
    }
    if !at_once && progress.earliest.is_some_and(|earliest| now < earliest) {
        return ScheduleAction::Pass(due);
    }
    let late_s = now.as_second().saturating_sub(due.as_second());
    let too_late = timetable.starting_deadline_s.is_some_and(|limit| late_s > i64::from(limit));
    if too_late && !at_once {
        ScheduleAction::Miss(due)
    } else if progress.under_way {
        ScheduleAction::Hold(due)
    } else {
        ScheduleAction::Start(due)
    }
}

/// Returns the next slot in the future. `None` while the schedule is suspended.
pub fn next_slot(timetable: &Timetable, now: Timestamp) -> Option<Timestamp> {
    if timetable.suspend { None } else { timetable.cron.next_after(now, &timetable.zone) }
}

/// Returns whether the timetable has a slot at this moment.
pub fn is_slot(timetable: &Timetable, moment: Timestamp) -> bool {
    timetable.cron.has_slot(moment, &timetable.zone)
}

/// Returns the name of the backup of a slot. It depends only on the slot, so that each backup is created once.
pub fn backup_name(schedule: &str, slot: Timestamp) -> String {
    format!("{schedule}-{}", slot.strftime(SLOT_FORMAT))
}

/// Returns the slot at the end of a backup's name, without its seconds. `None` if the name does not end in a slot.
pub fn slot_of(backup: &str) -> Option<Timestamp> {
    let start = backup.len().checked_sub("YYYYMMDD-hhmm".len())?;
    let time = DateTime::strptime(SLOT_FORMAT, backup.get(start..)?).ok()?;
    Some(time.to_zoned(TimeZone::UTC).ok()?.timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time: &str) -> Timestamp {
        format!("2026-06-01T{time}Z").parse().unwrap()
    }

    /// A schedule for every full hour, created at 08:30.
    fn hourly() -> (Timetable, Progress) {
        let timetable = Timetable {
            cron: "0 * * * *".parse().unwrap(),
            zone: TimeZone::UTC,
            suspend: false,
            immediate: false,
            starting_deadline_s: Some(900),
        };
        (timetable, Progress { created: at("08:30:00"), settled: None, earliest: None, under_way: false })
    }

    #[test]
    fn a_slot_starts_once() {
        let (timetable, mut progress) = hourly();
        assert_eq!(turn(&timetable, &progress, at("08:59:59")), ScheduleAction::Rest);
        assert_eq!(turn(&timetable, &progress, at("09:00:00")), ScheduleAction::Start(at("09:00:00")));
        progress.settled = Some(at("09:00:00"));
        assert_eq!(turn(&timetable, &progress, at("09:00:01")), ScheduleAction::Rest);
        assert_eq!(next_slot(&timetable, at("09:00:01")), Some(at("10:00:00")));
    }

    #[test]
    fn only_the_newest_due_slot_starts_and_only_within_the_starting_deadline() {
        let (mut timetable, progress) = hourly();
        assert_eq!(turn(&timetable, &progress, at("13:10:00")), ScheduleAction::Start(at("13:00:00")));
        assert_eq!(turn(&timetable, &progress, at("13:15:01")), ScheduleAction::Miss(at("13:00:00")));
        timetable.starting_deadline_s = None;
        assert_eq!(turn(&timetable, &progress, at("13:59:00")), ScheduleAction::Start(at("13:00:00")));
    }

    #[test]
    fn a_running_backup_makes_the_slot_wait_until_it_is_too_late() {
        let (timetable, mut progress) = hourly();
        progress.under_way = true;
        assert_eq!(turn(&timetable, &progress, at("09:00:10")), ScheduleAction::Hold(at("09:00:00")));
        assert_eq!(turn(&timetable, &progress, at("09:15:10")), ScheduleAction::Miss(at("09:00:00")));
    }

    #[test]
    fn a_backup_that_the_previous_spec_missed_is_made_for_an_earlier_slot_of_the_new_spec() {
        let (mut timetable, mut progress) = hourly();
        progress.earliest = Some(at("09:10:00"));
        assert_eq!(turn(&timetable, &progress, at("09:09:59")), ScheduleAction::Pass(at("09:00:00")));
        assert_eq!(turn(&timetable, &progress, at("09:30:00")), ScheduleAction::Miss(at("09:00:00")));
        timetable.starting_deadline_s = None;
        assert_eq!(turn(&timetable, &progress, at("09:30:00")), ScheduleAction::Start(at("09:00:00")));
    }

    #[test]
    fn a_clock_that_was_a_year_ahead_stops_no_backup() {
        let (timetable, mut progress) = hourly();
        progress.settled = Some("2027-06-01T09:00:00Z".parse().unwrap());
        assert_eq!(turn(&timetable, &progress, at("09:30:00")), ScheduleAction::Pass(at("09:30:00")));
        progress.settled = Some(at("09:30:00"));
        assert_eq!(turn(&timetable, &progress, at("10:00:00")), ScheduleAction::Start(at("10:00:00")));
    }

    #[test]
    fn slots_that_pass_while_suspended_are_skipped() {
        let (mut timetable, mut progress) = hourly();
        timetable.suspend = true;
        assert_eq!(turn(&timetable, &progress, at("09:00:10")), ScheduleAction::Pass(at("09:00:00")));
        assert_eq!(next_slot(&timetable, at("09:00:10")), None);
        progress.settled = Some(at("09:00:00"));
        timetable.suspend = false;
        assert_eq!(turn(&timetable, &progress, at("09:00:20")), ScheduleAction::Rest);
    }

    #[test]
    fn the_immediate_backup_starts_once_as_soon_as_the_schedule_is_not_suspended() {
        let (mut timetable, mut progress) = hourly();
        timetable.immediate = true;
        timetable.suspend = true;
        assert_eq!(turn(&timetable, &progress, at("08:31:00")), ScheduleAction::Rest);
        assert_eq!(turn(&timetable, &progress, at("09:31:00")), ScheduleAction::Rest);
        timetable.suspend = false;
        assert_eq!(turn(&timetable, &progress, at("08:59:00")), ScheduleAction::Start(at("08:30:00")));
        progress.settled = Some(at("08:30:00"));
        assert_eq!(turn(&timetable, &progress, at("08:59:00")), ScheduleAction::Rest);
    }

    #[test]
    fn a_moment_is_a_slot_only_if_the_schedule_is_due_then_also_when_the_clock_is_changed() {
        for (zone, from) in [
            ("Europe/Berlin", "2026-03-28T00:00:00Z"),
            ("Europe/Berlin", "2026-10-24T00:00:00Z"),
            // The clock is changed by half an hour, at midnight, and by a whole day.
            ("Australia/Lord_Howe", "2026-10-02T00:00:00Z"),
            ("America/Santiago", "2026-09-05T00:00:00Z"),
            ("Pacific/Apia", "2011-12-29T00:00:00Z"),
        ] {
            for cron in ["15 2 * * *", "30 * * * *", "0 0,23 * * fri,sun"] {
                let (zone, from) = (crate::time_zone(zone).unwrap(), from.parse::<Timestamp>().unwrap());
                let timetable = Timetable { cron: cron.parse().unwrap(), zone, ..hourly().0 };
                for quarter in 0..3 * 96 {
                    let moment = Timestamp::from_second(from.as_second() + quarter * 900).unwrap();
                    let near = |seconds: i64| Timestamp::from_second(moment.as_second() + seconds).unwrap();
                    let is_due = next_slot(&timetable, near(-1)) == Some(moment);
                    assert_eq!(is_slot(&timetable, moment), is_due, "{cron} at {moment}");
                    assert!(!is_slot(&timetable, near(1)), "{cron} after {moment}");
                }
            }
        }
    }

    #[test]
    fn names_are_made_of_the_slot_alone() {
        assert_eq!(backup_name("nightly", at("03:00:00")), "nightly-20260601-0300");
        assert_eq!(backup_name("nightly", at("03:00:41")), "nightly-20260601-0300");
        assert_eq!(slot_of("nightly-20260601-0300"), Some(at("03:00:00")));
        for other in ["", "nightly-1", "nightly-20260601-0300-copy", "nightly-20261301-0300"] {
            assert_eq!(slot_of(other), None, "{other}");
        }
    }
}
