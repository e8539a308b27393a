//! A bridge with one network namespace per member. Clients are directly on the bridge.
//!
//! A link can be blocked in one direction: packets from one address are dropped silently where they
//! arrive.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;

use crate::program::Program;

pub const CLIENT_PORT: u16 = 2181;
pub const HTTP_PORT: u16 = 8080;

/// The source of packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Member(usize),
    Clients,
}

#[derive(Debug)]
pub struct Network {
    members: usize,
}

impl Network {
    /// Creates the network in the namespace of this process, which must be empty.
    pub fn build(members: usize) -> Result<Network> {
        ip("link add bridge0 type bridge")?;
        ip(&format!("addr add {}/24 dev bridge0", Side::Clients.address()))?;
        ip("link set bridge0 up")?;
        for member in 0..members {
            let (name, address) = (namespace(member), Side::Member(member).address());
            ip(&format!("netns add {name}"))?;
            ip(&format!("link add {name} type veth peer name eth0 netns {name}"))?;
            ip(&format!("link set {name} master bridge0 up"))?;
            ip(&format!("-n {name} link set lo up"))?;
            ip(&format!("-n {name} addr add {address}/24 dev eth0"))?;
            ip(&format!("-n {name} link set eth0 up"))?;
        }
        Ok(Network { members })
    }

    /// The prefix of a command line that runs a program in a member's network namespace.
    pub fn inside(&self, member: usize) -> [String; 3] {
        ["nsenter".to_owned(), format!("--net=/run/netns/{}", namespace(member)), "--".to_owned()]
    }

    pub fn client_address(&self, member: usize) -> SocketAddr {
        SocketAddr::from((Side::Member(member).address(), CLIENT_PORT))
    }

    pub fn http_address(&self, member: usize) -> SocketAddr {
        SocketAddr::from((Side::Member(member).address(), HTTP_PORT))
    }

    /// The `server.N` lines of all members.
    pub fn server_lines(&self) -> Vec<String> {
        let line = |member| {
            let address = Side::Member(member).address();
            format!("server.{}={address}:2888:3888:participant;{CLIENT_PORT}", member + 1)
        };
        (0..self.members).map(line).collect()
    }

    /// Drops all packets to these members, and their packets to the other members.
    pub fn unplug(&self, members: &[usize]) -> Result<()> {
        (0..self.members).try_for_each(|to| match members.contains(&to) {
            true => self.filter(to, "-A INPUT -i eth0 -j DROP"),
            false => members.iter().try_for_each(|from| self.cut(Side::Member(*from), to)),
        })
    }

    /// Drops all packets from `from` to `to`.
    pub fn cut(&self, from: Side, to: usize) -> Result<()> {
        self.filter(to, &format!("-A INPUT -s {} -j DROP", from.address()))
    }

    /// Drops the packets that arrive at this member's port for members. Its own calls still work.
    pub fn block_calls_to(&self, member: usize) -> Result<()> {
        self.filter(member, "-A INPUT -p tcp --dport 2888 -j DROP")
    }

    /// Resets the connections of clients to this member when they next send data.
    pub fn reset_clients(&self, member: usize) -> Result<()> {
        let from = Side::Clients.address();
        self.filter(member, &format!("-A INPUT -s {from} -p tcp -j REJECT --reject-with tcp-reset"))
    }

    /// Drops a part of the packets that other members send to this one. TCP sends them again, so
    /// the links become slow and irregular.
    pub fn lose(&self, to: usize, probability: f64) -> Result<()> {
        let rule =
            format!("-A INPUT -p tcp -m statistic --mode random --probability {probability:.2} -j DROP");
        self.filter(to, &rule)
    }

    /// Removes all blocks and packet losses.
    pub fn heal(&self) -> Result<()> {
        (0..self.members).try_for_each(|member| self.heal_member(member))
    }

    pub fn heal_member(&self, member: usize) -> Result<()> {
        self.filter(member, "-F INPUT")
    }

    fn filter(&self, member: usize, rule: &str) -> Result<()> {
        let [nsenter, arguments @ ..] = self.inside(member);
        Program::new(nsenter).args(arguments).args(["iptables", "--wait"]).args(rule.split(' ')).run()
    }
}

impl Side {
    /// An address from the range for documentation. No packet leaves these namespaces.
    pub fn address(self) -> Ipv4Addr {
        match self {
            Side::Member(member) => Ipv4Addr::new(192, 0, 2, u8::try_from(member + 1).unwrap_or(u8::MAX)),
            Side::Clients => Ipv4Addr::new(192, 0, 2, 254),
        }
    }
}

fn namespace(member: usize) -> String {
    format!("m{member}")
}

fn ip(line: &str) -> Result<()> {
    Program::new("ip").args(line.split(' ')).run()
}
