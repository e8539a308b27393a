//! Records what a member reports while it runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use zke_check::event::Event;
use zke_consensus::{Activity, Observer, Touch};
use zke_front::hub::Hub;
use zke_tree::{Applied, LogIndex, Origin, State};
use zke_wire::SessionId;

use crate::chronicle::Chronicle;
use crate::kinds;

/// The size of the longest command that is recorded. Formatting longer ones would take most of the time of a run.
const SHOWN_BYTES_MAX: usize = 4 << 10;

/// Gets the number of a member, and a command that it applies.
pub type OnApplied = Box<dyn Fn(usize, &Applied<'_>) + Send + Sync>;

/// The settings that the witnesses of one world share.
#[derive(Default)]
pub struct Watch {
    pub on_applied: Mutex<Option<OnApplied>>,
    /// Whether a disk was copied. Members may then have different histories, which the checker must not compare.
    pub has_old_disks: AtomicBool,
}

/// Records the commands that a member applies, and passes them on to the member's clients.
pub struct Witness {
    pub member: usize,
    pub chronicle: Arc<Chronicle>,
    pub watch: Arc<Watch>,
    pub hub: Arc<Hub>,
    /// Sessions with activity, in addition to those of connections.
    pub touched: Mutex<Vec<SessionId>>,
    pub has_installed_snapshot: AtomicBool,
}

impl Observer for Witness {
    fn applied(&self, state: &State, applied: &Applied<'_>, own: bool) {
        let who = if own { "its own" } else { "another's" };
        let (member, sequence, zxid) = (self.member, applied.sequence, applied.zxid);
        let command = match applied.command.size_hint() {
            bytes if bytes > SHOWN_BYTES_MAX => format!("a command of {bytes} bytes"),
            _ => format!("{:?}", applied.command),
        };
        self.chronicle.note(format!("member {member} applied {who} {sequence} at {zxid}: {command}"));
        kinds::of(applied).into_iter().for_each(|kind| self.chronicle.applied(kind));
        self.chronicle.reached(zxid, state.digest());
        if let Some(on_applied) = &*self.watch.on_applied.lock() {
            on_applied(member, applied);
        }
        self.hub.applied(state, applied, own);
    }

    fn entry_done(&self, state: &State, index: LogIndex) {
        self.hub.entry_done(state, index);
        if self.watch.has_old_disks.load(Relaxed) {
            return;
        }
        self.chronicle.saw(Event::Member {
            at_us: self.chronicle.now_us(),
            member: format!("m{}", self.member),
            zxid: state.last_zxid().0,
            index: Some(index.0),
            digest: format!("{:016x}", state.digest()),
        });
    }

    fn unlocked(&self) {
        self.hub.unlocked();
    }

    fn unloaded(&self) {
        self.hub.unloaded();
    }

    fn replaced(&self, state: &State) {
        self.chronicle.note(format!("member {} installed a snapshot", self.member));
        self.has_installed_snapshot.store(true, Relaxed);
        self.hub.replaced(state);
    }

    fn expiring(&self, session: SessionId, reporter: Option<Origin>, reporting: &[Origin]) {
        self.hub.expiring(session, reporter, reporting);
    }

    fn requires_login(&self) -> bool {
        self.hub.requires_login()
    }

    fn drain_touched(&self, out: &mut Vec<Touch>) {
        out.extend(self.touched.lock().drain(..).map(|session| Activity::Active.of(session)));
        self.hub.drain_touched(out);
    }
}
