//! The requested faults of sessions, as empty files that all members see.
//!
//! A fault thus begins on all members at once, follows a session that moves, and survives the restart of a member. Only
//! one member can delete a file, so only one reply is lost. The modification time of a file is the end of its fault.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use zke_front::faults::Faults;
use zke_wire::SessionId;

/// The longest time of a fault. No test waits so long, and it bounds the files of sessions that have ended.
pub(super) const DURATION_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Copy)]
pub(super) enum Mark {
    Disconnected,
    Expired,
    LostReply,
}

pub(super) struct Marks(PathBuf);

impl Marks {
    pub fn within(directory: &Path) -> Self {
        Self(directory.join("faults"))
    }

    /// Begins a fault or changes its end, and deletes the files of faults that have ended.
    pub fn set(&self, mark: Mark, session: SessionId, duration: Duration) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        // Truncating would change the time, and interrupt the fault.
        let file = File::options().create(true).append(true).open(self.path(mark, session))?;
        file.set_modified(SystemTime::now() + duration)?;
        for ended in fs::read_dir(&self.0)?.flatten().map(|entry| entry.path()).filter(|path| !lasts(path)) {
            // A member may have taken it.
            let _ = fs::remove_file(ended);
        }
        Ok(())
    }

    /// Ends a fault, and returns whether there was one.
    pub fn take(&self, mark: Mark, session: SessionId) -> bool {
        let path = self.path(mark, session);
        lasts(&path) && fs::remove_file(path).is_ok()
    }

    fn path(&self, mark: Mark, session: SessionId) -> PathBuf {
        self.0.join(format!("{mark:?}-{session}"))
    }
}

impl Faults for Marks {
    fn is_disconnected(&self, session: SessionId) -> bool {
        lasts(&self.path(Mark::Disconnected, session))
    }

    fn is_expired(&self, session: SessionId) -> bool {
        lasts(&self.path(Mark::Expired, session))
    }

    fn take_lost_reply(&self, session: SessionId) -> bool {
        self.take(Mark::LostReply, session)
    }
}

fn lasts(path: &Path) -> bool {
    fs::metadata(path).and_then(|file| file.modified()).is_ok_and(|end| end > SystemTime::now())
}
