//! The nodes of a benchmark, and which of them gets an operation.
//!
//! Dynamo 6.4. The ring is read once: a benchmark neither retries nor avoids a node that fails, it counts the failures.
//!
//! Invariant: with client-driven coordination every operation goes to a primary of its key.

use super::workload::{BenchOperation, Workload};
use crate::arguments::Server;
use crate::arguments::bench::{Bench, Coordination};
use crate::connection::{Connection, WrongNode};
use anyhow::Context as _;
use rejoin_client::placement::{RoutingTable, scheme_of, url};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone)]
pub struct Routes {
    pub bucket: BucketName,
    pub urls: Vec<Arc<str>>,
    /// With client-driven coordination: the ring, whose targets are `urls`, and the bucket's N.
    ring: Option<(Arc<RoutingTable>, u8)>,
}

impl Routes {
    pub fn new(
        bench: &Bench,
        ring: proto::RingResponse,
        n: u8,
        server: &Server,
    ) -> anyhow::Result<Self> {
        let is_client_driven = bench.load.coordination == Coordination::Client;
        anyhow::ensure!(
            bench.via.is_empty() || !is_client_driven,
            "with --coordination client or --calls library the ring chooses the nodes; leave out --via"
        );
        let answered = server.server.as_str().into();
        let table = RoutingTable::of(ring, &answered, &BTreeMap::new())?;
        let scheme = scheme_of(&server.server);
        let urls = match &bench.via[..] {
            [] => table.targets().map(|(_, it)| Arc::clone(&it.url)).collect(),
            via => via.iter().map(|address| url(address, scheme)).collect(),
        };
        Ok(Self {
            bucket: BucketName::new(&bench.bucket)?,
            urls,
            ring: is_client_driven.then_some((Arc::new(table), n)),
        })
    }

    /// The same routes to another bucket.
    pub fn for_bucket(&self, bucket: &str) -> anyhow::Result<Self> {
        Ok(Self {
            bucket: BucketName::new(bucket)?,
            ..self.clone()
        })
    }

    /// Warns of each member whose address leads to another node: the results are then not those of the whole cluster.
    pub async fn warn_of_wrong_nodes(members: &[proto::Member], server: &Server) {
        for member in members {
            let url = url(&member.address, scheme_of(&server.server));
            // A node that cannot be reached is reported when the clients connect.
            if let Ok(connection) = Connection::open_at(&url, server).await
                && let Err(error) = connection.check_node(&member.node).await
                && error.is::<WrongNode>()
            {
                errln!("warning: {error}");
            }
        }
    }

    /// The connections of one client: to all nodes, or to the one whose turn it is.
    pub async fn connect(&self, client: usize, server: &Server) -> anyhow::Result<Vec<Connection>> {
        let urls = match self.ring {
            Some(_) => &self.urls[..],
            None => std::slice::from_ref(&self.urls[client % self.urls.len()]),
        };
        let mut connections = Vec::new();
        for url in urls {
            let connection = Connection::open_at(url, server).await;
            connections
                .push(connection.context("connecting the clients (--via chooses the nodes)")?);
        }
        Ok(connections)
    }

    /// Which of a client's connections gets an operation. `turn` spreads the load over its primaries.
    pub fn connection_for(
        &self,
        operation: &BenchOperation,
        workload: &Workload,
        turn: usize,
    ) -> usize {
        let Some((table, n)) = &self.ring else {
            return 0;
        };
        let placed = workload.placed_bytes(operation.key());
        let key = Key::new(self.bucket.clone(), placed).expect("the keys are short");
        let primaries = table.primaries(&key, *n);
        let primary = match operation {
            // Any other node would forward it there.
            BenchOperation::Increment { .. } => &primaries[0],
            _ => &primaries[turn % primaries.len()],
        };
        let place = table.targets().position(|(node, _)| node == primary);
        place.expect("the table has a target for every owner")
    }
}
