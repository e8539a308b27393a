//! A minimal ensemble that is either correct or has one chosen bug. The checker is tested with the
//! replies that it gives to random clients.
//!
//! All states are kept, one for each zxid, and a member is a position in this list. This makes it
//! simple to model a member that lags, an event before its data, and a read at its zxid.

use std::collections::BTreeMap;

use zke_check::event::{Answer, EventKind, NodeKind, Op, Outcome, Refusal, Stat};

/// The bugs that the ensemble can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A write is acknowledged but not applied.
    LostWrite,
    /// Half of a multi is applied.
    HalfMulti,
    /// A write is applied twice.
    DoneTwice,
    /// Two writes have the same zxid.
    SharedZxid,
    /// `sync` does not wait.
    IdleSync,
    /// A member falls back to an older state.
    FallingBack,
    LostEvent,
    DoubledEvent,
    /// An event comes after the reply that shows the change.
    LateEvent,
    /// One ephemeral node remains after the end of its session.
    LeftEphemeral,
    /// A session expires as soon as its client is silent.
    EarlyExpiry,
    /// A read returns data of an older version.
    OldData,
    /// A client gets no missed events after a reconnect.
    NoCatchingUp,
}

#[derive(Debug, Clone)]
pub struct Node {
    pub data: String,
    pub stat: Stat,
    created: i32,
}

pub type Tree = BTreeMap<String, Node>;

/// The effects of a write that trigger watches.
pub type Events = Vec<(EventKind, String)>;

pub struct Server {
    /// The tree and the events after each zxid, starting with `FIRST`.
    pub states: Vec<(Tree, Events)>,
}

pub const FIRST: i64 = 0x1_0000_0000;

impl Server {
    pub fn new() -> Server {
        let stat = Stat {
            czxid: 0,
            mzxid: 0,
            pzxid: 0,
            version: 0,
            cversion: 0,
            ephemeral_owner: 0,
            num_children: 0,
        };
        let root = Node { data: String::new(), stat, created: 0 };
        let tree = Tree::from([("/".to_owned(), root.clone()), ("/a".to_owned(), root)]);
        Server { states: vec![(tree, Events::new())] }
    }

    pub fn zxid(&self) -> i64 {
        FIRST + self.states.len() as i64 - 1
    }

    pub fn tree(&self, zxid: i64) -> &Tree {
        &self.states[(zxid - FIRST) as usize].0
    }

    pub fn events_at(&self, zxid: i64) -> &Events {
        &self.states[(zxid - FIRST) as usize].1
    }

    /// Applies a write at the next zxid, with `bug` if it is set.
    pub fn write(&mut self, session: i64, op: &Op, bug: Option<Bug>) -> (i64, Outcome) {
        let mut tree = self.tree(self.zxid()).clone();
        let mut zxid = self.zxid() + 1;
        let mut told = Events::new();
        let outcome = match op {
            Op::Multi { ops } => {
                let mut results = Vec::new();
                let mut refused = None;
                for (index, op) in ops.iter().enumerate() {
                    match write_one(&mut tree, &mut told, zxid, session, op) {
                        Ok(answer) => results.push(answer),
                        Err(code) => {
                            refused = Some(Refusal { code: code.to_owned(), failed: Some(index) });
                            break;
                        }
                    }
                }
                match refused {
                    Some(refusal) => {
                        if bug != Some(Bug::HalfMulti) {
                            tree = self.tree(self.zxid()).clone();
                            told.clear();
                        }
                        Outcome::Error(refusal)
                    }
                    None => Outcome::Ok(Answer { results: Some(results), ..Answer::default() }),
                }
            }
            Op::Close {} => {
                let mut owned: Vec<String> = tree
                    .iter()
                    .filter(|(_, node)| node.stat.ephemeral_owner == session)
                    .map(|(path, _)| path.clone())
                    .collect();
                if bug == Some(Bug::LeftEphemeral) {
                    owned.pop();
                }
                owned.iter().for_each(|path| remove(&mut tree, &mut told, zxid, path));
                Outcome::Ok(Answer::default())
            }
            op => match write_one(&mut tree, &mut told, zxid, session, op) {
                Ok(answer) => Outcome::Ok(answer),
                Err(code) => Outcome::Error(Refusal { code: code.to_owned(), failed: None }),
            },
        };
        match bug {
            Some(Bug::LostWrite) => self.states.push((self.tree(self.zxid()).clone(), Events::new())),
            Some(Bug::SharedZxid) if matches!(outcome, Outcome::Ok(_)) && self.zxid() > FIRST => {
                zxid -= 1;
                self.states.push((tree, told));
            }
            _ => self.states.push((tree, told)),
        }
        if bug == Some(Bug::DoneTwice) {
            self.write(session, op, None);
        }
        (zxid, outcome)
    }

    pub fn read(&self, zxid: i64, op: &Op) -> Outcome {
        let tree = self.tree(zxid);
        let (Op::Exists { path, .. } | Op::GetData { path, .. } | Op::GetChildren { path, .. }) = op else {
            return Outcome::Ok(Answer::default());
        };
        let Some(node) = tree.get(path) else {
            return Outcome::Error(Refusal { code: "NoNode".to_owned(), failed: None });
        };
        let stat = Some(node.stat);
        Outcome::Ok(match op {
            Op::GetData { .. } => Answer { data: Some(node.data.as_str().into()), stat, ..Answer::default() },
            Op::GetChildren { .. } => {
                let below = if path == "/" { "/".to_owned() } else { format!("{path}/") };
                let names = tree.keys().filter_map(|child| child.strip_prefix(&below));
                let names = names.filter(|name| !name.is_empty() && !name.contains('/'));
                Answer { children: Some(names.map(str::to_owned).collect()), stat, ..Answer::default() }
            }
            _ => Answer { stat, ..Answer::default() },
        })
    }
}

fn parent(path: &str) -> String {
    match path.rsplit_once('/') {
        Some(("", _)) | None => "/".to_owned(),
        Some((parent, _)) => parent.to_owned(),
    }
}

fn write_one(
    tree: &mut Tree,
    told: &mut Events,
    zxid: i64,
    session: i64,
    op: &Op,
) -> Result<Answer, &'static str> {
    let check = |node: &Node, version: i32| {
        if version == -1 || version == node.stat.version { Ok(()) } else { Err("BadVersion") }
    };
    match op {
        Op::Create { path, data, kind, sequential } => {
            let above = tree.get_mut(&parent(path)).ok_or("NoNode")?;
            let path = if *sequential { format!("{path}{:010}", above.created) } else { path.clone() };
            let is_ephemeral = above.stat.ephemeral_owner != 0;
            if tree.contains_key(&path) {
                return Err("NodeExists");
            }
            if is_ephemeral {
                return Err("NoChildrenForEphemerals");
            }
            let above = tree.get_mut(&parent(&path)).ok_or("NoNode")?;
            above.created += 1;
            above.stat.cversion += 1;
            above.stat.num_children += 1;
            above.stat.pzxid = zxid;
            let ephemeral_owner = if *kind == NodeKind::Ephemeral { session } else { 0 };
            let stat = Stat {
                czxid: zxid,
                mzxid: zxid,
                pzxid: zxid,
                version: 0,
                cversion: 0,
                ephemeral_owner,
                num_children: 0,
            };
            told.push((EventKind::NodeCreated, path.clone()));
            told.push((EventKind::NodeChildrenChanged, parent(&path)));
            tree.insert(path.clone(), Node { data: data.to_string(), stat, created: 0 });
            Ok(Answer { path: Some(path), stat: Some(stat), ..Answer::default() })
        }
        Op::Delete { path, version } => {
            let node = tree.get(path).ok_or("NoNode")?;
            check(node, *version)?;
            if node.stat.num_children > 0 {
                return Err("NotEmpty");
            }
            remove(tree, told, zxid, path);
            Ok(Answer::default())
        }
        Op::SetData { path, data, version } => {
            let node = tree.get_mut(path).ok_or("NoNode")?;
            check(node, *version)?;
            node.data = data.to_string();
            node.stat.version += 1;
            node.stat.mzxid = zxid;
            told.push((EventKind::NodeDataChanged, path.clone()));
            Ok(Answer { stat: Some(node.stat), ..Answer::default() })
        }
        Op::Check { path, version } => {
            check(tree.get(path).ok_or("NoNode")?, *version)?;
            Ok(Answer::default())
        }
        _ => Err("BadArguments"),
    }
}

fn remove(tree: &mut Tree, told: &mut Events, zxid: i64, path: &str) {
    tree.remove(path);
    if let Some(above) = tree.get_mut(&parent(path)) {
        above.stat.cversion += 1;
        above.stat.num_children -= 1;
        above.stat.pzxid = zxid;
    }
    told.push((EventKind::NodeDeleted, path.to_owned()));
    told.push((EventKind::NodeChildrenChanged, parent(path)));
}
