//! Operations of applications that take several requests: a current read, a short session, and a turn at a lock.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use zke_bench_results::Measurement;
use zke_client::Message;
use zke_test_client::Connection;
use zke_wire::{Acl, ErrorCode, Request, Response};

use crate::arguments::{Arguments, Op};
use crate::load::Load;
use crate::nodes::{create, create_all};
use crate::requests::prepare;
use crate::sessions::{call, open_all, open_one};
use crate::target::Target;
use crate::workload::{Requests, Workload};

const LOCK: &str = "/load-lock";
const EPHEMERAL_SEQUENTIAL: i32 = 3;

enum Client {
    Sync(Connection),
    Visit(Target),
    /// With the node that held the lock last.
    Lock(Connection, Rc<Cell<String>>),
}

pub async fn run(arguments: &Arguments) -> Result<Measurement> {
    let (workload, targets) = (Workload::new(arguments), arguments.targets());
    prepare(&workload, &targets[0]).await?;
    let connections = open_all(&targets, arguments.connections.get(), 1).await?;
    let (holder, mut clients) = (Rc::default(), Vec::new());
    for (mut connection, target) in connections.into_iter().zip(targets.into_iter().cycle()) {
        clients.push(match arguments.op {
            Op::Lock => {
                create_all(&mut connection, [create(LOCK.to_owned(), "".into())].into_iter()).await?;
                Client::Lock(connection, Rc::clone(&holder))
            }
            Op::Visit => connection.close().await.map(|()| Client::Visit(target))?,
            _ => Client::Sync(connection),
        });
    }
    Load::measure(arguments, workload, clients, drive).await
}

async fn drive(load: &Load, number: usize, mut client: Client) -> Result<()> {
    let mut requests = load.requests(number);
    while let Some(due) = load.next_due(Instant::now()).await? {
        match &mut client {
            Client::Sync(connection) => {
                succeed(connection, &Request::Sync { path: "/".to_owned() }).await?;
                read(load, &mut requests, connection).await?;
            }
            Client::Visit(target) => {
                let mut connection = open_one(target, 1).await?;
                read(load, &mut requests, &mut connection).await?;
                connection.close().await?;
            }
            Client::Lock(connection, holder) => {
                let path = acquire(connection).await?;
                ensure!(holder.replace(path.clone()) < path, "{path} got the lock out of turn");
                succeed(connection, &Request::Delete { path, version: -1 }).await?;
            }
        }
        load.completed(due, Instant::now());
    }
    match client {
        Client::Sync(connection) | Client::Lock(connection, _) => Ok(connection.close().await?),
        Client::Visit(_) => Ok(()),
    }
}

async fn read(load: &Load, requests: &mut Requests<'_>, connection: &mut Connection) -> Result<()> {
    let (asked, request) = requests.next();
    let result = call(connection, request).await?;
    ensure!(load.workload.is_correct(requests, asked, &result) == Ok(true), "a read returned {result:?}");
    Ok(())
}

/// Waits for the lock as ZooKeeper's recipe does, and returns the own node.
async fn acquire(connection: &mut Connection) -> Result<String> {
    let (path, acl) = (format!("{LOCK}/lock-"), vec![Acl::open()]);
    let queue = Request::Create { path, data: None, acl, flags: EPHEMERAL_SEQUENTIAL, with_stat: false };
    let Response::Create { path: own } = succeed(connection, &queue).await? else {
        bail!("a create returned no path")
    };
    let list = Request::GetChildren { path: LOCK.to_owned(), watch: false, with_stat: false };
    loop {
        let Response::Children { children } = succeed(connection, &list).await? else {
            bail!("{LOCK} has no list")
        };
        let paths = children.iter().map(|name| format!("{LOCK}/{name}"));
        let Some(path) = paths.filter(|path| *path < own).max() else { return Ok(own) };
        if call(connection, &Request::GetData { path, watch: true }).await? != Err(ErrorCode::NoNode) {
            ensure!(
                matches!(connection.next().await?, Message::Event { .. }),
                "a reply arrived without a request"
            );
        }
    }
}

async fn succeed(connection: &mut Connection, request: &Request) -> Result<Response> {
    call(connection, request).await?.with_context(|| format!("{request:?} was refused"))
}
