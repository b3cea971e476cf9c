//! Bounds of three-way merges, of the checks on live traffic, and of the conflict inbox.

/// Earlier values that one version retains: how many writes one side may be ahead of the other.
pub const ANCESTORS_MAX: u8 = 8;
/// Their bytes together. Every replica write carries them, so larger values are merged two-way.
pub const ANCESTOR_BYTES_MAX: usize = 256 * 1024;
/// Actors in the clock of a lineage; a key with more is merged two-way until they are retired.
pub const LINEAGE_ACTORS_MAX: usize = 64;

/// Catalog rows about one plugin: its own, its author and its incidents.
pub const PLUGIN_ROWS_MAX: usize = 8;
/// Each text of an incident; the evidence file has the rest.
pub const INCIDENT_TEXT_BYTES_MAX: usize = 512;
/// Law checks that are under way on one node. They share one core.
pub const LAW_CHECKS_MAX: usize = 4;
/// How long a request that binds a plugin may take, with its law check. Clients wait ten minutes, so they get the node's answer.
pub const BINDING_MS_MAX: u64 = 9 * 60_000;

/// Keys that wait for the law monitor. Further merges are not sampled until one has been checked.
pub const MONITORED_KEYS_MAX: usize = 64;
/// How long no resolver must have been called for the node to count as idle.
pub const MONITOR_IDLE_MS: u64 = 100;
/// A node that is never idle still checks one key in this time.
pub const MONITOR_WAIT_MS_MAX: u64 = 10_000;
/// After a key the monitor rests this many times as long as the key took: 5 % of one core.
pub const MONITOR_REST_TIMES: u32 = 19;

/// By default one merge in this many is made again on another node.
pub const AUDIT_ONE_IN: u64 = 100;
/// Merges that wait for their audit. Further ones are not sampled.
pub const AUDITS_WAITING_MAX: usize = 2;
/// The siblings of an audited merge together.
pub const AUDIT_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Claims of conflicts that one node holds, some 200 bytes each.
pub const CLAIMS_MAX: usize = 4_096;
/// The name under which a conflict is claimed.
pub const CLAIM_OWNER_BYTES_MAX: usize = 64;
/// A claim ends by itself, so that a worker that crashed blocks nothing for long.
pub const CLAIM_MS_DEFAULT: u64 = 300_000;
/// The longest lease that can be asked for; it can be renewed.
pub const CLAIM_MS_MAX: u64 = 3_600_000;

/// Operations that one instance of a data type applies; it spreads the cost of a store over a hot key's queue.
pub const UPDATES_PER_CALL_MAX: usize = 64;
/// The size of the state times the number of operations in one call, so that a batch ends long before its time limit.
pub const UPDATE_BATCH_BYTES: usize = 256 * 1024;
/// After so much fuel, about 20 ms, a call leaves its remaining operations to the next.
pub const UPDATE_BATCH_FUEL: u64 = 50_000_000;
/// Typical operations of a data type that the law check uses.
pub const TYPICAL_OPERATIONS_MAX: usize = 32;
/// Typical queries that the law check uses. Each is asked of several states in every history.
pub const TYPICAL_QUERIES_MAX: usize = 8;
/// The query of one get: some thousand members or names.
pub const QUERY_BYTES_MAX: usize = 64 * 1024;
/// What a data type may hand over at a time. It is above the limit of a value so that a key whose siblings are too large together
/// can still be read and shrunk, and below the 4 MiB that gRPC clients accept by default.
pub const TYPE_OUTPUT_BYTES_MAX: usize = 3 * 1024 * 1024;
