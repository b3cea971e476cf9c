//! What every node knows of the whole cluster: its buckets, plugins, nodes, and the membership change that is in progress (Dynamo
//! 4.8.1).
//!
//! Held by every node, merged with whatever a peer holds, without a leader. Does not send messages.
//!
//! Invariant: merging is commutative, associative and idempotent, so all nodes end with the same rows.

pub mod catalog;
pub mod departure;
pub mod facts;
pub mod first_disks;
pub mod grade;
pub mod incident;
pub mod journal;
pub mod ledger;
pub mod origin;
pub mod overruled;
pub mod row;
pub mod versions;

#[cfg(test)]
mod later_releases;
