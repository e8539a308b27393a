//! A client connection for scenarios that send given requests. It never reconnects and sends no pings. The history
//! does not contain its requests.

use std::time::Duration;

use zke_client::{Conversation, Message, Reply};
use zke_consensus::AsyncRuntime;
use zke_consensus::transport::peer::FrameStream;
use zke_sim_runtime::SimRuntime;
use zke_wire::{ConnectRequest, ConnectResponse, Request};

use crate::client;
use crate::world::World;

pub struct Connection {
    stream: FrameStream,
    conversation: Conversation,
    pub granted: ConnectResponse,
}

impl Connection {
    /// Requests a session. Returns `None` if the member does not answer.
    pub async fn open(world: &World, client: usize, member: usize, asked: ConnectRequest) -> Option<Self> {
        let (stream, conversation, granted) = client::open(world, client, member, asked).await?;
        Some(Self { stream, conversation, granted })
    }

    /// Sends all requests in one write, so that the member reads them together. Returns false if the connection is
    /// closed.
    pub async fn send(&mut self, requests: &[Request]) -> bool {
        for request in requests {
            self.conversation.send(request).expect("a scenario limits its pending requests");
        }
        self.stream.outgoing.send(self.conversation.outgoing.split().freeze()).await.is_ok()
    }

    /// Waits for bytes and returns the replies that they complete, or `None` if the connection is closed. Watch events
    /// are dropped. No data is lost if the call is cancelled.
    pub async fn receive(&mut self) -> Option<Vec<Reply>> {
        let chunk = self.stream.incoming.recv().await?;
        self.conversation.incoming.extend_from_slice(&chunk);
        let mut replies = Vec::new();
        while let Some(message) = self.conversation.take().expect("a server answers each request in order") {
            if let Message::Reply(reply) = message {
                replies.push(reply);
            }
        }
        Some(replies)
    }

    /// Reads until `expected` watch events have arrived, or the connection is closed. Returns their number.
    pub async fn count_events(&mut self, expected: usize) -> usize {
        let mut events = 0;
        while events < expected
            && let Some(chunk) = self.stream.incoming.recv().await
        {
            self.conversation.incoming.extend_from_slice(&chunk);
            while let Some(message) = self.conversation.take().expect("a server sends valid frames") {
                events += usize::from(matches!(message, Message::Event { .. }));
            }
        }
        events
    }

    /// Sends all requests in one write and returns their replies. Some are missing if the connection is closed first.
    pub async fn call(&mut self, requests: &[Request]) -> Vec<Reply> {
        let mut replies = Vec::new();
        if self.send(requests).await {
            while self.conversation.unanswered() > 0 {
                let Some(received) = self.receive().await else { break };
                replies.extend(received);
            }
        }
        replies
    }

    /// Whether the member closes the connection in time, without sending anything more.
    pub async fn closes_within(&mut self, deadline: Duration) -> bool {
        matches!(SimRuntime::timeout(deadline, self.receive()).await, Ok(None))
    }
}
