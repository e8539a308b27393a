//! The content of one log entry: consecutive commands of one origin, with the leader's clocks and
//! settings.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{BufMutExt, Malformed, Reader};
use crate::entries::age::{Age, Now};
use crate::entries::command::Command;
use crate::entries::ids::{MemberId, Origin};
use crate::entries::level::{ApplyLevelTooNew, expect_apply_level};

/// The newest version of the encoding, which has the time, the settings and the age. The version is the first byte of a
/// proposal, and determines the fields that the leader sets.
const VERSION: u8 = 3;
/// The version with time and settings. Members encode proposals in this version, and leaders use it before apply level
/// 2.
const VERSION_WITHOUT_AGE: u8 = 2;
/// The version with only the time. Old logs may contain it.
const VERSION_WITHOUT_SETTINGS: u8 = 1;
/// The size of the version byte and the longest set of fields after it.
const STAMP_BYTES_MAX: usize = 18;

/// Consecutive commands of one origin. The command at index `i` has the sequence number
/// `first_sequence + i`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// The leader's clocks when it appended the proposal to the log.
    pub now: Now,
    /// The leader's settings.
    pub settings: Settings,
    pub origin: Origin,
    /// The sequence number of the first command. At least 1, because a mark of 0 means that no command was applied yet.
    pub first_sequence: u64,
    pub commands: Vec<Command>,
}

impl Proposal {
    pub fn encode(&self) -> Bytes {
        // Most commands are small writes, so a batch grows the buffer only a few times.
        let mut out = BytesMut::with_capacity(64 + 128 * self.commands.len());
        write_stamp(&mut out, self.now, self.settings);
        out.put_u64(self.origin.member.0);
        out.put_u64(self.origin.incarnation);
        out.put_u64(self.first_sequence);
        out.put_varint(self.commands.len() as u64);
        for command in &self.commands {
            command.write(&mut out);
        }
        out.freeze()
    }

    /// Decodes a proposal. The data of the commands are slices of `encoded`, not copies.
    ///
    /// # Errors
    /// [`CorruptProposal`] if the input is not an output of [`Proposal::encode`] in this version or an older one.
    pub fn decode(encoded: Bytes) -> Result<Proposal, CorruptProposal> {
        Self::read(&mut Reader::new(encoded)).map_err(CorruptProposal::from)
    }

    /// Copies an encoded proposal and sets the leader's clocks and settings.
    ///
    /// # Errors
    /// [`CorruptProposal`] if it is too short, or has an unknown version, whose fields could be in
    /// other places.
    pub fn stamp(encoded: &[u8], now: Now, settings: Settings) -> Result<Bytes, CorruptProposal> {
        let commands_at = match encoded.first().copied() {
            Some(VERSION_WITHOUT_AGE) => 10,
            Some(VERSION) => STAMP_BYTES_MAX,
            _ => return Err(CorruptProposal { what: "version", offset: 0 }),
        };
        let rest = encoded.get(commands_at..).ok_or(CorruptProposal { what: "stamp", offset: 1 })?;
        let mut out = BytesMut::with_capacity(STAMP_BYTES_MAX + rest.len());
        write_stamp(&mut out, now, settings);
        out.put_slice(rest);
        Ok(out.freeze())
    }

    /// Checks that a program which supports apply levels up to `newest` may apply all commands. Call it before the first
    /// is applied, because those after a rise already use the new level.
    ///
    /// # Errors
    /// If a command raises the level above `newest`.
    pub fn expect_levels(&self, newest: u32) -> Result<(), ApplyLevelTooNew> {
        self.commands.iter().try_for_each(|command| match command {
            Command::RaiseApplyLevel { to } => expect_apply_level(*to, newest),
            _ => Ok(()),
        })
    }

    fn read(from: &mut Reader) -> Result<Proposal, Malformed> {
        let version = from.u8("version")?;
        if !(VERSION_WITHOUT_SETTINGS..=VERSION).contains(&version) {
            return Err(from.malformed("unknown version"));
        }
        let wall_ms = from.i64("time")?;
        let settings = match version {
            VERSION_WITHOUT_SETTINGS => Settings::default(),
            _ => Settings::from_bits(from.u8("settings")?).ok_or_else(|| from.malformed("settings"))?,
        };
        let age = if version == VERSION { Some(Age::from_ms(from.u64("age")?)) } else { None };
        let origin = Origin { member: MemberId(from.u64("member")?), incarnation: from.u64("incarnation")? };
        let first_sequence = from.u64("first sequence")?;
        let count = from.count(1, "commands")?;
        if first_sequence == 0 || first_sequence.checked_add(count as u64).is_none() {
            return Err(from.malformed("first sequence"));
        }
        let commands = (0..count).map(|_| Command::read(from)).collect::<Result<_, _>>()?;
        from.finish()?;
        Ok(Proposal { now: Now { wall_ms, age }, settings, origin, first_sequence, commands })
    }
}

/// Writes the version and the fields that belong to it.
fn write_stamp(out: &mut BytesMut, now: Now, settings: Settings) {
    out.put_u8(if now.age.is_some() { VERSION } else { VERSION_WITHOUT_AGE });
    out.put_i64(now.wall_ms);
    out.put_u8(settings.bits());
    if let Some(age) = now.age {
        out.put_u64(age.ms());
    }
}

/// Settings of the leader that affect results. Each entry contains them, so that all members apply
/// it in the same way, regardless of their own configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Settings {
    /// ZooKeeper's `enforceQuota`: writes that exceed a hard limit are refused.
    pub enforce_quota: bool,
    /// ZooKeeper's `reconfigEnabled`: clients may change the ensemble.
    pub reconfig_enabled: bool,
    /// The opposite of ZooKeeper's `standaloneEnabled`: reconfig may leave a single voter.
    pub single_voter_allowed: bool,
}

impl Settings {
    const ENFORCE_QUOTA: u8 = 1;
    const RECONFIG_ENABLED: u8 = 2;
    const SINGLE_VOTER_ALLOWED: u8 = 4;
    const KNOWN: u8 = Self::ENFORCE_QUOTA | Self::RECONFIG_ENABLED | Self::SINGLE_VOTER_ALLOWED;

    fn bits(self) -> u8 {
        let bit = |is_set, bit| if is_set { bit } else { 0 };
        bit(self.enforce_quota, Self::ENFORCE_QUOTA)
            | bit(self.reconfig_enabled, Self::RECONFIG_ENABLED)
            | bit(self.single_voter_allowed, Self::SINGLE_VOTER_ALLOWED)
    }

    /// Decodes the settings. Returns `None` for unknown bits, because this version could not apply the entry.
    fn from_bits(bits: u8) -> Option<Self> {
        let is_set = |bit| bits & bit != 0;
        (bits & !Self::KNOWN == 0).then_some(Self {
            enforce_quota: is_set(Self::ENFORCE_QUOTA),
            reconfig_enabled: is_set(Self::RECONFIG_ENABLED),
            single_voter_allowed: is_set(Self::SINGLE_VOTER_ALLOWED),
        })
    }
}

/// The input is not a proposal that this version can read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a proposal: invalid {what} before byte {offset}")]
pub struct CorruptProposal {
    pub what: &'static str,
    pub offset: usize,
}

impl From<Malformed> for CorruptProposal {
    fn from(Malformed { what, offset }: Malformed) -> Self {
        Self { what, offset }
    }
}
