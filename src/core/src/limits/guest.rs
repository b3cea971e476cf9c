//! Bounds of guests: of one call, of their share of a deadline, of threads and memory, and of the state kept about them.
//!
//! Knows nothing of uploads; those bounds are in `limits`.
//!
//! Invariant: what decides an outcome (fuel, memory, output) is the same on every node (law 7); what only this node bounds
//! (wall clock, queues, rates) yields errors that are never stored.

/// Fuel of one guest call, refilled after instantiation; the same number on every node (law 7).
pub const FUEL_DEFAULT: u64 = 50_000_000;
/// A bucket without a fuel setting grants a plugin this multiple of what the most expensive call of its law check took, if that
/// is more than the default. Values there have some kilobytes at most: JavaScript was measured to take 44 million for them, 162
/// million for two lists of 15 KB and 655 million for two of 60 KB; no other language took a tenth.
pub const FUEL_TIMES_MOST: u64 = 20;
/// The most fuel granted that way: what a core burns in the longest time that a call may take.
pub const FUEL_GRANTED_MAX: u64 = 2_000_000_000;
/// The most fuel that a bucket may grant.
pub const FUEL_MAX: u64 = 10_000_000_000;
/// The input for which a plugin's default fuel is meant. A larger one gets more in proportion, at least 6,100 units a byte. The
/// shipped JSON plugins were measured to take 70 to 650 units a byte, and 4,800 to sort a shuffled set of numbers.
pub const GUEST_SMALL_INPUT_BYTES: usize = 8 * 1024;
/// The most that default fuel grows to: more than a core burns in the longest time that a call may take.
pub const FUEL_SCALED_MAX: u64 = 20_000_000_000;
/// Wall-clock backstop of one guest call; it yields an error, never a result (law 7).
pub const GUEST_WALL_MS: u64 = 250;
/// Linear memory of a guest: the default, and the most that a bucket may choose or a plugin may start with.
pub const GUEST_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Default memory grows to this multiple of the input. The shipped JSON plugins were measured to take 6 to 35 times their input.
pub const GUEST_MEMORY_PER_INPUT_BYTE: usize = 64;
/// The most that default memory grows to, which it does for four values at the size limit.
pub const GUEST_MEMORY_SCALED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Tables of a guest, all together; a table of functions is 16 bytes per entry.
pub const GUEST_TABLE_ELEMENTS_MAX: usize = 10_000;
/// Core modules instantiated for one call; tools emit three, Python's about twenty.
pub const GUEST_INSTANCES_MAX: usize = 64;
/// Linear memories of one call; they share its memory limit.
pub const GUEST_MEMORIES_MAX: usize = 4;
/// Tables of one call; they share `GUEST_TABLE_ELEMENTS_MAX`.
pub const GUEST_TABLES_MAX: usize = 32;
/// Handles that the components within a guest may hold for each other; stubs of WASI were seen to make none.
pub const GUEST_HANDLES_MAX: usize = 256;
/// Fuel after which a call on a guest thread offers its core to other threads: about a millisecond.
pub const GUEST_SLICE_FUEL: u64 = 4_000_000;
/// Native stack of a guest; far below the 2 MiB of the fiber that it runs on.
pub const GUEST_STACK_BYTES_MAX: usize = 512 * 1024;
/// Fuel for bringing an instance up, before the call's own; the same on every node (law 7).
pub const GUEST_INIT_FUEL: u64 = 50_000_000;
/// Fuel of a call that runs inline, on the thread of its request: a millisecond at most. One that needs more runs again on a
/// guest thread.
pub const GUEST_INLINE_FUEL: u64 = 1_000_000;
/// Its linear memory, because fuel does not count page faults.
pub const GUEST_INLINE_MEMORY_BYTES: usize = 4 * 1024 * 1024;
/// The time beyond which a call does not count as short, whatever its fuel.
pub const GUEST_INLINE_WALL_US: u64 = 2_000;
/// Short calls in a row after which a plugin is called inline for a bucket; a plugin can waste one inline call in so many.
pub const GUEST_INLINE_STREAK: u32 = 16;
/// Lines that one call may log; the rest is dropped and counted.
pub const GUEST_LOG_LINES_MAX: usize = 16;
/// Bytes of one logged line; the rest is cut off.
pub const GUEST_LOG_LINE_BYTES_MAX: usize = 256;
/// Fuel that a logged line costs, besides one unit per byte.
pub const GUEST_LOG_FUEL: u64 = 1_000;

/// The longest wall-clock backstop that a bucket may choose: the waiting reader has a deadline.
pub const GUEST_WALL_MS_MAX: u64 = 2_000;
/// The shortest: a tick of the guests' clock, and a pause of the scheduler.
pub const GUEST_WALL_MS_MIN: u64 = 20;
/// A guest gets the request's remaining time divided by this number; the rest is for the later steps.
pub const GUEST_DEADLINE_PARTS: u64 = 2;
/// The least memory that a bucket may grant: what an allocator and a small stack want to start with.
pub const GUEST_MEMORY_BYTES_MIN: usize = 1024 * 1024;
/// The least output that a bucket may grant.
pub const GUEST_OUTPUT_BYTES_MIN: usize = 1;
/// The most lines of one call that a bucket may keep.
pub const GUEST_LOG_LINES_SET_MAX: usize = 256;
/// Fuel that a plugin may burn in a second for one bucket on one node: about a core's worth.
pub const GUEST_FUEL_PER_SECOND_DEFAULT: u64 = 1_000_000_000;
/// The most that a bucket may grant in a second: a large machine's worth.
pub const GUEST_FUEL_PER_SECOND_MAX: u64 = 1_000_000_000_000;
/// Pairs of bucket and plugin of which a node remembers budget and breaker; the idle ones make room.
pub const GUEST_TENANTS_MAX: usize = 1_024;
/// Failures in a row on one key after which a plugin is not asked about that key for a while. Also the failing keys after which a
/// plugin that has answered nothing yet rests in the whole bucket.
pub const BREAKER_FAILURES: u32 = 5;
/// Failing keys that are remembered per bucket and plugin; the one that failed longest ago makes room.
pub const BREAKER_KEYS_MAX: usize = 256;
/// How long a plugin is not asked.
pub const BREAKER_REST_MS: u64 = 30_000;
/// Optional calls that wait for a guest thread or run on one: so few that they never crowd merges out of the queue.
pub const GUEST_OPTIONAL_CALLS_MAX: usize = 2;
/// The input up to which an optional call is tried inline first. A script would run out of inline fuel on much more.
pub const GUEST_OPTIONAL_INLINE_BYTES: usize = 1024;
/// How long a stored put waits to learn whether its value fits the bucket's script. It is only for a warning.
pub const FIT_CHECK_MS: u64 = 50;
/// The largest value that is checked so; a script would seldom read a larger one in that time.
pub const FIT_CHECK_BYTES_MAX: usize = 128 * 1024;
/// Merges that a node remembers.
pub const MEMO_ENTRIES_MAX: usize = 4_096;
/// Bytes of their results.
pub const MEMO_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes of siblings that are hashed for a memo key; beyond it the merge is made anew, which costs little more.
pub const MEMO_QUESTION_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The latest calls whose fuel and time are remembered exactly, per bucket and plugin.
pub const METER_WINDOW: usize = 512;
/// Lines of the process's log that wait to be written: a reader that has stopped costs no more memory than these.
pub const LOG_LINES_MAX: usize = 4 * 1024;
/// Bytes of one of them; longer lines are cut.
pub const LOG_LINE_BYTES_MAX: usize = 16 * 1024;
/// How long an end of the process waits until they are written.
pub const LOG_FLUSH_MS: u64 = 1_000;
/// Lines that a node keeps of one plugin's log.
pub const PLUGIN_LOG_LINES_MAX: usize = 512;
/// Plugins whose logs a node keeps; the one that was silent for longest makes room.
pub const PLUGIN_LOGS_MAX: usize = 64;
/// Pairs of bucket and plugin that have labels of their own in the metrics.
pub const METRIC_TENANTS_MAX: usize = 64;
/// Keys with siblings that one shard counts.
pub const CONFLICTS_KNOWN_MAX: usize = 16 * 1024;
/// Memory for the keys in conflict of one shard, and for each other kind of key that it remembers. It bounds long keys.
pub const KEYS_KNOWN_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Keys of one page of a list of conflicts.
pub const CONFLICTS_PAGE_MAX: usize = 1_000;
/// Keys that one dry run of a validator judges.
pub const DRY_RUN_KEYS_MAX: usize = 10_000;
/// Keys of a dry run if no sample size is given.
pub const DRY_RUN_KEYS_DEFAULT: usize = 1_000;
/// Refusals that a dry run shows.
pub const DRY_RUN_SHOWN_MAX: usize = 20;
