//! `ls`, `get`, `stat`, `tree` and `du`.

use std::cmp::Reverse;

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::json;
use zke_wire::path::name;
use zke_wire::{Request, Response, SessionId, Stat};

use super::document::{Node, acl_text};
use super::saved::Part;
use super::source::{OpenTree, Source};
use super::walk::{VisitedNode, not_listed, walk, warn_of_hidden};
use super::{count, path, sequence, wrong_answer};
use crate::output::{self, Format, PLAIN, bytes, cell, paint, table};
use crate::reach::ConnectOptions;
use crate::reach::session::refused;

#[derive(Args)]
pub struct Ls {
    /// The znode
    #[arg(default_value = "/", value_parser = path)]
    path: String,
    /// Also show size, children, time of the last change, and owner
    #[arg(short, long)]
    long: bool,
    /// List the paths of all descendants of the znode
    #[arg(short = 'R', short_alias = 'r', long)]
    recursive: bool,
    /// The order of the children
    #[arg(long, default_value = "name", conflicts_with = "recursive")]
    sort: Order,
    #[command(flatten)]
    source: Source,
}

#[derive(Args)]
pub struct Znode {
    /// The znode
    #[arg(value_parser = path)]
    path: String,
    #[command(flatten)]
    source: Source,
}

#[derive(Args)]
pub struct Tree {
    /// The znode
    #[arg(default_value = "/", value_parser = path)]
    path: String,
    /// Show only this many levels below the znode
    #[arg(short, long, value_name = "N")]
    depth: Option<usize>,
    #[command(flatten)]
    source: Source,
}

#[derive(Args)]
pub struct Du {
    /// Show this many subtrees
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
    /// Sort by the bytes of paths and data, or by the number of znodes
    #[arg(long, default_value = "bytes")]
    sort: Measure,
    /// Let the server count the znodes, without their bytes. This is fast for any size, because it compares at most 1,000 children [default depth: 1]
    #[arg(long, conflicts_with_all = ["backup", "at"])]
    count_only: bool,
    #[command(flatten)]
    tree: Tree,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Order {
    Name,
    /// By the number at the end of the name, so that the holder of a lock comes first. Other names come last
    Sequence,
}

#[derive(Clone, Copy, ValueEnum)]
enum Measure {
    Bytes,
    Nodes,
}

/// A node with the fields of ZooKeeper's Stat. Ids are text, because many readers of JSON round large numbers.
#[derive(Serialize)]
struct NodeWithStat<'a> {
    path: &'a str,
    #[serde(flatten)]
    stat: Option<Fields>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Fields {
    data_length: i32,
    num_children: i32,
    version: i32,
    cversion: i32,
    aversion: i32,
    ctime: String,
    mtime: String,
    czxid: String,
    mzxid: String,
    pzxid: String,
    ephemeral_owner: Option<String>,
}

#[derive(Serialize)]
struct Usage<'a> {
    path: &'a str,
    bytes: u64,
    nodes: u64,
}

impl Ls {
    pub async fn run(&self, place: &ConnectOptions, format: Format) -> Result<()> {
        let lines = |names: &[String]| {
            format.print(&names, || names.iter().map(|name| paint(PLAIN, name) + "\n").collect())
        };
        if !self.long && !self.recursive {
            let request = Request::GetChildren { path: self.path.clone(), watch: false, with_stat: false };
            let part = Part { root: &self.path, depth_max: 1, has_data: false };
            let answer = self.source.call(place, part, request).await?;
            let Response::Children { mut children } = answer.map_err(|code| not_listed(&self.path, code))?
            else {
                return wrong_answer();
            };
            children.sort_unstable();
            children.sort_by_key(|name| self.sort.rank(name));
            return lines(&children);
        }
        let found = list(place, &self.source, &self.path, (!self.recursive).then_some(1)).await?;
        if !self.long {
            return lines(&found.into_iter().skip(1).map(|node| node.path).collect::<Vec<_>>());
        }
        let mut nodes: Vec<_> = found.iter().skip(1).map(describe).collect();
        nodes.sort_by_key(|node| self.sort.rank(node.path));
        let row = |NodeWithStat { path, stat, .. }: &NodeWithStat<'_>| {
            let of = |field: fn(&Fields) -> String| cell(stat.as_ref().map(field));
            let cells = [
                (if self.recursive { path } else { name(path) }).to_owned(),
                of(|stat| stat.data_length.to_string()),
                of(|stat| stat.num_children.to_string()),
                of(|stat| stat.mtime.clone()),
                of(|stat| cell(stat.ephemeral_owner.as_ref())),
            ];
            (PLAIN, cells)
        };
        format
            .print(&nodes, || table(["NAME", "BYTES", "CHILDREN", "CHANGED", "OWNER"], nodes.iter().map(row)))
    }
}

impl Order {
    /// Returns the key for a stable sort of names that are already in alphabetical order.
    fn rank(self, name: &str) -> u32 {
        sequence::number(name).filter(|_| self == Self::Sequence).unwrap_or(u32::MAX)
    }
}

pub async fn get(place: &ConnectOptions, Znode { path, source }: &Znode, format: Format) -> Result<()> {
    let request = Request::GetData { path: path.to_owned(), watch: false };
    let Response::Data { data, stat } = read(place, source, path, request).await? else {
        return wrong_answer();
    };
    let bytes = data.clone().unwrap_or_default();
    if format == Format::Text && !output::is_terminal() {
        return output::write(&bytes);
    }
    let mut node = serde_json::to_value(Node::new(path.to_owned(), data))?;
    node["version"] = stat.version.into();
    format.print(&node, || match str::from_utf8(&bytes) {
        Ok(text) => output::printable(text.strip_suffix('\n').unwrap_or(text), "\n\t") + "\n",
        Err(_) => format!("{}\n", bytes.escape_ascii()),
    })
}

pub async fn stat(place: &ConnectOptions, Znode { path, source }: &Znode, format: Format) -> Result<()> {
    let request = Request::GetAcl { path: path.to_owned() };
    let Response::Acl { acl, stat } = read(place, source, path, request).await? else {
        return wrong_answer();
    };
    let node = NodeWithStat { path, stat: Some(fields(stat)), acl: Some(acl.iter().map(acl_text).collect()) };
    let text = serde_saphyr::to_string(&node)?;
    format.print(&node, || output::printable(&text, "\n"))
}

impl Tree {
    pub async fn run(&self, place: &ConnectOptions, format: Format) -> Result<()> {
        let found = list(place, &self.source, &self.path, self.depth).await?;
        format.print(&found.iter().map(describe).collect::<Vec<_>>(), || self.draw(&found))
    }

    /// Draws the tree from the last line to the first, so that it is known which nodes have a later sibling.
    fn draw(&self, found: &[VisitedNode]) -> String {
        let (mut lines, mut continues) = (Vec::new(), Vec::new());
        for node in found.iter().rev() {
            continues.resize(node.depth, false);
            let mut line = node.path.clone();
            if let Some((own, ancestors)) = continues.split_last_mut() {
                line = ancestors.iter().map(|continues| if *continues { "│   " } else { "    " }).collect();
                line = line + if *own { "├── " } else { "└── " } + name(&node.path);
                *own = true;
            }
            match node.stat {
                None => line += " (hidden by its ACL)",
                Some(stat) if stat.ephemeral_owner != 0 => line += " (ephemeral)",
                Some(stat) if stat.num_children > 0 && Some(node.depth) == self.depth => {
                    line += &format!(" (children: {})", stat.num_children);
                }
                Some(_) => {}
            }
            lines.push(paint(PLAIN, &line) + "\n");
        }
        lines.into_iter().rev().collect()
    }
}

impl Du {
    pub async fn run(&self, place: &ConnectOptions, format: Format) -> Result<()> {
        if self.count_only {
            return self.count(place, format).await;
        }
        let found = list(place, &self.tree.source, &self.tree.path, None).await?;
        let size = |usage: &Usage<'_>| match self.sort {
            Measure::Bytes => usage.bytes,
            Measure::Nodes => usage.nodes,
        };
        let mut largest = usages(&found, self.tree.depth.unwrap_or(usize::MAX));
        largest.sort_unstable_by_key(|usage| (Reverse(size(usage)), usage.path));
        largest.truncate(self.limit);
        let whole = largest.first().map_or(1, size);
        let row = |usage: &Usage<'_>| {
            let share = format!("{}%", size(usage) * 100 / whole);
            (PLAIN, [bytes(usage.bytes), usage.nodes.to_string(), share, usage.path.to_owned()])
        };
        format.print(&largest, || table(["SIZE", "ZNODES", "SHARE", "PATH"], largest.iter().map(row)))
    }

    async fn count(&self, place: &ConnectOptions, format: Format) -> Result<()> {
        let part = Part { root: &self.tree.path, depth_max: self.tree.depth.unwrap_or(1), has_data: false };
        let search =
            async |tree: &mut OpenTree<'_>| count::largest(tree, part.root, part.depth_max, self.limit).await;
        let counts = self.tree.source.read(place, part, search).await?;
        let result: Vec<_> =
            counts.iter().map(|(nodes, path)| json!({"path": path, "nodes": nodes})).collect();
        let rows = counts.into_iter().map(|(nodes, path)| (PLAIN, [nodes.to_string(), path]));
        format.print(&result, || table(["ZNODES", "PATH"], rows))
    }
}

/// Returns the sums of all subtrees down to `depth_max`.
fn usages(found: &[VisitedNode], depth_max: usize) -> Vec<Usage<'_>> {
    // For each depth: the bytes and nodes of the subtrees whose parent has not been visited yet.
    let mut sums: Vec<(u64, u64)> = Vec::new();
    let mut usages = Vec::new();
    for VisitedNode { path, depth, stat } in found.iter().rev() {
        sums.resize(depth + 2, (0, 0));
        let (bytes_below, nodes_below) = sums.pop().unwrap_or_default();
        let own_bytes = path.len() as u64 + stat.map_or(0, |stat| u64::from(stat.data_length.unsigned_abs()));
        let usage = Usage { path, bytes: bytes_below + own_bytes, nodes: nodes_below + 1 };
        sums[*depth].0 += usage.bytes;
        sums[*depth].1 += usage.nodes;
        usages.extend((*depth <= depth_max).then_some(usage));
    }
    usages
}

async fn read(place: &ConnectOptions, source: &Source, path: &str, request: Request) -> Result<Response> {
    let answer = source.call(place, Part { root: path, depth_max: 0, has_data: true }, request).await?;
    answer.map_err(|code| refused(&format!("read {path}"), code))
}

async fn list(
    place: &ConnectOptions,
    source: &Source,
    root: &str,
    depth: Option<usize>,
) -> Result<Vec<VisitedNode>> {
    let part = Part { root, depth_max: depth.unwrap_or(usize::MAX), has_data: false };
    let found = source.read(place, part, async |tree| walk(tree, root, part.depth_max).await).await?;
    warn_of_hidden(&found);
    Ok(found)
}

fn describe(node: &VisitedNode) -> NodeWithStat<'_> {
    NodeWithStat { path: &node.path, stat: node.stat.map(fields), acl: None }
}

fn fields(stat: Stat) -> Fields {
    Fields {
        data_length: stat.data_length,
        num_children: stat.num_children,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ctime: output::time(stat.ctime_ms),
        mtime: output::time(stat.mtime_ms),
        czxid: stat.czxid.to_string(),
        mzxid: stat.mzxid.to_string(),
        pzxid: stat.pzxid.to_string(),
        ephemeral_owner: (stat.ephemeral_owner != 0).then(|| SessionId(stat.ephemeral_owner).to_string()),
    }
}
