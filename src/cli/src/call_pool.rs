//! Spreads the many small calls of a bulk job over several connections to one address, and pipelines them.
//!
//! A node limits the requests of one connection, and a unary call costs both sides more than a pipelined one.
//!
//! Invariant: a call ends by its deadline, and is sent once.

use crate::arguments::Server;
use crate::connection::Connection;
use rejoin_client::pipeline::CallPipeline;
use rejoin_core::limits::CLIENT_REQUESTS_PER_NODE_MAX;
use rejoin_wire::pipeline::UnaryRequest;
use std::cell::Cell;
use std::time::{Duration, Instant};
use tonic::Status;

const CONNECTIONS: usize = 4;
/// The calls that a pool can have in flight without queueing any.
pub const POOLED_CALLS_MAX: usize = CONNECTIONS * CLIENT_REQUESTS_PER_NODE_MAX;

/// Connections to the node that the command line names.
pub struct CallPool {
    connections: Vec<PooledConnection>,
    timeout: Duration,
    /// Only unary calls print their steps.
    is_traced: bool,
}

struct PooledConnection {
    connection: Connection,
    pipeline: CallPipeline,
    in_flight: Cell<usize>,
}

impl CallPool {
    pub async fn open(server: &Server, is_traced: bool) -> anyhow::Result<Self> {
        let mut connections = Vec::new();
        for _ in 0..CONNECTIONS {
            let connection = Connection::open(server).await?.with_trace(is_traced);
            connections.push(PooledConnection {
                pipeline: connection.pipeline(),
                connection,
                in_flight: Cell::new(0),
            });
        }
        Ok(Self {
            connections,
            timeout: Duration::from_millis(server.timeout_ms),
            is_traced,
        })
    }

    /// For requests that cannot be pipelined.
    pub fn first(&self) -> &Connection {
        &self.connections[0].connection
    }

    /// Uses the first connection that has room, so that calls share messages. Await it to its end, or its slot stays taken.
    pub async fn call<Q: UnaryRequest>(&self, request: &Q) -> Result<Q::Response, Status> {
        let has_room = |it: &&PooledConnection| it.in_flight.get() < CLIENT_REQUESTS_PER_NODE_MAX;
        let pooled = self
            .connections
            .iter()
            .find(has_room)
            .unwrap_or(&self.connections[0]);
        let others = pooled.in_flight.replace(pooled.in_flight.get() + 1);
        let pipelined = self.pipelined(&pooled.pipeline, request, others > 0).await;
        let outcome = match pipelined {
            Some(outcome) => outcome,
            None => pooled.connection.unary(request.clone()).await,
        };
        pooled.in_flight.update(|count| count - 1);
        outcome
    }

    /// `None`: the call was not made.
    async fn pipelined<Q: UnaryRequest>(
        &self,
        pipeline: &CallPipeline,
        request: &Q,
        is_concurrent: bool,
    ) -> Option<Result<Q::Response, Status>> {
        if self.is_traced {
            return None;
        }
        let call = pipeline.call(request, Instant::now() + self.timeout, is_concurrent);
        let late = |_| {
            Some(Err(Status::deadline_exceeded(
                "the node did not answer in time",
            )))
        };
        tokio::time::timeout(self.timeout, call)
            .await
            .unwrap_or_else(late)
    }
}
