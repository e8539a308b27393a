//! A reader that stays connected to a suspended member. Its request is pending when the member resumes.
//!
//! It reads a node that a writer changed through other members during the suspension. An older value in the reply is
//! stale. A closed connection is a correct result too.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;
use zke_bench_results::Seen;
use zke_client::{ClientError, Message, Reply, new_session};
use zke_test_client::Connection;
use zke_wire::{Request, Response};

use crate::writer::number_in;

/// Time limit for a resumed member to answer or to close the connection, after the end of the run.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

pub struct Witness {
    connection: Connection,
    acknowledged: u64,
    is_asking: bool,
}

impl Witness {
    pub async fn new(server: SocketAddr, session_timeout_ms: u16) -> Result<Witness, ClientError> {
        let connection = Connection::open(server, &new_session(session_timeout_ms.into()), 1).await?;
        Ok(Witness { connection, acknowledged: 0, is_asking: false })
    }

    /// Requests the data of `node`, whose last acknowledged value is `acknowledged`.
    pub async fn ask(&mut self, node: &str, acknowledged: u64) {
        self.acknowledged = acknowledged;
        let asked = self.connection.send(&Request::GetData { path: node.to_owned(), watch: false }).is_ok();
        // If the member has ended, the result is that there was no reply.
        self.is_asking = asked && self.connection.flush().await.is_ok();
    }

    pub async fn end(mut self) -> Seen {
        if !self.is_asking {
            return Seen::Nothing;
        }
        match timeout(ANSWER_LIMIT, self.connection.next()).await {
            Ok(Ok(Message::Reply(Reply { result: Ok(Response::Data { data, .. }), .. }))) => {
                match number_in(data.as_deref()) < self.acknowledged {
                    true => Seen::Stale,
                    false => Seen::Fresh,
                }
            }
            _ => Seen::Nothing,
        }
    }
}
