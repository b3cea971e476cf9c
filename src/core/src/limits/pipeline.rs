//! The bounds of pipelined calls (`proto/rejoin/v1/pipeline.proto`), and of a client's search for a node that answers.
//!
//! Invariant: the same as in `limits`.

use super::transport::{REQUESTS_PER_CONNECTION_MAX, STREAM_WINDOW_BYTES};
use super::{CLIENT_REQUESTS_PER_NODE_MAX, DEADLINE_MAX_MS};

/// Unanswered calls of one stream: as many as a connection carries in unary form.
pub const PIPELINE_CALLS_MAX: usize = REQUESTS_PER_CONNECTION_MAX;
/// Running calls of all streams of a connection: those of a stream that is closing, and of its successor.
pub const PIPELINE_CONNECTION_CALLS_MAX: usize = 2 * PIPELINE_CALLS_MAX;
/// One call, or one part of a reply: a frame of HTTP/2, so calls wait for each other no longer than streams do.
pub const PIPELINE_PART_BYTES_MAX: usize = 16 * 1024;
/// What a call counts for beside its request and headers; more than its other fields, its framing and its cancellation.
pub const PIPELINE_CALL_OVERHEAD_BYTES: usize = 64;
/// A message in either direction: a full window, with room to spare.
pub const PIPELINE_MESSAGE_BYTES_MAX: usize = 2 * STREAM_WINDOW_BYTES as usize;
/// The calls of a stream's whole life. By default nginx cuts off a request body at 1 MiB, also that of a gRPC stream.
pub const PIPELINE_STREAM_BYTES_MAX: u64 = 1_000_000;
/// What an open stream takes from the request budget, for its task and its buffers.
pub const PIPELINE_RESERVED_BYTES: usize = 32 * 1024;
/// How long a stream takes calls. It then ends within 30 s, a common limit of load balancers, and never pins an idle connection.
pub const PIPELINE_AGE_MS_MAX: u64 = 15_000;
/// How long a closing stream waits for its client to stop sending; a reset could overtake the last replies.
pub const PIPELINE_LINGER_MS: u64 = 1_000;
/// How long a client waits for `ready`. A proxy that buffers never delivers it.
pub const PIPELINE_READY_MS: u64 = 2_000;
/// How long a client does without a stream after one has failed: rare enough to cost nothing, and soon after an upgrade.
pub const PIPELINE_RETRY_MS: u64 = 30_000;
/// A pipelined call has at least this many times the wait for `ready` left, because it may lose that wait from its deadline.
pub const PIPELINE_HANDSHAKES_LEFT_MIN: u32 = 10;

/// How long an answer shows a client that a node is alive. After that, a write to it costs one more round trip.
pub const CLIENT_ALIVE_MS: u64 = 500;

const _: () = assert!(CLIENT_REQUESTS_PER_NODE_MAX <= PIPELINE_CALLS_MAX);
const _: () = assert!(PIPELINE_AGE_MS_MAX + DEADLINE_MAX_MS < 30_000);
