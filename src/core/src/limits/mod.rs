//! Every bound of the system, with its unit in the name and the reason for the number.
//!
//! Law 11: all external input is bounded before it is used. What an operator may choose is in the configuration; what is here is
//! chosen by us and the same on every node of a release.
//!
//! Invariant: the relations between bounds are checked by the compiler, at the end of the file.

pub mod access;
pub mod checkpoints;
pub mod damage;
pub mod disk;
pub mod edits;
pub mod feeds;
pub mod gossip;
mod guest;
pub mod links;
pub mod operations;
pub mod pipeline;
pub mod reads;
pub mod resolving;
pub mod scans;
pub mod silences;
pub mod tokens;
pub mod transport;
pub mod versions;
pub mod votes;
pub mod writes;
pub mod zones;
pub use guest::*;

/// A key is an index entry on every replica; Dynamo's keys are short (4.1).
pub const KEY_BYTES_MAX: usize = 4 * 1024;
/// Bucket names appear in metric labels and storage keys.
pub const BUCKET_BYTES_MAX: usize = 64;
/// What ends the name of a collection within a key; any one character fits.
pub const SEPARATOR_BYTES_MAX: usize = 4;
/// A bucket name as stored and sent to peers: with the longest generation number and collection separator, each behind a mark.
pub const BUCKET_STORED_BYTES_MAX: usize = BUCKET_BYTES_MAX + 21 + 1 + 2 * SEPARATOR_BYTES_MAX;
/// Node names appear in contexts, rings and log lines.
pub const NODE_NAME_BYTES_MAX: usize = 64;
/// The paper's objects are "usually less than 1 MB" (3, 4.1).
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;
/// Long enough for any media type with parameters.
pub const CONTENT_TYPE_BYTES_MAX: usize = 128;
/// User metadata: entries of one version.
pub const METADATA_ENTRIES_MAX: usize = 32;
/// User metadata: names and values of one version together.
pub const METADATA_BYTES_MAX: usize = 4 * 1024;
/// A context travels through clients, cookies and logs.
pub const CONTEXT_BYTES_MAX: usize = 16 * 1024;
/// Actors in one object. Each process that ever coordinated a write of the key adds one.
pub const ACTORS_MAX: usize = 16 * 1024;
/// Versions in one object; a bound of the decoder. `OBJECT_BYTES_MAX` is reached first: no write is refused for its siblings, and
/// nothing is stored that could not be read again.
pub const SIBLINGS_MAX: usize = 512 * 1024;
/// The memory overhead of a version.
pub const VERSION_OVERHEAD_BYTES: usize = 128;
/// Above this size a put that does not shrink the object is refused; the number of siblings never causes a refusal.
pub const OBJECT_BYTES_MAX: usize = 48 * 1024 * 1024;
/// The reply to a get: all siblings of the largest object twice, resolved or not and as they are stored.
pub const GET_BYTES_MAX: usize = 2 * OBJECT_BYTES_MAX + 16 * 1024 * 1024;
/// Siblings from which a node warns and counts.
pub const SIBLINGS_WARN: usize = 16;

/// How far ahead of a node's clock a write time may lie and still win in a last-write-wins bucket, and how long
/// ago a value must have expired to be forgotten by the next write of its key.
pub const CLOCK_SKEW_MS_MAX: u64 = 5 * 60 * 1_000;

/// The longest time to live. Ten years: what is meant to be kept for longer is kept permanently.
pub const TTL_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1_000;

/// Replicas of a key. More copies than this are a backup, not a quorum.
pub const N_MAX: u8 = 9;
/// Equal partitions of the ring (6.2, strategy 3): four for each member of the largest ring.
pub const PARTITIONS_MAX: u16 = 8192;
/// The most partitions of a standard ring, whose hash names every owner. A cluster opts into a large ring by having more.
pub const STANDARD_PARTITIONS_MAX: u16 = 4096;
/// Default number of partitions.
pub const PARTITIONS_DEFAULT: u16 = 256;
/// Members of a large ring; about as many as were simulated (`docs/scale.md`).
pub const MEMBERS_MAX: usize = 2048;
/// Members of a standard ring: each has at least four partitions of the largest one.
pub const STANDARD_MEMBERS_MAX: usize = 1000;
/// Relative capacity of a node.
pub const WEIGHT_MAX: u16 = 1000;
/// A zone is a name: of a rack, a room, a data centre.
pub const ZONE_BYTES_MAX: usize = 64;
/// Nodes that a cluster remembers, those that have left included: eleven years of ten new hosts a day.
pub const NODE_NAMES_MAX: usize = 40_000;
/// Nodes that take part at one time: the members before a change, and those after it.
pub const NODES_KNOWN_MAX: usize = 2 * MEMBERS_MAX;
/// `host:port`; host names have 253 bytes at most.
pub const ADDRESS_BYTES_MAX: usize = 264;
/// A member is not replaced sooner than this, whatever the policy says: a restart is not a permanent failure.
pub const REPLACE_AFTER_MS_MIN: u64 = 5_000;
/// Disks of nodes that have left, which a cluster never takes back: two for each name.
pub const DEPARTURES_MAX: usize = 2 * NODE_NAMES_MAX;
/// Departed disks that a non-participating node may report as its own: the most times that it can have started over.
pub const DEPARTURES_OF_OUTSIDER_MAX: usize = 8;
/// A node that has left and hands over the rest is given up when most members have not heard of it for this long.
pub const DRAINING_SILENCE_MS: u64 = 15_000;
/// Membership changes that are remembered, for people.
pub const CHANGES_REMEMBERED_MAX: usize = 64;
/// Changes that were interrupted one by the next, and that still say where partitions are; each takes tens of kilobytes with
/// large rings. A further interruption must wait until all nodes know of the changes. Half of this limit is reserved for giving
/// up dead nodes, which would never learn of the changes.
pub const CHANGES_INTERRUPTED_MAX: usize = 8;
/// Changes that lost against others and are remembered until their nodes have handed over what they hold; each requires a network
/// partition on both sides of which the members were changed.
pub const CHANGES_OVERRULED_MAX: usize = 16;
/// A reachable majority answers within two rounds of gossip; a longer wait would be for a node that is gone.
pub const MAJORITY_TIMEOUT_MS: u64 = 3_000;
/// Membership changes that wait for a majority at a time on one node; all but one are refused in the end.
pub const PROPOSALS_MAX: usize = 8;
/// The reason for a change, as given by its author.
pub const CHANGE_TEXT_BYTES_MAX: usize = 256;
/// How long a report of unreachable nodes is valid; ten rounds of gossip, so that a few may be lost.
pub const OPINION_LIFE_MS: u64 = 10_000;
/// Nodes that one node says it does not reach.
pub const SUSPECTS_MAX: usize = MEMBERS_MAX;
/// A secret that admits nodes to the cluster.
pub const TOKEN_BYTES_MAX: usize = 256;
/// A short text from one node to another.
pub const TEXT_BYTES_MAX: usize = 1024;
/// The paper's interval of gossip (4.8.1).
pub const GOSSIP_INTERVAL_MS: u64 = 1_000;
/// How long a put waits for all replicas while nodes use different settings of N, R and W; a round of gossip.
pub const TRANSITION_HOLD_MS: u64 = 1_000;
/// How long a node collects transfer progress before it gossips it.
pub const PROGRESS_INTERVAL_MS: u64 = 200;
/// How often a node checks whether the policy requires a change.
pub const POLICY_INTERVAL_MS: u64 = 1_000;
/// A newcomer waits this long for others, so that nodes that are started together join in one change.
pub const JOIN_DELAY_MS: u64 = 2_000;
/// Buckets of a cluster: each is a row of the metadata that every node holds.
pub const BUCKETS_MAX: usize = 4096;
/// Bucket names that a cluster remembers, each with its generation, those of removed buckets included.
pub const BUCKET_NAMES_MAX: usize = 40_000;
/// Plugins of a cluster: each holds compiled code on every node.
pub const PLUGINS_MAX: usize = 256;
/// How far a counter in a row of another node may be ahead of the same one here: edits of a row, generations of a bucket's name,
/// membership changes. More than a cluster makes while a node is away; and so few that a forger of rows needs as many again, each
/// of them stored and synced, to drive a counter to its end.
pub const ROW_STEPS_MAX: u64 = 1 << 32;
/// Removed plugins that a cluster remembers. A node that was away for more removals than this brings back what it still has,
/// unused, to be removed again.
pub const PLUGINS_REMOVED_MAX: usize = 256;
/// Plugins on the disk of a node: those of two sides that were merged, as their catalogs are.
pub const PLUGINS_STORED_MAX: usize = CATALOG_MERGED_TIMES * PLUGINS_MAX;
/// All buckets and plugins together, as nodes exchange them.
pub const CATALOG_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Up to here a catalog is stored as a whole with each edit; of a larger one the rows that have changed are.
pub const CATALOG_WHOLE_BYTES_MAX: usize = 32 * 1024;
/// The factor by which a merged catalog may exceed the bounds of edits: two sides that were cut off from each other may both have
/// reached them.
pub const CATALOG_MERGED_TIMES: usize = 2;
/// A catalog that is read. Beside buckets and plugins, it has room for all names and departed disks at their greatest lengths.
pub const CATALOG_READ_BYTES_MAX: usize =
    CATALOG_MERGED_TIMES * CATALOG_BYTES_MAX + 96 * 1024 * 1024;
/// Params of a bound plugin.
pub const PARAMS_BYTES_MAX: usize = 64 * 1024;

/// Keys that a replica looks at for one message of a listing: the others wait for its shard meanwhile.
pub const LIST_ITEMS_MAX: usize = 256;
/// Partitions queried concurrently for one page of a listing; enough to hide the latency to the replicas.
pub const LIST_PARTITIONS_MAX: usize = 16;
/// Keys of one page; of the longest keys they make 4 MiB.
pub const PAGE_KEYS_MAX: usize = 1_000;
/// Keys of a page whose client does not say.
pub const PAGE_KEYS_DEFAULT: usize = 100;
/// A page token holds a key and little more.
pub const PAGE_TOKEN_BYTES_MAX: usize = KEY_BYTES_MAX + 32;

/// Requests of one batch that are in progress at a time; the rest waits in the client's stream.
pub const BATCH_ITEMS_MAX: usize = 64;
/// Batches of one node at a time: together they fill a quarter of one shard's requests.
pub const BATCHES_MAX: usize = 64;
/// How long a batch may wait for its client's next request.
pub const BATCH_IDLE_MS: u64 = 30_000;

/// One message between peers: a full object, its replaced versions, and room for names.
pub const PEER_MESSAGE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Messages waiting for one peer; beyond it the peer counts as unreachable.
pub const PEER_QUEUE_MAX: usize = 8 * 1024;
/// Bytes waiting for one peer; beyond it the peer counts as unreachable for requests, and is told that this node is
/// overloaded in place of replies. All that a node's requests hold fits, and one of the largest beyond it.
pub const PEER_QUEUE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Bytes waiting for all peers: those of two stalled peers.
pub const PEER_QUEUES_BYTES_MAX: usize = 2 * PEER_QUEUE_BYTES_MAX;
/// Messages up to this size are bounded by their number alone, so that acknowledgements pass behind large values.
pub const PEER_MESSAGE_SMALL_BYTES: usize = 4 * 1024;
/// Bytes of peers' messages that wait for the shards of a node; beyond it their streams wait.
pub const INBOX_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long an unanswered request to a peer is remembered: twice the longest deadline.
pub const ASKED_LIFE_MS: u64 = 2 * DEADLINE_MAX_MS;
/// Requests that one shard coordinates at a time; beyond it clients get `RESOURCE_EXHAUSTED`.
pub const IN_FLIGHT_MAX: usize = 16 * 1024;
/// Memory that the requests in progress at a node may hold, in objects of their keys; its shards share it. Further requests wait
/// in a queue. Some twenty gets at a time of the largest value, each from three replicas.
pub const IN_FLIGHT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of messages that a shard makes before they are handed on: a turn of many reads may make many large replies.
pub const SHARD_TURN_BYTES: usize = 8 * 1024 * 1024;
/// How long a shard takes inputs before the connections on its thread get their turn. A turn of small requests is shorter.
pub const SHARD_TURN_MS: u64 = 10;
/// From this size of a key's object on, its puts take turns with other work. A put then costs about as much as a whole turn.
pub const HEAVY_OBJECT_BYTES: usize = 4 * 1024 * 1024;
/// How long a key counts as heavy after a put has read its large object: longer than that put takes.
pub const HEAVY_KEY_MS: u64 = 5_000;
/// The interval at which a listener checks that the request threads run.
pub const PAUSE_CHECK_MS: u64 = 50;
/// A longer gap between two such checks is a pause, which counts against the deadlines of the writes that waited through it.
pub const PAUSE_MS_MIN: u64 = 2 * PAUSE_CHECK_MS;

/// Inputs that may wait for a shard; beyond it clients get `RESOURCE_EXHAUSTED` and coordinators turn to other nodes. A
/// shard takes some ten thousand a second.
pub const SHARD_WAITING_MAX: usize = 4 * 1024;
/// How long an overloaded node is asked last: a shard that is full works off its queue in less.
pub const BUSY_MS: u64 = 1_000;
/// Forwarded puts that a shard remembers for de-duplication.
pub const FORWARDS_REMEMBERED_MAX: usize = 16 * 1024;

/// A request without a deadline of its own.
pub const DEADLINE_DEFAULT_MS: u64 = 5_000;
/// The longest deadline that a client may ask for.
pub const DEADLINE_MAX_MS: u64 = 10_000;
/// How long a read waits for stragglers after its answer, to repair them (5).
pub const READ_REPAIR_WINDOW_MS: u64 = 1_000;

/// Merge log entries kept per key.
pub const RETAINED_MERGES_MAX: usize = 4;
/// The age at which a merge log entry may be dropped.
pub const RETAINED_AGE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// Leaves of a hash tree (4.7): 4 KiB a tree, and one in 256 keys is listed for each key that differs.
pub const TREE_LEAVES: usize = 256;
/// A partition with fewer key ranges than this is listed whole: a search would save little.
pub const TREE_RANGES_MIN: usize = 16;
/// Slices that are read to find the sum of a part of a key range; the range may have grown since it was one slice.
pub const TREE_RANGE_SLICES_MAX: usize = 8;
/// Key ranges of a partition: about 500 KB with short keys. Beyond a million records, ranges grow longer instead.
pub const TREE_RANGES_MAX: usize = 4_096;
/// Records that are looked at in one go, for a hash tree or a list of keys; a client waits behind them.
pub const SLICE_ITEMS_MAX: usize = 256;
/// Bytes of records after which a slice ends early.
pub const SLICE_BYTES: usize = 1024 * 1024;
/// Buckets of a partition that one step of bucket garbage collection skips; each costs a disk read.
pub const BUCKETS_PASSED_MAX: usize = 64;
/// A scrub begins this long after the previous one began, so that no damage and no drift of a hash tree lasts.
pub const SCRUB_INTERVAL_MS: u64 = 24 * 60 * 60 * 1_000;
/// Keys in one message of an exchange.
pub const EXCHANGE_BATCH_KEYS: usize = 64;
/// The same while there are clients, which wait behind them.
pub const EXCHANGE_BATCH_KEYS_BUSY: usize = 16;
/// Bytes of records after which such a batch ends early.
pub const EXCHANGE_BATCH_BYTES: usize = 128 * 1024;
/// Batches of one exchange that are in flight at a time.
pub const EXCHANGE_WINDOW: usize = 8;
/// Bytes of all exchanges of a shard on their way, beyond which only an idle peer gets another batch.
pub const EXCHANGE_WINDOW_BYTES: usize = 16 * 1024 * 1024;
/// The first and smallest window between a shard and one peer. It passes a link of 100 kbit/s before the peer is suspected.
pub const LINK_WINDOW_BYTES_MIN: usize = 8 * 1024;
/// The largest such window: 70 MB a second over a round trip of 60 ms.
pub const LINK_WINDOW_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The queueing that batches may cause, beyond half a round trip, while the shard has clients.
pub const LINK_QUEUE_MS_BUSY: u64 = 5;
/// The same without clients. A batch waits for two syncs, and larger syncs cost less; a client that arrives needs no fallback yet.
pub const LINK_QUEUE_MS_IDLE: u64 = 150;
/// An exchange that has made no progress for this long is given up; the next round starts where it was.
pub const EXCHANGE_STALL_MS: u64 = 10_000;
/// How long a peer that builds its hash tree is left alone before it is asked again.
pub const TREE_WAIT_MS: u64 = 100;
/// A tree that was changed this recently may differ from a peer's because of a write in flight.
pub const TREE_QUIET_MS: u64 = 10_000;
/// Bytes of merge log entries in one message of an exchange.
pub const EXCHANGE_RETAINED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The interval between two rounds of anti-entropy, unless the operator chooses otherwise.
pub const ANTI_ENTROPY_INTERVAL_MS_DEFAULT: u64 = 60_000;
/// The longest that an operator may choose: a week, as others rebuild their trees.
pub const ANTI_ENTROPY_INTERVAL_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1_000;
/// Exchanges with new owners that a shard has at a time.
pub const TRANSFERS_MAX: usize = 8;
/// The delay before a failed transfer or handoff of misplaced replicas is retried.
pub const TRANSFER_RETRY_MS: u64 = 1_000;

/// Background items a second in one shard that keeps no client waiting.
pub const BACKGROUND_RATE_MAX: u64 = 4_096;
/// Background items per second under any pressure: four million a day.
pub const BACKGROUND_RATE_MIN: u64 = 50;
/// A write leaves at most about one item of work behind. It lifts the lowest rate by twice that, so backlogs shrink.
pub const BACKGROUND_ITEMS_PER_WRITE: u64 = 2;
/// So many records that are read in order cost one item while there are clients.
pub const WALKED_RECORDS_PER_ITEM: u64 = 16;
/// The same for records that are moved in a batch.
pub const BATCHED_RECORDS_PER_ITEM: u64 = 2;
/// The items that stay saved up when a batch begins beside clients: enough to make up for a late timer.
pub const BATCH_ITEMS_SAVED_MAX: i64 = 12;
/// So many hints that arrive at a shard within a second are a backlog.
pub const HINT_BACKLOG_MIN: u64 = 200;
/// The steps in which the shard's own round of anti-entropy waits for it.
pub const ROUND_DELAY_MS: u64 = 2_000;
/// Exchanges wait for a backlog no longer than this, in which a full store of hints arrives at 1,700 a second.
pub const HINT_BACKLOG_MS_MAX: u64 = 10 * 60 * 1_000;
/// Background work backs off when the 99th percentile of requests waits longer for this node (6.5).
pub const FOREGROUND_P99_MS_DEFAULT: u64 = 50;
/// Seconds over which the percentile is taken (6.5).
pub const FOREGROUND_WINDOW_S: usize = 60;
/// How long a replica may be silent before a fallback is asked: above a slow disk's sync, far below any deadline.
pub const FALLBACK_AFTER_MS: u64 = 250;
/// How long a suspected peer has to answer a probe before it counts as down: several slow round trips, and short
/// enough that clients notice it for no longer than 3 s.
pub const SUSPECT_MS: u64 = 1_500;
/// The interval between two probes of a peer that is down.
pub const PROBE_MS: u64 = 1_000;
/// A timer that fires this late means that the process was paused; the pause does not count as silence of its peers.
pub const STANDSTILL_MS: u64 = 1_000;
/// The shortest that an operator may choose: a round trip, and a pause of the scheduler.
pub const SUSPECT_MS_MIN: u64 = 100;
/// The longest that an operator may choose, for probes too: a minute of a dead peer that every node waits for.
pub const SUSPECT_MS_MAX: u64 = 60_000;
/// How long a process that has started waits for first contact with its peers: longer than it takes to connect to one and to be
/// answered (3 s), and than the nodes of a cluster that is started at once take one after the other.
pub const FIRST_CONTACT_MS: u64 = 5_000;
/// Probes are small, but there is one for each shard.
pub const PROBE_MS_MIN: u64 = 50;
/// With hedging, one get in this many still asks all replicas, so that read repair reaches them whatever R is.
pub const UNHEDGED_ONE_IN: u64 = 16;
/// Below one round trip, every request would use fallbacks.
pub const FALLBACK_AFTER_MS_MIN: u64 = 10;
/// How long a put waits for stragglers after its answer, before what they miss becomes a hint.
pub const PUT_STRAGGLERS_MS: u64 = 1_000;
/// Hints that one shard keeps for others; each is a record of its own and an entry of a scan.
pub const HINTS_MAX: usize = 1_000_000;
/// Bytes of all hints of one shard; beyond it a node does not act as a fallback.
pub const HINT_BYTES_MAX: usize = 4 * 1024 * 1024 * 1024;
/// The delay before a hint that was not taken is offered again; doubled with each failure.
pub const HINT_RETRY_MS: u64 = 2_000;
/// The shortest that an operator may choose: an offer reads the disk.
pub const HINT_RETRY_MS_MIN: u64 = 100;
/// The most hints that an operator may let one shard keep: an entry of some 100 bytes each when they are counted.
pub const HINTS_SET_MAX: u64 = 100_000_000;
/// The most bytes of hints that an operator may let one shard keep: a disk of its own.
pub const HINT_BYTES_SET_MAX: u64 = 1 << 40;
/// How wrong a test may make a node's wall clock: a day.
pub const CLOCK_OFFSET_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// The longest pause between two offers.
pub const HINT_RETRY_MS_MAX: u64 = 16_000;
/// Hints that are on their way to one node at a time, from one shard of each other member together: 17,000 a second over 60 ms.
pub const HINT_WINDOW: usize = 1024;
/// How long a hint that was sent is waited for.
pub const HINT_DELIVERY_MS: u64 = 5_000;
/// Hints that are sent in one go: values may be large, and clients wait meanwhile.
pub const HINT_SLICE_ITEMS: usize = 16;
/// The interval between scans for collectable tombstones, unless the operator chooses otherwise.
pub const REAP_INTERVAL_MS_DEFAULT: u64 = 10 * 60 * 1_000;
/// The longest that an operator may choose between two walks.
pub const REAP_INTERVAL_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1_000;
/// The longest that a request is in flight: one that has waited for longer, in the queue to its peer, behind what that peer was
/// busy with and in the inbox of its shard, is refused (`cluster::message_age`). A connection that does not answer is cut after
/// two seconds.
pub const MESSAGE_LIFE_MS_MAX: u64 = 10_000;
/// How long all nodes must hold only the tombstone before it is removed, unless the operator chooses otherwise.
pub const TOMBSTONE_HORIZON_MS_DEFAULT: u64 = 10 * 60 * 1_000;
/// The shortest that an operator may choose: no message in flight may be older.
pub const TOMBSTONE_HORIZON_MS_MIN: u64 = 30_000;
/// The longest that an operator may choose; a restart of any member in that time starts the proofs over.
pub const TOMBSTONE_HORIZON_MS_MAX: u64 = 60 * 60 * 1_000;
/// Actors of one key from which those without a version are retired; a clock of this many is about 1 KiB.
pub const ACTORS_RETIRE_FROM: usize = 64;
/// Actors of such keys whose writes one watch remembers. The keys of further ones wait for the next proof.
pub const WATCHED_ACTORS_MAX: usize = 1024;
/// Actors that a shard remembers while they retire, in about 6 MiB: the batches of several proofs.
pub const RETIRING_ACTORS_MAX: usize = 8 * ACTORS_MAX;
/// For how long it does so: longer than the owners take to hear of a retirement.
pub const RETIRING_MS: u64 = 2 * ATTESTATION_TIMEOUT_MS;
/// Keys in one attestation request.
pub const REAP_BATCH_MAX: usize = 128;
/// What such a batch costs in background items while there are clients: at the full rate, 8,192 keys a second in a shard.
pub const REAP_BATCH_ITEMS: i64 = 64;
/// So many writes of removable records pay for one more step, which is four times what their removal takes.
pub const WRITES_PER_REAP_STEP: u64 = REAP_BATCH_MAX as u64 / 4;
/// Such steps that can be saved up. At the lowest background rate they allow 32,768 keys a second in a shard.
pub const REAP_STEPS_SAVED_MAX: u64 = 32;
/// Proofs of one shard with a question in flight: over round trips of 60 ms, 8,500 keys a second.
pub const PROOFS_ACTIVE_MAX: usize = 8;
/// How often a proof tries its second round, half a horizon apart, while the mark of a disk spreads.
pub const SECOND_ROUNDS_MAX: u32 = 16;
/// The least time before a walk over all records is repeated because a part of it failed.
pub const WALK_RETRY_MS: u64 = 60 * 60 * 1_000;
/// The groups of partitions that are visited in turn during one interval.
pub const REAP_GROUPS: usize = 16;
/// Dead keys of a partition beyond which they are removed but not counted, so that a long outage does not make each visit dearer.
pub const CENSUS_KEYS_MAX: u64 = 16 * 1024;
/// The timeout of an attestation request: a sync of a slow disk.
pub const ATTESTATION_TIMEOUT_MS: u64 = 5_000;
/// How long a watch lasts without a question from its collector.
pub const ATTESTATION_LIFE_MS: u64 = 2 * TOMBSTONE_HORIZON_MS_MAX;
/// How often a shard that watches partitions looks at its clocks.
pub const ATTESTATION_PULSE_MS: u64 = 1_000;
/// After a longer pause a shard may have queued messages of any age; longer than the clock check interval and a slow disk.
pub const ATTESTATION_PAUSE_MS_MAX: u64 = 5_000;
/// Dots in one change event; beyond it the watcher gets only their number.
pub const CHANGE_DOTS_MAX: usize = 64;
/// Changes that one shard holds for watchers that reconnect; a few seconds under full load.
pub const WATCH_EVENTS_MAX: usize = 16 * 1024;
/// Bytes of them: keys may be long.
pub const WATCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Watchers of one node at a time.
pub const WATCHERS_MAX: usize = 256;
/// A position in a node's changes: a format, and 18 bytes for each of at most 64 shards.
pub const WATCH_POSITION_BYTES_MAX: usize = 2 * 1024;

/// How often a client asks for the ring; the paper's interval (6.4).
pub const CLIENT_REFRESH_MS: u64 = 10_000;
/// The interval between two downloads of the ring, however stale it looks: nodes may disagree while members change.
pub const CLIENT_REFRESH_GAP_MS: u64 = 500;
/// How long replies must reflect what a client session has seen: nodes may forget a delete after their horizon, and what they
/// have forgotten they cannot show. A get that took long is counted from its end, hence the margin.
pub const CLIENT_SEEN_MS: u64 = TOMBSTONE_HORIZON_MS_MIN - DEADLINE_MAX_MS;
/// How long a client waits for a ring.
pub const CLIENT_RING_TIMEOUT_MS: u64 = 2_000;
/// The largest ring: three lists of nine long names for each partition, and the members.
pub const CLIENT_RING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a client waits for a connection; far below the deadline, so that others can be tried.
pub const CLIENT_CONNECT_MS: u64 = 1_000;
/// How long a node is avoided after its first failure; twice as long after each further one.
pub const CLIENT_AVOID_MS: u64 = 1_000;
/// The longest that a node is avoided.
pub const CLIENT_AVOID_MS_MAX: u64 = 16_000;
/// Nodes that one request is sent to, one after the other.
pub const CLIENT_ATTEMPTS_MAX: u32 = 16;
/// The first pause between two attempts; it doubles, and random jitter shortens it.
pub const CLIENT_BACKOFF_MS: u64 = 10;
/// The longest pause between two attempts.
pub const CLIENT_BACKOFF_MS_MAX: u64 = 500;
/// Requests of one client that are in progress at one node; the node takes 64 on a connection.
pub const CLIENT_REQUESTS_PER_NODE_MAX: usize = 48;
/// Buckets whose number of replicas a client remembers.
pub const CLIENT_BUCKETS_MAX: usize = 256;
/// Keys whose context a session remembers; 16 MiB if each is as long as a context can be.
pub const CLIENT_CONTEXTS_MAX: usize = 1024;
/// Dots that a watcher of all nodes remembers, to drop duplicate events.
pub const CLIENT_DOTS_MAX: usize = 64 * 1024;
/// Events of all nodes that wait for their watcher; beyond it the nodes wait.
pub const CLIENT_EVENTS_MAX: usize = 256;

/// Buckets that have labels of their own in the metrics; each is up to three hundred lines of a page.
pub const METRIC_BUCKETS_MAX: usize = 32;
/// Connections to the listener of the metrics: a few scrapers and probes.
pub const METRIC_CONNECTIONS_MAX: usize = 16;
/// How long one of them may last, so that none keeps its place for ever.
pub const METRIC_CONNECTION_MS: u64 = 60_000;

/// A plugin's binary, unless the operator chooses otherwise: Python brings an interpreter of 18 MB.
pub const PLUGIN_BYTES_DEFAULT: usize = 32 * 1024 * 1024;
/// The most that an operator may raise it to.
pub const PLUGIN_BYTES_MAX: usize = 64 * 1024 * 1024;
/// What `describe` may answer with: a name, and a few samples.
pub const DESCRIPTION_BYTES_MAX: usize = 256 * 1024;
/// Samples that are looked at; each costs the law check several calls.
pub const DESCRIPTION_SAMPLES_MAX: usize = 32;
/// A plugin's name and version appear in listings and log lines.
pub const PLUGIN_NAME_BYTES_MAX: usize = 64;
/// Native code of one plugin; about five times its Wasm.
pub const ARTEFACT_BYTES_MAX: usize = 512 * 1024 * 1024;
/// CPU time of one compilation of a file of up to 1 MiB, and as much again for each 4 MiB of a larger one; an 83 KiB module
/// was measured to want 27 s.
pub const COMPILE_CPU_S: u64 = 10;
/// Address space of one compilation, whatever its size: Python's 18 MB take less than 640 MiB, the same module wanted 1.3 GiB.
pub const COMPILE_MEMORY_BYTES: u64 = 1024 * 1024 * 1024;
/// Wall clock of one compilation, which grows likewise. A node that cannot spare a tenth of a core reports that it is busy.
pub const COMPILE_WALL_MS: u64 = 100_000;
/// A resolver may answer with this much more than four times what it was given.
pub const RESOLVED_SLACK_BYTES: usize = 64 * 1024;
/// Bytes of a guest's messages (reasons, refusals, panics) that are shown to people.
pub const GUEST_TEXT_BYTES_MAX: usize = 1024;
/// Applied bytes that an engine gathers before it asks for a sync; a second of a busy node.
pub const STORAGE_BUFFER_BYTES: usize = 32 * 1024 * 1024;
/// Applied bytes above which writers have to wait for the disk, so that memory is bounded. What is being written has as many
/// again.
pub const STORAGE_BUFFER_BYTES_MAX: usize = 4 * STORAGE_BUFFER_BYTES;
/// Items that a scrub reads in one go; some of them may be as large as an object.
pub const SCRUB_SLICE_ITEMS: usize = 64;

const _: () = assert!(OBJECT_BYTES_MAX + 16 * VALUE_BYTES_MAX < PEER_MESSAGE_BYTES_MAX);
const _: () = assert!(LIST_ITEMS_MAX * KEY_BYTES_MAX < PEER_MESSAGE_BYTES_MAX);
const _: () = assert!(BATCHES_MAX * BATCH_ITEMS_MAX <= IN_FLIGHT_MAX / 4);
const _: () = assert!(DEADLINE_MAX_MS < BATCH_IDLE_MS);
const _: () = assert!(PAGE_KEYS_DEFAULT <= PAGE_KEYS_MAX);
const _: () = assert!(OBJECT_BYTES_MAX / VERSION_OVERHEAD_BYTES < SIBLINGS_MAX);
const _: () = assert!(PEER_MESSAGE_BYTES_MAX <= PEER_QUEUE_BYTES_MAX);
const _: () = assert!(IN_FLIGHT_BYTES_MAX + OBJECT_BYTES_MAX < PEER_QUEUE_BYTES_MAX);
const _: () = assert!(CATALOG_READ_BYTES_MAX + CATALOG_BYTES_MAX < PEER_MESSAGE_BYTES_MAX);
const _: () = assert!(
    OBJECT_BYTES_MAX + EXCHANGE_RETAINED_BYTES_MAX + 16 * VALUE_BYTES_MAX < PEER_MESSAGE_BYTES_MAX
);
const _: () = assert!(SLICE_ITEMS_MAX * (KEY_BYTES_MAX + 128) < PEER_MESSAGE_BYTES_MAX);
const _: () = assert!(TREE_LEAVES == 256, "a leaf's number is a byte");
const _: () = assert!(TREE_WAIT_MS < EXCHANGE_STALL_MS);
const _: () = assert!(
    EXCHANGE_BATCH_KEYS <= REAP_BATCH_MAX,
    "both are answered with `Granted`"
);
const _: () = assert!(BACKGROUND_RATE_MIN > 0 && BACKGROUND_RATE_MIN < BACKGROUND_RATE_MAX);
const _: () = assert!(ANTI_ENTROPY_INTERVAL_MS_DEFAULT <= ANTI_ENTROPY_INTERVAL_MS_MAX);
const _: () = assert!(DEADLINE_DEFAULT_MS <= DEADLINE_MAX_MS);
const _: () = assert!(CLIENT_CONNECT_MS < DEADLINE_DEFAULT_MS);
const _: () = assert!(CLIENT_REFRESH_GAP_MS < CLIENT_REFRESH_MS);
const _: () = assert!(READ_REPAIR_WINDOW_MS < DEADLINE_MAX_MS);
const _: () = assert!(GUEST_WALL_MS < DEADLINE_DEFAULT_MS);
const _: () = assert!(PLUGIN_BYTES_DEFAULT <= PLUGIN_BYTES_MAX);
const _: () = assert!(PLUGIN_BYTES_MAX < ARTEFACT_BYTES_MAX);
const _: () = assert!(FUEL_DEFAULT <= FUEL_MAX);
const _: () = assert!(GUEST_INIT_FUEL <= FUEL_MAX);
const _: () = assert!(COMPILE_CPU_S * 1_000 < COMPILE_WALL_MS);
const _: () = assert!(PARTITIONS_DEFAULT <= PARTITIONS_MAX);
const _: () = assert!(SIBLINGS_WARN < SIBLINGS_MAX);
const _: () = assert!(DEADLINE_MAX_MS <= reads::DISK_HUNG_MS);
const _: () = assert!(FALLBACK_AFTER_MS < SUSPECT_MS);
const _: () = assert!(SUSPECT_MS < DEADLINE_DEFAULT_MS);
const _: () = assert!(PUT_STRAGGLERS_MS < DEADLINE_DEFAULT_MS);
const _: () = assert!(HINT_RETRY_MS <= HINT_RETRY_MS_MAX);
const _: () = assert!(SUSPECT_MS_MIN <= SUSPECT_MS && SUSPECT_MS <= SUSPECT_MS_MAX);
const _: () = assert!(PROBE_MS_MIN <= PROBE_MS && PROBE_MS <= SUSPECT_MS_MAX);
const _: () = assert!(FALLBACK_AFTER_MS_MIN <= FALLBACK_AFTER_MS);
const _: () = assert!(HINT_RETRY_MS_MIN <= HINT_RETRY_MS);
const _: () = assert!(HINTS_MAX as u64 <= HINTS_SET_MAX);
const _: () = assert!(HINT_BYTES_MAX as u64 <= HINT_BYTES_SET_MAX);
const _: () = assert!(
    TOMBSTONE_HORIZON_MS_MIN
        > DEADLINE_MAX_MS
            + READ_REPAIR_WINDOW_MS
            + reads::DISK_WAIT_MS
            + MESSAGE_LIFE_MS_MAX
            + ATTESTATION_PAUSE_MS_MAX,
    "a get that read a value before it was deleted may repair with it, and that write takes its time"
);
const _: () = assert!(TOMBSTONE_HORIZON_MS_MIN <= TOMBSTONE_HORIZON_MS_DEFAULT);
const _: () = assert!(TOMBSTONE_HORIZON_MS_DEFAULT <= TOMBSTONE_HORIZON_MS_MAX);
const _: () = assert!(TOMBSTONE_HORIZON_MS_MAX < ATTESTATION_LIFE_MS);
const _: () = assert!(REAP_INTERVAL_MS_DEFAULT <= REAP_INTERVAL_MS_MAX);
const _: () = assert!(ATTESTATION_PULSE_MS < ATTESTATION_PAUSE_MS_MAX);
const _: () = assert!(GUEST_WALL_MS_MIN <= GUEST_WALL_MS && GUEST_WALL_MS <= GUEST_WALL_MS_MAX);
const _: () = assert!(GUEST_WALL_MS_MAX < DEADLINE_DEFAULT_MS);
const _: () = assert!(GUEST_MEMORY_BYTES_MIN <= GUEST_MEMORY_BYTES_MAX);
const _: () = assert!(GUEST_OUTPUT_BYTES_MIN <= VALUE_BYTES_MAX);
const _: () = assert!(GUEST_LOG_LINES_MAX <= GUEST_LOG_LINES_SET_MAX);
const _: () = assert!(GUEST_FUEL_PER_SECOND_DEFAULT <= GUEST_FUEL_PER_SECOND_MAX);
const _: () = assert!(VALUE_BYTES_MAX < MEMO_BYTES_MAX);
const _: () = assert!(MEMO_QUESTION_BYTES_MAX < OBJECT_BYTES_MAX);
const _: () = assert!(DRY_RUN_KEYS_DEFAULT <= DRY_RUN_KEYS_MAX);
