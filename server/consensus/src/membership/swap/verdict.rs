//! Judges the files of ZooKeeper on one server. Pure. [`super::way_in`] then judges the verdicts of all servers.
//!
//! Whatever would make the swap fail stops the first server, while ZooKeeper still serves. If ZooKeeper serves nobody, a
//! server without intact files continues, because the others may have an intact majority.

use zke_wire::FrameDecoder;

use super::standing::{Condition, Doubt, Examined, OldPosition};

/// Room for the ACL and the flags of a request that creates a node.
const CREATE_BYTES: usize = 1 << 10;

/// The problem and its remedy, if ZooKeeper requires a login and zkd does not.
pub const LOGIN_DROPPED: &str = "ZooKeeper refuses clients without a login, but zkd would admit them: give zkd the \
    sessionRequireClientSASLAuth or enforce.auth.* of ZooKeeper's java.env or zoo.cfg, or in Kubernetes set \
    auth.requireAuthentication in the spec. To admit such clients, change that after the move";

/// The settings and the state of this server that the verdict depends on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The number of participants in its list.
    pub voters: usize,
    pub is_observer: bool,
    pub is_in_chart: bool,
    /// Whether an earlier start has added the fence. The other servers may then serve already.
    pub is_fenced: bool,
    /// Whether its file has groups, weights or an oracle, or `/zookeeper/config` has them, even in damaged files.
    pub has_weights: bool,
    pub accepts_wrong_digest: bool,
    /// `jute.maxbuffer`.
    pub request_bytes_max: usize,
    pub serves_tls: bool,
    pub requires_login: bool,
    /// Whether a client can satisfy an ACL with the scheme `sasl`.
    pub grants_sasl: bool,
    /// The same for `x509`.
    pub grants_x509: bool,
}

/// What the other servers show of a ZooKeeper that still runs there.
#[derive(Clone, Copy, Debug, Default)]
pub struct RunningZooKeeper {
    pub serves: bool,
    pub voters: Option<usize>,
    pub has_tls: bool,
    /// Whether it has refused a client for the lack of a login.
    pub requires_login: bool,
    pub has_weights: bool,
    /// Whether its tree has nodes of clients.
    pub has_nodes: bool,
}

/// The result of reading the files.
#[derive(Clone, Debug)]
pub enum Reading {
    Nothing,
    /// The real files may be in another folder. `why` says what to do.
    Elsewhere {
        why: String,
        position: OldPosition,
    },
    /// The files are damaged. The position is `None` if it cannot be read either.
    Unusable {
        why: String,
        position: Option<OldPosition>,
    },
    /// There is a snapshot, but no log.
    NoLog {
        position: OldPosition,
        is_unused: bool,
    },
    Read(Content),
}

/// Files in which no damage and no gap was found.
#[derive(Clone, Debug, Default)]
pub struct Content {
    pub position: OldPosition,
    pub accepted_epoch: u64,
    /// Whether the server has taken part in an election. `None` for an export on which it has done nothing.
    pub has_voted: Option<bool>,
    /// The number of voters in `/zookeeper/config`. 0 before ZooKeeper 3.5.
    pub voters: u32,
    /// The finding that the log ends before the snapshot.
    pub short_log: Option<String>,
    /// The finding that the tree does not match ZooKeeper's digest.
    pub wrong_digest: Option<String>,
    pub has_sasl_acl: bool,
    pub has_x509_acl: bool,
    /// The size of the longest request that sets the present data of a node, and the path of that node.
    pub largest: (usize, String),
}

/// What this server tells the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub examined: Examined,
    /// The sentence for the log.
    pub message: String,
}

/// Returns the verdict, or the reason why this server must not start.
pub fn judge(reading: Reading, running: &RunningZooKeeper, own: &Settings) -> Result<Verdict, String> {
    of_reading(reading, running, own).map_err(|why| match own.is_fenced {
        true => format!(
            "{why}. However, do not roll back: this server already has its fence, a file that keeps \
             ZooKeeper from starting. Instead, undo the change since its last start"
        ),
        false => why,
    })
}

fn of_reading(reading: Reading, running: &RunningZooKeeper, own: &Settings) -> Result<Verdict, String> {
    if running.has_tls && !own.serves_tls {
        return Err(
            "ZooKeeper serves clients with TLS, but zkd has no TLS port, so these clients could not connect \
             after the swap: set secureClientPort, or tls.client in the chart"
                .to_owned(),
        );
    }
    if running.requires_login && !own.requires_login {
        return Err(LOGIN_DROPPED.to_owned());
    }
    if let Some(voters) = running.voters.filter(|voters| *voters != own.voters) {
        return Err(changed_size(voters, own.voters));
    }
    let missing = Examined { has_weights: own.has_weights || running.has_weights, ..Examined::default() };
    let at = |position| Examined { condition: Condition::Damaged, position, ..missing };
    let passes = |examined, message: &str| Ok(Verdict { examined, message: message.to_owned() });
    let remedy = match reading {
        Reading::Unusable { .. } => {
            "Roll back to ZooKeeper. If the files are damaged, and the other servers have a majority, also \
             move version-2 aside on this server, so that ZooKeeper copies the data again. "
        }
        _ => "",
    };
    let (examined, why) = match reading {
        Reading::Nothing if running.serves => {
            return Err(
                "this server has no files of ZooKeeper, although ZooKeeper still serves on the other \
                 servers: check dataDir and the volumes. Do not add servers during the swap"
                    .to_owned(),
            );
        }
        Reading::Nothing => return passes(missing, "this server has no files of ZooKeeper"),
        Reading::NoLog { is_unused: true, .. } if own.is_in_chart && !running.has_nodes => {
            let unused = Examined { doubt: Some(Doubt::Unused), ..missing };
            return passes(unused, "ZooKeeper has never had a client on this server");
        }
        Reading::NoLog { position, .. } if own.is_observer => {
            return passes(
                at(position),
                "this observer has no transaction log of ZooKeeper, and needs none: it gets the data from \
                 the voting servers",
            );
        }
        Reading::Elsewhere { why, position } => (at(position), why),
        Reading::NoLog { position, .. } => (
            Examined { doubt: Some(Doubt::ShortLog), ..at(position) },
            "ZooKeeper has left a snapshot, but there is no transaction log: check dataLogDir. If \
             dataLogDir is right, start ZooKeeper here again, and connect a client to it once, so that \
             ZooKeeper writes a log"
                .to_owned(),
        ),
        Reading::Unusable { why, position } => {
            (at(position.unwrap_or(OldPosition { epoch: i64::MAX, zxid: i64::MAX })), why)
        }
        Reading::Read(content) => match of_content(&content, running, own, at(content.position))? {
            Ok(verdict) => return Ok(verdict),
            Err(doubted) => doubted,
        },
    };
    if !own.is_fenced && (running.serves || own.voters == 1 && !own.is_observer) {
        return Err(format!("its files cannot be imported: {why}. {remedy}See docs/reference/swap.md"));
    }
    passes(examined, &format!("the files of ZooKeeper on this server are not used: {why}"))
}

/// The inner error is for files that stop a swap only while it can still be prevented. `doubted` has their position.
fn of_content(
    content: &Content,
    running: &RunningZooKeeper,
    own: &Settings,
    doubted: Examined,
) -> Result<Result<Verdict, (Examined, String)>, String> {
    // No field may be forgotten.
    let Content {
        position: _,
        accepted_epoch,
        has_voted,
        voters,
        short_log,
        wrong_digest,
        has_sasl_acl,
        has_x509_acl,
        largest,
    } = content;
    let examined = Examined {
        accepted_epoch: *accepted_epoch,
        voters: old_voters(*has_voted, *voters as usize, running, own.voters)? as u32,
        ..doubted
    };
    if *has_sasl_acl && !own.grants_sasl {
        return Err(
            "ACLs name SASL users, but zkd has no SASL login configured, so these users would lose their \
             access: set java.security.auth.login.config, or auth.client in the chart"
                .to_owned(),
        );
    }
    if *has_x509_acl && !own.grants_x509 {
        return Err(
            "ACLs name certificates (scheme x509), but zkd is not configured to accept client certificates, \
             so these clients would lose their access: set secureClientPort and ssl.trustStore.location, or \
             tls.client in the chart"
                .to_owned(),
        );
    }
    expect_size(largest, own.request_bytes_max)?;
    #[cfg(feature = "fault")]
    let short_log = &short_log.clone().filter(|_| !zke_tree::fault::is_on("short-log-counted"));
    Ok(match (wrong_digest, short_log) {
        (Some(finding), _) if !own.accepts_wrong_digest => Err((
            Examined { doubt: Some(Doubt::WrongDigest), ..examined },
            format!(
                "{finding}. Nothing else is wrong with the files. A different digest (ZooKeeper's checksum \
                 of the tree) can be the only sign of a missing transaction log. It also has two harmless \
                 causes: a path is not ASCII and Java's charset was not UTF-8, or a multi has changed / and \
                 created a child of it. To use the files as they are, set zke.acceptWrongDigest=true on all \
                 servers"
            ),
        )),
        (_, Some(finding)) => {
            let examined = Examined { doubt: Some(Doubt::ShortLog), ..examined };
            let why = format!(
                "{finding}. If both are right, start ZooKeeper here again, and connect a client to it once, \
                 so that ZooKeeper writes a log"
            );
            if (examined.has_weights || own.voters == 1) && !own.is_observer {
                return Ok(Err((examined, why)));
            }
            // A follower has such files after it has received a snapshot.
            Ok(Verdict {
                examined,
                message: format!(
                    "the swap does not use the files of this server, so a majority of all servers must have \
                     intact files without it: {why}"
                ),
            })
        }
        (finding, None) => Ok(Verdict {
            examined: Examined { condition: Condition::Intact, ..examined },
            message: match finding {
                Some(finding) => {
                    format!(
                        "the files of ZooKeeper are used although their digest differs, because \
                         zke.acceptWrongDigest is set: {finding}"
                    )
                }
                None => "the files of ZooKeeper are intact".to_owned(),
            },
        }),
    })
}

/// Returns the number of ZooKeeper's voters, or 0 if it is unknown. Fails if it shows a changed size. The `stored` number
/// can be outdated, so it is left to the comparison of all servers if ZooKeeper serves nobody.
fn old_voters(
    has_voted: Option<bool>,
    stored: usize,
    running: &RunningZooKeeper,
    listed: usize,
) -> Result<usize, String> {
    match (has_voted, running.voters) {
        (Some(false), _) if listed > 1 => Err(format!(
            "there is no file version-2/currentEpoch: check dataDir. If ZooKeeper ran alone, {}",
            changed_size(1, listed)
        )),
        (Some(true), _) if listed == 1 && stored != 1 => Err(
            "zkd is configured as a single server, but these files belong to one server of an ensemble, and \
             may lack acknowledged writes: roll back, and keep the size of the ensemble during the swap. \
             Only if ZooKeeper itself was configured as a single server, move version-2/currentEpoch aside \
             instead"
                .to_owned(),
        ),
        (Some(false) | None, _) => Ok(0),
        (_, Some(voters)) => Ok(voters),
        _ if running.serves && ![0, listed].contains(&stored) => Err(format!(
            "{}. The old number comes from ZooKeeper's files. If it is outdated, add mntr or conf to \
             ZooKeeper's 4lw.commands.whitelist, so that zkd can ask the running servers",
            changed_size(stored, listed)
        )),
        _ => Ok(stored),
    }
}

fn changed_size(voters: usize, listed: usize) -> String {
    format!(
        "the number of servers would change from {voters} to {listed}: roll back, and keep the size of the \
         ensemble until the swap has finished"
    )
}

fn expect_size((bytes, path): &(usize, String), bytes_max: usize) -> Result<(), String> {
    if *bytes <= bytes_max {
        return Ok(());
    }
    let advice = match FrameDecoder::REQUEST_LEN_MAX {
        limit if *bytes > limit => format!(
            "no value of jute.maxbuffer helps, because zkd accepts at most {} MiB. Roll back, and make the node smaller",
            limit >> 20
        ),
        limit => format!("set jute.maxbuffer={} or more on all servers", limit.min(bytes + CREATE_BYTES)),
    };
    Err(format!(
        "after the swap, clients could no longer write the node {path:?}, which needs a request of {bytes} \
         bytes: {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVING: RunningZooKeeper = RunningZooKeeper {
        serves: true,
        voters: None,
        has_tls: false,
        requires_login: false,
        has_weights: false,
        has_nodes: false,
    };

    fn three() -> Settings {
        Settings { voters: 3, request_bytes_max: 1 << 20, ..Settings::default() }
    }

    /// The results while ZooKeeper serves, and after it has stopped.
    fn both(reading: &Reading, own: Settings) -> [String; 2] {
        [SERVING, RunningZooKeeper::default()].map(|running| match judge(reading.clone(), &running, &own) {
            Ok(Verdict { examined, .. }) => format!("{:?} {:?}", examined.condition, examined.doubt),
            Err(why) => format!("stops: {why}"),
        })
    }

    #[test]
    fn each_finding_stops_the_first_server_or_reaches_the_others() {
        let found = Some("found".to_owned());
        let short = Content { short_log: found.clone(), ..Content::default() };
        let digest = Content { wrong_digest: found.clone(), ..Content::default() };
        let sized =
            |bytes| Reading::Read(Content { largest: (bytes, "/a".to_owned()), ..Content::default() });
        let no_log = |is_unused| Reading::NoLog { position: OldPosition::default(), is_unused };
        let (consents, chart) =
            (Settings { accepts_wrong_digest: true, ..three() }, Settings { is_in_chart: true, ..three() });
        for (reading, own, expected) in [
            (sized(1 << 20), three(), ["Intact None"; 2]),
            (sized(3_000_000), three(), ["jute.maxbuffer=3001024"; 2]),
            (sized(16 << 20), three(), ["jute.maxbuffer=16777216"; 2]),
            (sized(17 << 20), three(), ["no value of jute.maxbuffer helps"; 2]),
            (Reading::Read(short.clone()), three(), ["Damaged Some(ShortLog)"; 2]),
            (Reading::Read(short.clone()), Settings { has_weights: true, ..three() }, ["stops", "ShortLog"]),
            (Reading::Read(digest.clone()), three(), ["zke.acceptWrongDigest", "Damaged Some(WrongDigest)"]),
            (Reading::Read(digest), consents, ["Intact None"; 2]),
            (Reading::Read(Content { wrong_digest: found, ..short }), consents, ["ShortLog"; 2]),
            (no_log(true), chart, ["Missing Some(Unused)"; 2]),
            (no_log(true), three(), ["no transaction log", "ShortLog"]),
            (no_log(false), chart, ["no transaction log", "ShortLog"]),
            (no_log(false), Settings { is_observer: true, voters: 1, ..three() }, ["Damaged None"; 2]),
        ] {
            for (found, expected) in both(&reading, own).iter().zip(expected) {
                assert!(found.contains(expected) && !found.contains("damaged"), "{reading:?}: {found}");
            }
        }
        let used = RunningZooKeeper { has_nodes: true, ..SERVING };
        assert!(judge(no_log(true), &used, &chart).is_err(), "the log is on a volume that is not mounted");
    }
}
