//! Fetches all of another node's data for one key, through its peer listener.
//!
//! Changes nothing there.
//!
//! Invariant: another node's response is decoded within the usual object limits before it is shown.

use super::server::Node;
use crate::cluster::peer_client::client;
use crate::ops::inspect::{Inspected, Inspector};
use rejoin_core::names::{Key, NodeId};
use rejoin_wire::inspection::{decode, encode_request};
use std::sync::Arc;
use std::time::Duration;

/// How long another node may take to answer.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);

impl Node {
    pub fn inspector(&self) -> Inspector {
        Inspector {
            shard_router: self.shard_router().clone(),
            store: self.store.clone(),
            membership: Arc::clone(&self.membership),
        }
    }

    /// Another node's data for a key, or why it could not be fetched.
    pub async fn inspect_at(&self, node: &NodeId, key: &Key) -> Result<Inspected, String> {
        let link = self.peers.link(node);
        let Some(channel) = link.and_then(|link| link.channel()) else {
            return Err("not connected".to_owned());
        };
        let mut client = client(channel);
        let asked = client.inspect(encode_request(key));
        let reply = match tokio::time::timeout(INSPECT_TIMEOUT, asked).await {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(status)) => return Err(status.message().to_owned()),
            Err(_) => return Err(format!("no answer within {INSPECT_TIMEOUT:?}")),
        };
        let decoded = decode(reply).map_err(|error| error.to_string())?;
        let (object, replaced, actor, hints) = decoded;
        Ok(Inspected {
            object,
            actor,
            replaced,
            hints,
        })
    }
}
