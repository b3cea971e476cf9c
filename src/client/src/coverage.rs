//! Checks who answers at the addresses that a watch follows.
//!
//! A node reports only its own replicas. If several members' addresses lead to one node, as behind a load balancer, the
//! others are never heard. That is harmless while fewer than N are affected, because every key has a replica elsewhere.
//! With replicas per zone, N counts those of all zones.
//!
//! Invariant: an address that does not answer counts as a member that is down, and never ends a watch.

use crate::copy_counts;
use crate::error::Error;
use crate::membership::{Membership, ring};
use crate::node_channel::NodeChannel;
use crate::placement::RoutingTable;
use crate::retry::judge_get;
use bytes::Bytes;
use rejoin_core::limits::CLIENT_RING_TIMEOUT_MS;
use rejoin_core::names::{BucketName, Key};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The node that answers at each followed address.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    /// Never held over an await.
    answered: Mutex<BTreeMap<Arc<str>, String>>,
}

impl Coverage {
    /// Asks who answers at `url`. Refuses with `WRONG_NODE` if the watch would miss some keys of the bucket.
    pub async fn check(
        &self,
        membership: &Membership,
        line: &NodeChannel,
        url: &Arc<str>,
        bucket: &str,
    ) -> Result<(), Error> {
        let answer = ring(line).await;
        let node = answer.map_err(|status| judge_get(&status).error)?.node;
        let table = membership.placement();
        if !table.targets().any(|(member, _)| member.as_str() == node) {
            let message = format!("{url} leads to {node}, which is not a member");
            return Err(Error::Unanswered { message });
        }
        let unreached = self.record(&table, url, node);
        if unreached == 0 {
            return Ok(());
        }
        let name = BucketName::new(bucket);
        let Ok(key) = name.and_then(|name| Key::new(name, Bytes::from_static(b"any"))) else {
            return Ok(()); // The node refuses a watch of such a name.
        };
        let deadline = Instant::now() + Duration::from_millis(CLIENT_RING_TIMEOUT_MS);
        if unreached < usize::from(copy_counts::of(membership, &key, deadline).await?.n) {
            return Ok(());
        }
        Err(Error::Refused {
            reason: "WRONG_NODE".to_owned(),
            message: format!(
                "the addresses of {unreached} members lead to other nodes, so a watch would miss changes; give each node its own `advertise_client`"
            ),
        })
    }

    /// Records that the stream of an address has ended. Another node may answer there next time.
    pub fn forget(&self, url: &str) {
        self.answered().remove(url);
    }

    /// Records an answer, and returns the number of members that no address can lead to.
    fn record(&self, table: &RoutingTable, url: &Arc<str>, node: String) -> usize {
        let mut answered = self.answered();
        answered.insert(Arc::clone(url), node);
        let urls: BTreeSet<&Arc<str>> = table.targets().map(|(_, target)| &target.url).collect();
        answered.retain(|url, _| urls.contains(url));
        // A member whose address is not known yet is like one that is down.
        let addressed: Vec<&str> = table
            .targets()
            .filter(|(_, target)| target.node.is_some())
            .map(|(_, target)| &*target.url)
            .collect();
        let reached: BTreeSet<&str> = addressed
            .iter()
            .map(|url| answered.get(*url).map_or(*url, String::as_str))
            .collect();
        addressed.len() - reached.len()
    }

    fn answered(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, String>> {
        self.answered.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
