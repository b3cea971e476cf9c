//! The clients that wait for a shard's replies.
//!
//! Invariant: an id is used once, and its reply is of the kind that its request asked for.

use rejoin_core::names::ClientId;
use std::any::Any;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The channel of each request that has no reply yet, whatever its kind.
#[derive(Default)]
pub struct WaitingClients {
    used: u64,
    channels: HashMap<ClientId, Box<dyn Any + Send + Sync>>,
    /// One get or put at a time is timed, from its start to its reply.
    timed: Option<(ClientId, Instant)>,
    usual_time: Duration,
}

impl WaitingClients {
    pub fn add<T: Send + 'static>(&mut self, channel: oneshot::Sender<T>) -> ClientId {
        self.used += 1;
        let client = ClientId(self.used);
        self.channels.insert(client, Box::new(channel));
        client
    }

    /// The same for a get or a put.
    pub fn add_timed<T: Send + 'static>(&mut self, channel: oneshot::Sender<T>) -> ClientId {
        let client = self.add(channel);
        self.timed.get_or_insert_with(|| (client, Instant::now()));
        client
    }

    /// How long recent gets and puts have taken once they were started.
    pub fn usual_time(&self) -> Duration {
        self.usual_time
    }

    /// The outcome is dropped if the client has disconnected.
    pub fn reply<T: 'static>(&mut self, client: ClientId, outcome: T) {
        if let Some((_, since)) = self.timed.take_if(|(timed, _)| *timed == client) {
            self.usual_time = (self.usual_time * 3 + since.elapsed()) / 4;
        }
        if let Some(channel) = self.channels.remove(&client) {
            let channel: Box<oneshot::Sender<T>> = channel
                .downcast()
                .expect("a reply is of its request's kind");
            drop(channel.send(outcome));
        }
    }
}
