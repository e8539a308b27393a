//! The description of a damaged file.

use std::borrow::Cow;
use std::fmt;

use zke_wire::DecodeError;

/// The first place where a file violates ZooKeeper's format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The offset in bytes. In a compressed snapshot, it counts the bytes after decompression. `None` if the damage has
    /// no specific offset.
    pub offset: Option<u64>,
    pub what: Cow<'static, str>,
}

impl Damage {
    /// The result of a read that failed for lack of memory. The file may be intact.
    pub(crate) const OUT_OF_MEMORY: Damage = Damage { offset: None, what: Cow::Borrowed("out of memory") };

    pub(crate) fn at(offset: u64, what: impl Into<Cow<'static, str>>) -> Damage {
        Damage { offset: Some(offset), what: what.into() }
    }

    pub(crate) fn record(offset: u64, error: &DecodeError) -> Damage {
        Damage::at(offset, format!("a transaction is malformed ({error})"))
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offset {
            Some(offset) => write!(f, "damaged at byte {offset}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

impl std::error::Error for Damage {}
