//! Generates the requests and checks their replies.
//!
//! The requests of get and set are created once before the load, so that the server is measured and
//! not this program's allocator. Each connection uses its own sequence of random numbers, which is
//! the same in each run.

use bytes::{BufMut, Bytes, BytesMut};
use zke_wire::{ErrorCode, Request, Response};

use crate::arguments::{Arguments, Op};
use crate::nodes::create;

/// The number of sets in ten requests of the mixed load.
const MIXED_SETS_OF_TEN: u32 = 1;

/// The existing nodes, and the requests for them.
pub struct Workload {
    /// Whether the requests create new nodes.
    creates: bool,
    sets_of_ten: u32,
    folder: String,
    gets: Vec<Request>,
    sets: Vec<Request>,
    /// The bytes that follow the key in the data of each node.
    filler: Bytes,
}

/// A pending request, for checking its reply.
#[derive(Debug, Clone, Copy)]
pub enum Pending {
    Get {
        key: usize,
    },
    Set,
    /// A create. `number` counts the new nodes of one connection.
    Create {
        number: u64,
    },
}

/// The requests of one connection.
pub struct Requests<'a> {
    workload: &'a Workload,
    /// The parent of the nodes that this connection creates.
    folder: String,
    created: u64,
    random: u64,
    /// The only request that is built again for each use.
    create: Request,
}

impl Workload {
    pub fn new(arguments: &Arguments) -> Workload {
        let bytes = arguments.bytes as usize;
        // Each data size has its own nodes, so that a run can reuse those of earlier runs.
        let folder = format!("/load-{bytes}");
        let filler: Bytes = (0..bytes - size_of::<u64>()).map(|at| (at % 251) as u8).collect();
        let paths = || (0..arguments.keys.get()).map(|key| format!("{folder}/{key:06}"));
        let get = |path| Request::GetData { path, watch: false };
        let set = |(key, path)| Request::SetData { path, data: Some(data(key, &filler)), version: -1 };
        let (gets, sets) = (paths().map(get).collect(), paths().enumerate().map(set).collect());
        let sets_of_ten = match arguments.op {
            Op::Set => 10,
            Op::Mixed => MIXED_SETS_OF_TEN,
            _ => 0,
        };
        Workload { creates: arguments.op == Op::Create, sets_of_ten, folder, gets, sets, filler }
    }

    /// Creates the parent of all other nodes.
    pub fn folder(&self) -> Request {
        create(self.folder.clone(), Bytes::new())
    }

    /// The requests that create all nodes, in order.
    pub fn nodes(&self) -> impl Iterator<Item = Request> {
        self.sets.iter().filter_map(|set| match set {
            Request::SetData { path, data: Some(data), .. } => Some(create(path.clone(), data.clone())),
            _ => None,
        })
    }

    /// Reads the node that is created last. If it exists, all others exist too.
    pub fn last_node(&self) -> Option<Request> {
        match self.gets.last()? {
            Request::GetData { path, .. } => Some(Request::Exists { path: path.clone(), watch: false }),
            _ => None,
        }
    }

    /// The requests of connection `number`. `run` must differ for each run on the same ensemble.
    pub fn requests(&self, number: usize, run: u64) -> Requests<'_> {
        let folder = format!("/load-{run}-{number}");
        let data = data(number, &self.filler);
        Requests {
            workload: self,
            create: create(String::new(), data),
            folder,
            created: 0,
            random: 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(number as u64 + 1),
        }
    }

    pub fn is_data_of(&self, key: usize, data: &[u8]) -> bool {
        data.strip_prefix(&(key as u64).to_be_bytes()).is_some_and(|filler| filler == self.filler)
    }

    /// Whether the reply to `asked` is correct. Returns `Err` if the server returned an error.
    pub fn is_correct(
        &self,
        requests: &Requests<'_>,
        asked: Pending,
        result: &Result<Response, ErrorCode>,
    ) -> Result<bool, ErrorCode> {
        let len = size_of::<u64>() + self.filler.len();
        Ok(match (asked, result.as_ref().map_err(|code| *code)?) {
            (Pending::Get { key }, Response::Data { data: Some(data), .. }) => self.is_data_of(key, data),
            (Pending::Set, Response::Stat(stat)) => usize::try_from(stat.data_length) == Ok(len),
            (Pending::Create { number }, Response::Create { path }) => *path == requests.path(number),
            _ => false,
        })
    }
}

impl Requests<'_> {
    /// Creates the parent for the nodes of this connection, if it creates any.
    pub fn folder(&self) -> Option<Request> {
        self.workload.creates.then(|| create(self.folder.clone(), Bytes::new()))
    }

    pub fn next(&mut self) -> (Pending, &Request) {
        if self.workload.creates {
            return self.next_create();
        }
        let key = self.draw() as usize % self.workload.gets.len();
        match self.draw() % 10 < self.workload.sets_of_ten {
            true => (Pending::Set, &self.workload.sets[key]),
            false => (Pending::Get { key }, &self.workload.gets[key]),
        }
    }

    fn next_create(&mut self) -> (Pending, &Request) {
        let number = self.created;
        self.created += 1;
        let new = self.path(number);
        if let Request::Create { path, .. } = &mut self.create {
            *path = new;
        }
        (Pending::Create { number }, &self.create)
    }

    fn path(&self, number: u64) -> String {
        format!("{}/{number:08}", self.folder)
    }

    /// Returns a random number. Xorshift is random enough to choose nodes, and takes two nanoseconds.
    fn draw(&mut self) -> u32 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 32) as u32
    }
}

fn data(key: usize, filler: &[u8]) -> Bytes {
    let mut data = BytesMut::with_capacity(size_of::<u64>() + filler.len());
    data.put_u64(key as u64);
    data.put_slice(filler);
    data.freeze()
}
