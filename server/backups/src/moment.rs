//! A moment in the history of an ensemble, as people and manifests write it. Parsing never uses a clock or a local zone.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use zke_wire::Zxid;

use crate::error::{Error, ErrorKind};
use crate::log::ChainId;

/// The end of a replay. A change at exactly this time or zxid is included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// Milliseconds since the Unix epoch, by the clock of the leader.
    Time(i64),
    Zxid(Zxid),
    /// A zxid in the history of one chain. Other histories can have the same zxid.
    ZxidIn(Zxid, ChainId),
    /// The end of the archived log.
    Latest,
}

impl FromStr for Moment {
    type Err = Error;

    fn from_str(text: &str) -> Result<Moment, Error> {
        let invalid = |advice| Error::new(ErrorKind::InvalidRequest, advice);
        if text == "latest" {
            return Ok(Moment::Latest);
        }
        if let Some((zxid, chain)) = text.split_once('@').filter(|_| text.starts_with("0x"))
            && let Moment::Zxid(zxid) = zxid.parse()?
        {
            return Ok(Moment::ZxidIn(zxid, chain.parse()?));
        }
        if let Some(digits) = text.strip_prefix("0x") {
            let zxid = i64::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with(['+', '-']));
            return zxid
                .map(|zxid| Moment::Zxid(Zxid(zxid)))
                .ok_or_else(|| invalid("a zxid has up to 16 hex digits, for example 0x100000042"));
        }
        text.parse().map(|time: Timestamp| Moment::Time(time.as_millisecond())).map_err(|_| {
            invalid(if text.parse::<DateTime>().is_ok() {
                "the time has no zone: write it like 2027-01-31T14:05:00Z for UTC, or 2027-01-31T15:05:00+01:00"
            } else {
                "write a time such as 2027-01-31T14:05:00Z, a zxid such as 0x100000042, or latest"
            })
        })
    }
}

/// Writes the form that `zkd` accepts. Manifests accept all except [`Moment::ZxidIn`].
impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Time(ms) => match Timestamp::from_millisecond(*ms) {
                Ok(time) => write!(out, "{time:.3}"),
                Err(_) => write!(out, "{ms} ms"),
            },
            Moment::Zxid(zxid) => zxid.fmt(out),
            Moment::ZxidIn(zxid, chain) => write!(out, "{zxid}@{chain}"),
            Moment::Latest => out.write_str("latest"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_means_the_same_everywhere_and_at_any_time() {
        for (text, shown) in [
            ("2027-01-31T15:05:00+01:00", "2027-01-31T14:05:00.000Z"),
            ("2027-01-31 14:05:00.1239Z", "2027-01-31T14:05:00.123Z"),
            ("0x0A", "0xa"),
            ("0x0A@01a2b3c4d5e600000007", "0xa@01a2b3c4d5e600000007"),
            ("latest", "latest"),
        ] {
            assert_eq!(text.parse::<Moment>().unwrap().to_string(), shown);
            assert_eq!(shown.parse::<Moment>(), text.parse());
        }
        for local in ["2027-01-31T14:05:00", "2027-01-31"] {
            assert!(local.parse::<Moment>().unwrap_err().message.contains("no zone"));
        }
        for bad in ["", "10m ago", "42", "0x", "0x-1", "0xa@", "0xa@7", "latest@7", "0xffffffffffffffff"] {
            assert!(bad.parse::<Moment>().is_err(), "{bad}");
        }
    }
}
