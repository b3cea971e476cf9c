//! The bounds of connections: their handshakes, certificates, how often key files are looked at, and what they leave unread.
//!
//! Apart from the others because only listeners, peer clients and `rejoin cert` need them.
//!
//! Invariant: the same as in `limits`.

use super::{
    BATCHES_MAX, GET_BYTES_MAX, NODE_NAME_BYTES_MAX, PEER_MESSAGE_BYTES_MAX, PEER_QUEUE_BYTES_MAX,
    VALUE_BYTES_MAX,
};

/// From the first packet to the head of the first HTTP/2 frame. Some hundred times what a busy machine needs.
pub const OPENING_TIMEOUT_MS: u64 = 5_000;
/// Connections of authenticated clients, unless `client_connections` is set.
pub const CLIENT_CONNECTIONS_DEFAULT: usize = 1024;
/// The most that can be set: over HTTP/1.1 each waiting request takes a connection, and other clients need some too.
pub const CLIENT_CONNECTIONS_SET_MAX: usize = 2 * super::feeds::FEED_REQUESTS_MAX;
/// Connections of other nodes. Few are open at rest, but all nodes may dial one at once, as for their tombstone proofs.
pub const PEER_CONNECTIONS_MAX: usize = super::NODES_KNOWN_MAX;
/// Those of them that share the file descriptors with clients when there are few; the others get only what is left over.
pub const PEER_CONNECTIONS_FIRST: usize = 256;
/// Unauthenticated connections of one listener, including those in the handshake. The least recently used one is closed for the
/// next, so that idle connections block no client. They may also use the free slots of clients beyond the default number.
pub const NEW_CONNECTIONS_MAX: usize = 256;
/// Files that a node opens itself and no connection may take from it: its database, what it writes, compilers of plugins, and
/// the connections to a hundred other nodes.
pub const DESCRIPTORS_RESERVED: usize = 256;
/// Files that a process has to be allowed so that a node starts: its own, and some connections.
pub const DESCRIPTORS_MIN: usize = DESCRIPTORS_RESERVED + 64;
/// Files that a node asks the system to be allowed: with these it takes all connections, and dials as many nodes as dial it.
pub const fn descriptors_wanted(client_connections: usize) -> usize {
    DESCRIPTORS_RESERVED + client_connections + 2 * PEER_CONNECTIONS_MAX + 2 * NEW_CONNECTIONS_MAX
}
/// The interval between checks of the files of certificates and keys; a rotation need not wait for long, and they are small.
pub const KEYS_INTERVAL_MS: u64 = 5_000;
/// Bytes of one such file: a chain, or a bundle of authorities, of some hundred certificates.
pub const KEY_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// How long a certificate is valid unless `rejoin cert` is told otherwise.
pub const CERTIFICATE_DAYS_DEFAULT: u32 = 365;
/// How long an authority is valid unless `rejoin cert` is told otherwise.
pub const AUTHORITY_DAYS_DEFAULT: u32 = 3_650;
/// Bytes of the register of what an authority has signed: some 60,000 certificates.
pub const ISSUED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// The longest validity of either.
pub const CERTIFICATE_DAYS_MAX: u32 = 36_500;
/// The age at which a list of revoked certificates says that it should be replaced. Nodes go on with an older one: what was
/// revoked stays so, and no caller is locked out because a list was not renewed.
pub const REVOCATION_DAYS: u32 = 3_650;
/// A certificate is valid from so long before it was made: clocks differ.
pub const CERTIFICATE_SKEW_S: u64 = 60 * 60;
/// The names and addresses of one node.
pub const CERTIFICATE_HOSTS_MAX: usize = 64;
/// A client's name appears in log lines and policies, as a node's does.
pub const CLIENT_NAME_BYTES_MAX: usize = NODE_NAME_BYTES_MAX;

/// Requests of one connection that are in progress, streams included. Its client is told by HTTP/2's settings and waits.
pub const REQUESTS_PER_CONNECTION_MAX: usize = 64;
/// What HTTP/2 counts for a frame of data that waits to be read, beside what the frame brings; it counts none for frames of this
/// many bytes.
const FRAME_BYTES: usize = 256;
/// The bytes of requests that one stream of a client may have waiting at a node. A batch of small puts fills it with as
/// many small frames, so it decides what the next number has to be.
pub const STREAM_WINDOW_BYTES: u32 = 64 * 1024;
/// The same for a connection. Its streams come to 4 MiB; the rest is there because HTTP/2's library ends connections whose
/// waiting frames count for more than half of it. So a connection may cost a node some 12 MiB that it has not read.
pub const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// The bytes of frames that one stream of another node may have waiting.
pub const PEER_STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// The same for a connection, large for the same reason: a node that was paused finds what was sent meanwhile.
pub const PEER_CONNECTION_WINDOW_BYTES: u32 = 64 * 1024 * 1024;
/// The bytes of one answer that may wait at a client of ours until it is read.
pub const CLIENT_STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
/// The same for a connection: room for the small frames of watches whose readers are busy elsewhere.
pub const CLIENT_CONNECTION_WINDOW_BYTES: u32 = 256 * 1024 * 1024;
/// Requests of one connection that were given up before the node has seen them. A client that asks with short deadlines while the
/// node is paused gives up all that it may have in progress, many times over.
pub const RESETS_PENDING_MAX: usize = 16 * REQUESTS_PER_CONNECTION_MAX;
/// Bytes of small responses that a connection joins into one write; one TLS record.
pub const COALESCED_BYTES_MAX: usize = 16 * 1024;
/// Bytes of a status's message: it is sent twice, escaped, in headers of which other libraries take 8 KiB.
pub const STATUS_MESSAGE_BYTES_MAX: usize = 2 * 1024;
/// Bytes of answers that a client's connection may leave unread before its further requests are rejected: what a gigabit carries
/// in a tenth of a second, so that a client that reads is not held up.
pub const UNREAD_BYTES: usize = 16 * 1024 * 1024;
/// The bytes reserved for a request until its answer is known: a full load of them fits on a connection that has read everything,
/// and no more on one that has not.
pub const UNREAD_PROMISED_BYTES: usize = UNREAD_BYTES / REQUESTS_PER_CONNECTION_MAX;
/// Bytes that the answers to requests which were let in together may come to; beyond it a read is rejected even though its answer
/// is ready. Room for a largest value each. A single answer has no bound but its own.
pub const UNREAD_BYTES_MAX: usize = REQUESTS_PER_CONNECTION_MAX * VALUE_BYTES_MAX;
/// Unread bytes of all clients of a node beyond which a connection gets its share of what is left and no more.
pub const UNREAD_NODE_BYTES: usize = 256 * 1024 * 1024;
/// Unread bytes of all clients of a node beyond which no client gets an answer to read: four of the largest.
pub const UNREAD_NODE_BYTES_MAX: usize = 512 * 1024 * 1024;
/// Bytes of the requests of one connection that are on their way in or not answered yet: a full load of largest values.
pub const ARRIVING_BYTES_MAX: usize =
    REQUESTS_PER_CONNECTION_MAX * (VALUE_BYTES_MAX + VALUE_BYTES_MAX / 16);
/// The same of all clients of a node, beyond which a connection gets its share of what is left and no more.
pub const ARRIVING_NODE_BYTES: usize = 128 * 1024 * 1024;
/// The same of all clients of a node, beyond which nothing is taken in.
pub const ARRIVING_NODE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Bytes of a message that another node is sending, twice the largest: it may have dialled again.
pub const PEER_ARRIVING_BYTES_MAX: usize = 2 * PEER_MESSAGE_BYTES_MAX;
/// Unread bytes of another node's connection: as many as may wait to be sent to it.
pub const PEER_UNREAD_BYTES: usize = PEER_QUEUE_BYTES_MAX;
/// Unread bytes of the connections of all other nodes; those of four stalled peers.
pub const PEER_UNREAD_NODE_BYTES: usize = 4 * PEER_UNREAD_BYTES;
/// An answer is written in chunks of this size; taking one counts as progress by the reader. Two of HTTP/2's frames.
pub const ANSWER_PIECE_BYTES: usize = 32 * 1024;
/// Bytes of the replies to the requests of one batch that are in progress, as far as its largest reply so far can tell: all
/// batches of a node together have what all connections may leave unread.
pub const BATCH_WINDOW_BYTES: usize = UNREAD_NODE_BYTES / BATCHES_MAX;
/// Requests of a batch that are in progress before its first reply: of the largest value each, twice the window.
pub const BATCH_ITEMS_FIRST: usize = 8;
/// How often a connection with unread bytes is checked. Checks are counted, not time, so that a node that was paused itself does
/// not blame its clients.
pub const UNREAD_LOOK_MS: u64 = 5_000;
/// Checks without a chunk read after which a client's connection is closed: 30 s, as long as keep-alive waits.
pub const UNREAD_LOOKS_MAX: u32 = 6;
/// The same for another node's connection: a minute, longer than keep-alive waits for a stalled peer.
pub const PEER_UNREAD_LOOKS_MAX: u32 = 12;

const _: () = assert!(AUTHORITY_DAYS_DEFAULT <= CERTIFICATE_DAYS_MAX);
const _: () = assert!(CERTIFICATE_DAYS_DEFAULT <= AUTHORITY_DAYS_DEFAULT);
const _: () = assert!(UNREAD_BYTES < UNREAD_BYTES_MAX && UNREAD_BYTES_MAX < UNREAD_NODE_BYTES);
const _: () = assert!(ARRIVING_BYTES_MAX < ARRIVING_NODE_BYTES);
const _: () = assert!(ARRIVING_NODE_BYTES < ARRIVING_NODE_BYTES_MAX);
const _: () = assert!(BATCH_ITEMS_FIRST * VALUE_BYTES_MAX == 2 * BATCH_WINDOW_BYTES);
const _: () = assert!(UNREAD_NODE_BYTES + GET_BYTES_MAX < UNREAD_NODE_BYTES_MAX);
/// Whether this many streams full of frames of this many bytes leave a connection with this window open.
const fn are_small_frames_borne(window: u32, streams: usize, stream: u32, frame: usize) -> bool {
    let frames = streams * stream as usize / frame;
    frames * (FRAME_BYTES - frame) <= window as usize / 2
}
// A put with names of a few bytes and a value of one has 25 bytes; what nodes tell each other and a watcher has more.
const _: () = assert!(are_small_frames_borne(
    CONNECTION_WINDOW_BYTES,
    12,
    STREAM_WINDOW_BYTES,
    25
));
const _: () = assert!(are_small_frames_borne(
    PEER_CONNECTION_WINDOW_BYTES,
    1,
    PEER_STREAM_WINDOW_BYTES,
    30
));
const _: () = assert!(are_small_frames_borne(
    CLIENT_CONNECTION_WINDOW_BYTES,
    16,
    CLIENT_STREAM_WINDOW_BYTES,
    30
));
