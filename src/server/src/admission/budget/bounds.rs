//! Limits on unread response bytes, per connection and in total, and the errors for exceeding them.
//!
//! Counts nothing. The numbers and their reasons are in `limits::transport`.
//!
//! Invariant: a connection that has read everything may have a full load of requests under way.

use crate::reason::Reason;
use crate::status::too_many;
use rejoin_core::limits::transport::{
    ARRIVING_BYTES_MAX, ARRIVING_NODE_BYTES, ARRIVING_NODE_BYTES_MAX, PEER_ARRIVING_BYTES_MAX,
    PEER_UNREAD_BYTES, PEER_UNREAD_LOOKS_MAX, PEER_UNREAD_NODE_BYTES, UNREAD_BYTES,
    UNREAD_BYTES_MAX, UNREAD_LOOKS_MAX, UNREAD_NODE_BYTES, UNREAD_NODE_BYTES_MAX,
    UNREAD_PROMISED_BYTES,
};
use tonic::Status;

/// The limits of a budget.
#[derive(Debug, Clone, Copy)]
pub struct BudgetBounds {
    /// Per connection, when admitting a request; includes the allowance for its requests in flight.
    pub connection: usize,
    /// Per connection, including the response that has just been built.
    pub connection_max: usize,
    /// The total above which each connection gets only its share of the remainder.
    pub node: usize,
    /// The limit for all connections together.
    pub node_max: usize,
    /// The allowance for the response of each request in flight.
    pub promised: usize,
    /// Consecutive checks without progress before a connection is closed.
    pub looks: u32,
}

impl BudgetBounds {
    pub const CLIENTS: Self = Self {
        connection: UNREAD_BYTES,
        connection_max: UNREAD_BYTES_MAX,
        node: UNREAD_NODE_BYTES,
        node_max: UNREAD_NODE_BYTES_MAX,
        promised: UNREAD_PROMISED_BYTES,
        looks: UNREAD_LOOKS_MAX,
    };
    /// The limits for incoming requests, which count until they are answered.
    pub const REQUESTS: Self = Self {
        connection: ARRIVING_BYTES_MAX,
        connection_max: ARRIVING_BYTES_MAX,
        node: ARRIVING_NODE_BYTES,
        node_max: ARRIVING_NODE_BYTES_MAX,
        promised: 0,
        looks: UNREAD_LOOKS_MAX,
    };
    /// The same for requests from other nodes.
    pub const PEER_REQUESTS: Self = Self {
        connection: PEER_ARRIVING_BYTES_MAX,
        connection_max: PEER_ARRIVING_BYTES_MAX,
        node: 2 * PEER_ARRIVING_BYTES_MAX,
        node_max: 4 * PEER_ARRIVING_BYTES_MAX,
        promised: 0,
        looks: PEER_UNREAD_LOOKS_MAX,
    };
    /// Nodes are few, known, and bounded by their queues already.
    pub const PEERS: Self = Self {
        connection: PEER_UNREAD_BYTES,
        connection_max: PEER_UNREAD_NODE_BYTES,
        node: PEER_UNREAD_NODE_BYTES,
        node_max: 2 * PEER_UNREAD_NODE_BYTES,
        promised: UNREAD_PROMISED_BYTES,
        looks: PEER_UNREAD_LOOKS_MAX,
    };
}

/// Why the budget refused a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unread {
    #[error(
        "this connection has {unread} bytes of unread responses, counting requests in progress, \
         and the limit is {max}; read them, then retry"
    )]
    Here { unread: usize, max: usize },
    #[error(
        "the connections of this node have {unread} bytes of unread responses, the limit is \
         {max}, and this connection has used its share; read its responses and retry, or use \
         another node"
    )]
    Everywhere { unread: usize, max: usize },
}

/// The client has too many unread responses.
pub fn of_unread(why: Unread) -> Status {
    too_many(Reason::UnreadAnswers, why)
}

/// One connection, or all together, exceed the request budget. The request was not processed.
pub fn of_arrival(why: Unread) -> Status {
    let error = match why {
        Unread::Here { unread, max } => format!(
            "this connection has requests of {unread} bytes under way, and the limit is {max}; \
             wait for some responses, then retry"
        ),
        Unread::Everywhere { unread, max } => format!(
            "the connections of this node have requests of {unread} bytes under way, the limit is \
             {max}, and this connection has used its share; retry after a pause, or at another \
             node"
        ),
    };
    too_many(Reason::Overloaded, error)
}
