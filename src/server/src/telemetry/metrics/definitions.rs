//! Every metric of a node, defined once: name, type, unit, labels, what it counts, and when to alert.
//!
//! The pages for Prometheus, the names in `Cluster.Status` and `docs/metrics.md` are all made from here. Counts nothing.
//!
//! Invariant: a metric that is not defined here is on no page.

use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;

/// The prefix of all metric names.
pub const PREFIX: &str = "rejoin";

/// The definition of one metric.
#[derive(Debug)]
pub struct Metric {
    /// Without prefix, unit and the `_total` of counters.
    pub name: &'static str,
    pub kind: MetricType,
    pub unit: Option<Unit>,
    /// The label names, in the order that samples use.
    pub labels: &'static [&'static str],
    /// What it counts: one sentence without its full stop, which the encoder adds.
    pub help: &'static str,
    /// When to alert an operator.
    pub alert: &'static str,
}

/// Metrics that belong together.
#[derive(Debug)]
pub struct Section {
    pub title: &'static str,
    pub metrics: &'static [&'static Metric],
}

impl Metric {
    /// The name in `Cluster.Status`, with its unit.
    pub fn key(&self) -> String {
        match &self.unit {
            Some(unit) => format!("{}_{}", self.name, unit.as_str()),
            None => self.name.to_owned(),
        }
    }

    /// The name in Prometheus.
    pub fn full_name(&self) -> String {
        let suffix = match self.kind {
            MetricType::Counter => "_total",
            _ => "",
        };
        format!("{PREFIX}_{}{suffix}", self.key())
    }
}

/// Defines the metrics and also lists them, so that none can be missing from [`SECTIONS`].
macro_rules! metrics {
    ($($title:literal {$(
        $item:ident = $kind:ident $name:literal $(in $unit:ident)? $(by $($label:literal)+)?:
            $help:literal;
            alert $alert:literal;
    )*})*) => {
        $($(
            #[doc = $help]
            pub static $item: Metric = Metric {
                name: $name,
                kind: MetricType::$kind,
                unit: metrics!(@unit $($unit)?),
                labels: &[$($($label),+)?],
                help: $help,
                alert: $alert,
            };
        )*)*
        /// All metrics of a node.
        pub static SECTIONS: &[Section] = &[$(Section {
            title: $title,
            metrics: &[$(&$item),*],
        }),*];
    };
    (@unit) => { None };
    (@unit $unit:ident) => { Some(Unit::$unit) };
}

metrics! {
    "This node" {
        BUILD_INFO = Gauge "build_info" by "version" "protocol":
            "Always 1; the labels are the release and the highest version of the protocol between nodes";
            alert "nodes differ for longer than an upgrade takes";
        SERVING = Gauge "serving":
            "1 if this node serves all requests of clients, else 0; /readyz says why";
            alert "0 for longer than a start takes";
        UPTIME = Gauge "uptime" in Seconds:
            "Seconds since the process was started";
            alert "it falls and nobody has restarted the node";
        LOG_LINES_DROPPED = Counter "log_lines_dropped":
            "Log lines dropped because nothing read standard error";
            alert "it grows: the log collector has stopped";
        OTLP_EXPORTS_FAILED = Counter "otlp_exports_failed" by "signal":
            "Exports that the OpenTelemetry collector did not accept; absent without one";
            alert "it grows: the log says why";
    }
    "The process" {
        PROCESS_CPU = Counter "process_cpu" in Seconds:
            "User and system CPU time, without the child processes that compile plugins";
            alert "its rate approaches the number of cores";
        PROCESS_MEMORY = Gauge "process_resident_memory" in Bytes:
            "Resident memory";
            alert "it approaches the limit of the machine or container";
        PROCESS_THREADS = Gauge "process_threads":
            "Threads of the process";
            alert "(informational)";
        PROCESS_OPEN_FDS = Gauge "process_open_fds":
            "Open file descriptors, connections included";
            alert "it approaches `rejoin_process_max_fds`";
        PROCESS_MAX_FDS = Gauge "process_max_fds":
            "The limit of open file descriptors";
            alert "below 2048: the node accepts fewer connections";
    }
    "The cluster, as this node sees it" {
        MEMBERS = Gauge "members":
            "Members of the cluster; 0 while this node has not found its cluster";
            alert "nodes disagree about it for minutes";
        MEMBERS_UP = Gauge "members_up":
            "Members that this node reaches, itself included";
            alert "below the W of a bucket: its writes fail at this node";
        MEMBERS_DOWN = Gauge "members_down":
            "Members that this node is not connected to, or that do not answer it";
            alert "above 0 for a minute";
        MEMBERS_SUSPECTED = Gauge "members_suspected":
            "Members that at least one node does not reach";
            alert "above 0 for some minutes";
        PEERS_CONNECTED = Gauge "peers_connected":
            "Other nodes that this node is connected to, resting links included";
            alert "below `rejoin_members` - 1 for some minutes";
        PEER_LINKS_OPEN = Gauge "peer_links_open":
            "Connections that this node has dialled and keeps open; in a large cluster the other links rest";
            alert "(informational)";
        PEERS_KNOWN = Gauge "peers_known":
            "Other nodes that this node has met since it was started, connected or not";
            alert "(informational)";
        EDITS_OVERRULED = Counter "edits_overruled":
            "Changes to buckets, plugins or members that were made at this node and lost to a concurrent change";
            alert "it grows: two operators or programs change the same thing";
    }
    "Links to other members" {
        PEER_UP = Gauge "peer_up" by "peer":
            "1 if this node is connected to the member and the member answers, else 0";
            alert "0 for a minute";
        PEER_CONNECTS = Counter "peer_connects" by "peer":
            "Connections that this node has opened to the member, except after a rest";
            alert "it grows while the member is not restarted: the network drops connections";
        PEER_QUEUE = Gauge "peer_queue" in Bytes by "peer":
            "Size of the messages that wait to be sent to the member";
            alert "it stays high: the link or the member is too slow";
        PEER_PENDING = Gauge "peer_pending_requests" by "peer":
            "Requests to the member that it has not answered yet";
            alert "it stays high: the member is overloaded";
        PEER_REPLIES = Counter "peer_replies" by "peer":
            "Requests of this node that the member has answered";
            alert "it stops growing while clients write";
        PEER_REPLY_WAIT = Counter "peer_reply_wait" in Seconds by "peer":
            "Total time that those replies took, the member's disk included";
            alert "its rate divided by that of `rejoin_peer_replies_total` is much higher for one member";
    }
    "Requests of clients" {
        REQUEST_DURATION = Histogram "request_duration" in Seconds by "bucket" "operation" "outcome":
            "Time from a client's request to its response, without a wait for changes; cancelled requests are not counted";
            alert "the share of `unavailable`, `overloaded`, `deadline` or `failed` grows, or a high percentile does";
        PIPELINED_CALLS = Counter "pipelined_calls":
            "Requests that shared a stream with others; they count in all other metrics too";
            alert "it stops growing under concurrent load: a proxy may not carry the stream";
        SLOW_REQUESTS = Counter "slow_requests":
            "Gets, scans and writes that took longer than the setting `slow_request`";
            alert "it grows: the log names their buckets";
        GETS = Counter "gets":
            "Gets that this node has coordinated";
            alert "it stops growing while clients read";
        PUTS = Counter "puts":
            "Puts and deletes that this node has coordinated";
            alert "it stops growing while clients write";
        LISTS = Counter "lists":
            "Steps of key listings that this node has coordinated";
            alert "(informational)";
        FORWARDS = Counter "forwards":
            "Puts that this node forwarded because it is no replica of their key";
            alert "it grows as fast as `rejoin_puts_total`: clients do not use the preference list";
        FALLBACKS = Counter "fallbacks":
            "Requests sent to a fallback because a primary was unreachable";
            alert "it grows while all members are up";
        PUT_WARNINGS = Counter "put_warnings":
            "Warnings in the answers to puts, such as one about many siblings";
            alert "it grows: the clients' log has the texts";
    }
    "Buckets" {
        BUCKET_KEYS = Gauge "bucket_keys" by "bucket":
            "An estimate of the keys with a value in the whole cluster, each counted once; every node reports it, so do not add nodes";
            alert "(informational)";
        BUCKET_BYTES = Gauge "bucket_bytes" by "bucket":
            "An estimate of the bytes of those keys and their values, for one copy of each";
            alert "it grows faster than the disks allow: each byte is stored n times";
    }
    "Conflicts" {
        CONFLICTS_OPEN = Gauge "conflicts_open":
            "Keys with more than one live version, or with an undecided field, in this node's own copies, as far as they are known. A resolver merges them for each get, but they count until their next put";
            alert "it grows for hours: `rejoin inbox list` shows the keys that need a decision";
        BUCKET_CONFLICTS_OPEN = Gauge "bucket_conflicts_open" by "bucket":
            "Keys with more than one live version, or with an undecided field, in this node's own copies of one bucket; only buckets that have some";
            alert "it grows for hours: the bucket has no resolver or one that keeps siblings, or its keys are not written again";
        SIBLINGS_MAX = Gauge "siblings_max":
            "The most siblings that a write has left under one key since the node was started";
            alert "above 16: a client writes without the context of its reads";
        SIBLINGS_WARNINGS = Counter "siblings_warnings":
            "Writes that left more than 16 siblings under their key";
            alert "it grows: a client writes without the context of its reads";
        MERGES_RETAINED = Counter "merges_retained":
            "Versions that a merge has replaced and that are kept for `rejoin plugin unmerge`";
            alert "(informational)";
    }
    "Plugins" {
        RESOLVER_INCIDENTS = Gauge "resolver_incidents":
            "Buckets whose resolver has broken a law on live siblings, or is quarantined";
            alert "above 0: see `rejoin bucket list`";
        PLUGIN_UPGRADES_AVAILABLE = Gauge "plugin_upgrades_available":
            "Types, resolvers and validators of buckets for which this node ships a newer version";
            alert "above 0 once all nodes are upgraded: `rejoin plugin upgrade --all`";
        MERGES_AUDITED = Counter "merges_audited":
            "Merges of this node that another node has repeated for comparison";
            alert "it stops growing while resolvers are called";
        MERGES_WITHOUT_ANCESTOR = Counter "merges_without_ancestor":
            "Gets and puts that kept siblings because their common ancestor was no longer retained";
            alert "it grows: raise `--ancestors`, or move the data to a bucket with `--edits`";
        KEYS_MONITORED = Counter "keys_monitored":
            "Keys whose live siblings this node has checked against the merge laws";
            alert "(informational)";
        GUEST_CALLS = Counter "guest_calls":
            "Plugin calls made by this node's requests";
            alert "(informational)";
        GUEST_FAILURES = Counter "guest_failures":
            "Plugin calls that failed";
            alert "it grows: see `rejoin plugin stats` and `rejoin plugin logs`";
        GUEST_QUESTIONS = Counter "guest_questions" by "bucket" "plugin" "role" "outcome":
            "Plugin calls by outcome: an answer, or the code of a failure";
            alert "an outcome that begins with `R` grows";
        GUEST_REMEMBERED = Counter "guest_remembered" by "bucket" "plugin" "role":
            "Plugin calls answered from the cache, without running the plugin";
            alert "(informational)";
        GUEST_RUN_DURATION = Histogram "guest_run_duration" in Seconds by "bucket" "plugin" "role":
            "Duration of one plugin run";
            alert "a high percentile approaches the bucket's `wall` limit";
        GUEST_RUN_FUEL = Histogram "guest_run_fuel" by "bucket" "plugin" "role":
            "Fuel used by one plugin run, including failed runs";
            alert "a high percentile approaches the bucket's `fuel`";
        GUEST_MEMORY_MAX = Gauge "guest_memory_max" in Bytes by "bucket" "plugin" "role":
            "The most linear memory that one plugin run has used since the node started";
            alert "it approaches the bucket's `memory_bytes`";
        GUEST_BREAKER_OPEN = Gauge "guest_breaker_open" by "bucket" "plugin":
            "1 while a plugin is suspended in a bucket because it has failed too often, else 0";
            alert "above 0: reads of the bucket return siblings meanwhile";
        GUEST_WAITING = Gauge "guest_waiting":
            "Plugin calls waiting for a free guest thread";
            alert "above 0 for minutes: the plugins need more threads than this node has";
        GUEST_MEMO_ENTRIES = Gauge "guest_memo_entries":
            "Merge results in the cache";
            alert "(informational)";
        GUEST_MEMO_SIZE = Gauge "guest_memo" in Bytes:
            "Size of the merge results in the cache";
            alert "(informational)";
    }
    "Replication and repair" {
        READ_REPAIRS = Counter "read_repairs":
            "Stale replicas that a get has repaired";
            alert "it grows in an idle cluster, or jumps: a replica has lost data or was cut off";
        ANTI_ENTROPY_ROUNDS = Counter "anti_entropy_rounds":
            "Rounds in which this node has compared all its partitions with their other owners";
            alert "it stops growing for longer than two intervals of anti-entropy";
        EXCHANGES = Counter "exchanges":
            "Comparisons of one partition with one other node";
            alert "(informational)";
        EXCHANGES_FAILED = Counter "exchanges_failed":
            "Comparisons of one partition with one other node that failed and will be retried";
            alert "it grows while all members are up";
        ANTI_ENTROPY_REPAIRS = Counter "anti_entropy_repairs":
            "Keys that a comparison has changed on either side";
            alert "it grows in an idle cluster";
        BACKGROUND_RATE = Gauge "background_rate":
            "The current limit on keys per second for repairs, hints and transfers; it drops while requests wait for this node";
            alert "at its lowest for an hour: the node is overloaded, and repairs fall behind";
        HINTS_PENDING = Gauge "hints_pending":
            "Writes that this node keeps for other nodes that could not be reached";
            alert "it does not fall after those nodes are back";
        HINTS_SIZE = Gauge "hint" in Bytes:
            "Size of the writes that this node keeps for other nodes";
            alert "it approaches the limit, at which hints are dropped";
        HINT_AGE = Gauge "hint_backlog_age" in Seconds:
            "The longest time for which hints for one node have been pending without a break, in this process";
            alert "above an hour: their node is down, full or too slow";
        HINTS_DELIVERED = Counter "hints_delivered":
            "Writes kept for other nodes that have reached them";
            alert "it stops growing while `rejoin_hints_pending` is above 0 and all members are up";
        HINTS_DROPPED = Counter "hints_dropped":
            "Hints dropped because there were too many; anti-entropy repairs those keys";
            alert "it grows: a node is away for too long; replace it or bring it back";
        ZONE_LAG = Gauge "zone_lag" in Seconds by "zone":
            "How long this node has been holding writes that the zone has not confirmed, or has known of a refill there; absent in a cluster without zones";
            alert "above five minutes: local reads in that zone may be stale";
        ZONE_HINTS_PENDING = Gauge "zone_hints_pending" by "zone":
            "Writes that this node keeps for nodes of the zone; absent in a cluster without zones";
            alert "it does not fall after the zone is back";
        AMNESIA_DETECTED = Counter "amnesia_detected":
            "Keys for which another replica knew of writes by this process that its own record lacks: a disk has lost data";
            alert "it grows at all";
        DEAD_KEYS = Gauge "dead_keys":
            "Deleted and expired keys that wait for removal on this node, counted once per `reap_interval`, up to 16,384 in each partition";
            alert "it keeps growing under a steady load";
        DEAD_KEY_AGE = Gauge "oldest_dead_key_age" in Seconds:
            "Time since the oldest of those keys was deleted or expired";
            alert "above the merge log's retention by some hours: a member is away, or restarts often";
        EXPIRED_KEYS_RELEASED = Counter "expired_keys_released":
            "Expired keys whose values this node replaced with a tombstone, because an absent member prevents their removal";
            alert "(informational)";
        TOMBSTONES_REAPED = Counter "tombstones_reaped":
            "Records of deleted keys that were dropped after all replicas had agreed";
            alert "(informational)";
        REAPS_REFUSED = Counter "reaps_refused":
            "Records of deleted keys that stay for now because a replica has not agreed";
            alert "it grows for days and `rejoin_tombstones_reaped_total` does not: a member is away";
        PROOF_REQUESTS = Counter "tombstone_proof_requests":
            "Requests to other nodes to watch a partition, or to attest or remove a batch of tombstones; each has one reply";
            alert "(informational)";
        ACTORS_RETIRED = Counter "actors_retired":
            "Entries of ended processes that were dropped from the clocks of keys after all replicas had agreed";
            alert "(informational)";
        CLEARING_AGE = Gauge "clearing_age" in Seconds:
            "Time since this node began to drop the records of removed buckets; 0 when none are left";
            alert "above 0 for an hour while no records are cleared";
        RECORDS_CLEARED = Counter "records_cleared":
            "Records of removed buckets that were dropped";
            alert "(informational)";
    }
    "Changes of the owners" {
        PARTITIONS_MOVING = Gauge "partitions_moving":
            "Partitions of the cluster whose owners are changing";
            alert "it does not fall for an hour: see `rejoin cluster members`";
        COPY_LEFT = Gauge "copy_partitions_left":
            "Partitions that the moves and refills of the whole cluster have yet to copy";
            alert "(informational)";
        COPY_DONE = Gauge "copy_partitions_done":
            "Partitions that they have copied, as far as this process has seen";
            alert "(informational)";
        COPY_AGE = Gauge "copy_age" in Seconds:
            "Time since this process saw them begin";
            alert "above a day";
        COPY_REMAINING = Gauge "copy_remaining" in Seconds:
            "The time that they still need at their recent rate; 0 until the first partition is done, and while they are stalled";
            alert "(informational)";
        PARTITIONS_REFILLING = Gauge "partitions_refilling":
            "Partitions that this node owns, and that its new or restored disk still lacks";
            alert "it does not fall for an hour: see `rejoin cluster members`";
        KEYS_REFILLED = Counter "keys_refilled":
            "Keys that refills have fetched to this node";
            alert "it stops growing while `rejoin_partitions_refilling` is above 0";
        PARTITIONS_LOST = Gauge "partitions_lost":
            "Partitions of the cluster that no member has whole, for at least one bucket";
            alert "above 0: restore a backup, and run `rejoin cluster accept-loss`";
        AILMENTS = Gauge "ailments" by "ailment":
            "1 for each ailment of this node: `nearly_full`, `full`, `failing_reads`, `slow_syncs`, `damaged` or `crowded`";
            alert "1 for five minutes: `rejoin cluster status` gives the remedy";
        POLICY_HOLDS = Gauge "policy_holds":
            "Replacements and admissions that the membership policy leaves to an operator";
            alert "above 0: `rejoin cluster members` says why";
        REMEMBERED = Gauge "remembered" by "kind":
            "Node names, bucket names and departed disks, which a cluster never forgets";
            alert "above 80 % of `rejoin_remembered_limit`: reuse names, or move to a new cluster";
        REMEMBERED_LIMIT = Gauge "remembered_limit" by "kind":
            "The most that the cluster can remember of each kind";
            alert "see `rejoin_remembered`";
        TRANSFERS_PENDING = Gauge "transfers_pending":
            "Partitions that this node still has to send or receive";
            alert "it does not fall for an hour";
        TRANSFERS_FAILING = Gauge "transfers_failing":
            "Pending partition transfers of this node that have failed at least once";
            alert "above 0 for some minutes: see `rejoin cluster members`";
        KEYS_TRANSFERRED = Counter "keys_transferred":
            "Transferred keys that their new owner did not have yet, or had in an older state";
            alert "it stops growing while `rejoin_transfers_pending` is above 0";
        STRAYS_HANDED_OVER = Counter "strays_handed_over":
            "Copies of keys that this node does not own and has given to their owners";
            alert "it grows while no owners change";
    }
    "Storage" {
        STORAGE_WRITES = Counter "storage_writes":
            "Objects written to the storage, by clients, repairs and transfers";
            alert "it grows in an idle cluster";
        CACHE_HITS = Counter "cache_hits":
            "Reads and writes for clients that found their key in this node's record cache";
            alert "(informational)";
        CACHE_MISSES = Counter "cache_misses":
            "Reads and writes for clients that had to ask the storage engine; the first write of a key is one";
            alert "its share grows, and the latency with it: raise `cache_bytes`";
        CACHED = Gauge "cached" in Bytes:
            "Memory that the record cache holds";
            alert "(informational)";
        CACHE_LIMIT = Gauge "cache_limit" in Bytes:
            "The size that `cache_bytes` stands for on this node, for pages and records together";
            alert "(informational)";
        FEED_REQUESTS = Gauge "feed_requests":
            "Requests for changes that are reading or waiting";
            alert "it nears `waiting_requests`";
        FEED_RESETS = Counter "feed_resets":
            "Partitions that a consumer had to read again, because their history was gone";
            alert "it keeps growing: a consumer is too slow for `--changes-bytes`";
        FEED_UNREADABLE = Gauge "feed_unreadable_partitions":
            "Partitions whose journals cannot be read; other owners serve their feeds";
            alert "above 0; the log has the cause";
        FEED_HISTORY = Gauge "feed_history" in Bytes:
            "Disk space of the journals of change feeds";
            alert "(informational)";
        PROPOSALS_OPEN = Gauge "proposals_open":
            "Guarded writes that this node has accepted in a vote, and whose outcome it does not know yet";
            alert "it stays above 0 on an idle cluster: a majority of some key's primaries cannot be reached";
        DISK_WAITING = Gauge "disk_waiting":
            "Requests that wait for a read of the disk";
            alert "it stays in the hundreds: the disk is too slow for the load";
        READ_AGE = Gauge "oldest_read_age" in Seconds:
            "For how long the oldest read of the disk has been running";
            alert "above a few seconds: the disk hangs";
        BLOCKING_READS = Counter "blocking_reads":
            "Reads of the storage engine for which a whole shard waited";
            alert "it grows by more than a few a second";
        STORAGE_SYNCS = Counter "storage_syncs":
            "Syncs of the storage to the disk that succeeded";
            alert "it stops growing while clients write";
        STORAGE_SYNC_DURATION = Histogram "storage_sync_duration" in Seconds:
            "Time of one sync; a durable write waits for up to two";
            alert "a high percentile is above 100 ms: the disk is slow or shared";
        SCRUB_AGE = Gauge "scrub_age" in Seconds:
            "Time since a scrub last finished, or else since the node first started; a restart does not reset it";
            alert "(informational)";
        SCRUB_LEFT = Gauge "scrub_partitions_left":
            "Partitions whose records the current scrub has yet to read";
            alert "(informational)";
        SCRUB_READ = Counter "scrub_read" in Bytes:
            "Keys and values that scrubs have read";
            alert "(informational)";
        TREES_CORRECTED = Counter "trees_corrected":
            "Partitions whose hash trees a scrub found to differ from the records, and replaced";
            alert "(informational)";
        STORAGE_CORRUPT_ITEMS = Counter "storage_corrupt_items":
            "Items that the storage engine has found damaged on the disk";
            alert "it grows at all: the disk is failing";
        CHECKSUM_ERRORS = Counter "checksum_errors":
            "Records whose checksum was wrong and that were repaired from the other replicas";
            alert "it grows at all: the disk is failing";
        DATA_SIZE = Gauge "data_size" in Bytes:
            "Space that the files in the data folder take";
            alert "(informational)";
        DATA_REUSABLE = Gauge "data_reusable" in Bytes:
            "How far the stored data is below its peak; new writes reuse that space, and `rejoin storage compact` returns it";
            alert "(informational)";
        DISK_FREE = Gauge "disk_free" in Bytes:
            "Free space on the file system of the data folder";
            alert "below 10 % of `rejoin_disk_size_bytes` or 1 GiB; below 5 % the node takes no more values";
        DISK_SIZE = Gauge "disk_size" in Bytes:
            "Size of the file system of the data folder";
            alert "(informational)";
    }
    "Connections and access" {
        CERTIFICATE_EXPIRY = Gauge "certificate_expiry_timestamp" in Seconds by "certificate":
            "The earliest expiry of the certificates in a file of the TLS settings, in seconds since 1970; absent without TLS";
            alert "less than two weeks ahead";
        CONNECTIONS_REFUSED = Counter "connections_refused" by "listener":
            "Connections that were refused before their first request";
            alert "it grows: a certificate has expired, or someone is probing the ports";
        CONNECTIONS_REFUSED_UNLISTED = Counter "connections_refused_unlisted":
            "Refused connections without a line in the log because there were too many in a second";
            alert "it grows: someone is probing the ports";
        ACCESS_DENIED = Counter "access_denied" by "reason":
            "Requests that were refused because of who sent them";
            alert "it grows: a program has a wrong token, or someone is guessing tokens";
        ACCESS_CALLERS = Gauge "access_callers":
            "Callers in the access file that is in force; absent without an access file";
            alert "it changes and nobody has edited the file";
        ACCESS_FILE_BROKEN = Gauge "access_file_broken":
            "1 if the access file on disk is invalid, so that the previous one is still in force, else 0";
            alert "above 0";
        ACCESS_FILE_FAILURES = Counter "access_file_failures":
            "Reloads that found the access file invalid";
            alert "it grows";
        AUDIT_LINES = Counter "audit_lines":
            "Lines written to the audit log; absent without one";
            alert "(informational)";
        AUDIT_FAILURES = Counter "audit_failures":
            "Lines that could not be written to the audit log; audited requests are refused meanwhile";
            alert "it grows at all";
        AUDIT_UNLISTED = Counter "audit_unlisted":
            "Refusals without a line in the audit log because there were too many in a second";
            alert "it grows: someone is guessing tokens";
        UNREAD_ANSWERS = Gauge "unread_answer" in Bytes by "listener":
            "Size of the responses that clients have not read yet";
            alert "it approaches 512 MiB, at which requests are refused";
        ARRIVING_REQUESTS = Gauge "arriving_request" in Bytes by "listener":
            "Size of the requests that are being received or served";
            alert "it stays high: clients send more than the node takes, and get RESOURCE_EXHAUSTED";
        UNREAD_REFUSED = Counter "unread_refused" by "listener":
            "Requests that were refused because their connection has too many unread answers";
            alert "it grows: a client sends requests faster than it reads responses";
        UNREAD_CLOSED = Counter "unread_closed" by "listener":
            "Connections that were closed because their client read none of its responses";
            alert "it grows: a client hangs";
    }
}
