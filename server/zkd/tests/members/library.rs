//! Three members with a client library that shares no code with the server.

use std::time::Duration;

use anyhow::Result;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use zookeeper_client::{Acls, Client, CreateMode, Error, EventType};

use crate::ensemble::Members;

const SESSION: Duration = Duration::from_secs(30);

#[test]
fn a_client_library_keeps_its_session_its_data_and_its_watch_while_each_member_is_killed() -> Result<()> {
    let mut members = Members::start();
    let scene = async {
        let client = Client::connector().with_session_timeout(SESSION).connect(&members.hosts()).await?;
        client.create("/own", b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await?;
        let (_, watch) = client.check_and_watch_stat("/later").await?;
        for member in 0..3 {
            let data = member.to_string().into_bytes();
            until_connected(async || client.set_data("/own", &data, None).await).await?;
            members[member].kill()?;
            let (read, stat) = until_connected(async || client.get_data("/own").await).await?;
            assert_eq!((read, stat.ephemeral_owner), (data, client.session_id().0));
            members[member].start()?;
        }
        until_connected(async || {
            client.mkdir("/later", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await
        })
        .await?;
        assert_eq!(watch.changed().await.event_type, EventType::NodeCreated);
        Ok(())
    };
    Runtime::new()?.block_on(async { timeout(4 * SESSION, scene).await? })
}

/// Repeats a request whose connection was lost. The library reports errors of the socket as `Custom`.
async fn until_connected<T>(request: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    loop {
        match request().await {
            Err(Error::ConnectionLoss | Error::Custom(_)) => {}
            outcome => return outcome,
        }
    }
}
