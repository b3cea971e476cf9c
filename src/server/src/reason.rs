//! The reasons and outcomes that errors carry for programs, with the text of their reference.
//!
//! A new reason is one line in `reasons!`; `REJOIN_BLESS=1 cargo test --test in_process error_reference` then updates
//! docs/errors.md. Refused uploads and failed plugin calls have numbered codes, which their own error types assign.
//!
//! Invariant: the name of a released reason never changes.

use rejoin_wire::retry_hint::RetryHint;
use tonic::Code;

/// What a failed request did to the stored data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The request changed nothing, so a retry is safe.
    NotStored,
    /// The write may have been stored.
    Unknown,
}

impl Outcome {
    /// The value on the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotStored => "not-stored",
            Self::Unknown => "unknown",
        }
    }
}

/// What the reference says about a reason.
#[derive(Debug, Clone, Copy)]
pub struct ReasonEntry {
    /// The heading under which it is listed.
    pub section: &'static str,
    /// The gRPC codes that it is sent with.
    pub codes: &'static [Code],
    /// The outcomes that it is sent with.
    pub outcomes: &'static [Outcome],
    /// None: it follows from the code.
    pub retry: Option<RetryHint>,
    pub meaning: &'static str,
    /// What the caller should do.
    pub advice: &'static str,
}

macro_rules! reasons {
    ($($section:literal {
        $($variant:ident = $name:literal, [$($code:ident),+], [$($outcome:ident),*], $($retry:ident,)? $meaning:literal, $advice:literal;)+
    })+) => {
        /// Why a request failed.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason {
            $($(#[doc = $meaning] $variant,)+)+
        }

        impl Reason {
            /// Every reason, in the order of the reference.
            pub const ALL: &[Self] = &[$($(Self::$variant,)+)+];

            /// The value on the wire.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $($(Self::$variant => $name,)+)+
                }
            }

            pub fn entry(self) -> ReasonEntry {
                match self {
                    $($(Self::$variant => ReasonEntry {
                        section: $section,
                        codes: &[$(Code::$code),+],
                        outcomes: &[$(Outcome::$outcome),*],
                        retry: None$(.or(Some(RetryHint::$retry)))?,
                        meaning: $meaning,
                        advice: $advice,
                    },)+)+
                }
            }
        }
    };
}

// Variant = "NAME", [gRPC codes], [outcomes], the retry hint unless the code gives it, "Meaning.", "What to do.";
reasons! {
    "Availability and load" {
        OutcomeUnknown = "OUTCOME_UNKNOWN", [DeadlineExceeded], [Unknown], Elsewhere, "The write began, but too few replicas acknowledged it in time.", "Send it again with the same request id. A get can miss a write that takes effect later.";
        NotStored = "NOT_STORED", [Unavailable], [NotStored], Elsewhere, "The write could not begin, usually because too few replicas are reachable, or because its deadline passed while it waited at the node.", "Retry, or lower `w` or `pw`.";
        TooFewReplicas = "TOO_FEW_REPLICAS", [Unavailable], [NotStored], Elsewhere, "Fewer than R replicas answered a read.", "Retry, or lower `r`.";
        TooFewPrimaries = "TOO_FEW_PRIMARIES", [Unavailable], [NotStored], Elsewhere, "Fewer than PR primaries answered a read, or no majority of them can take a [guarded write](conditions.md#the-guarantee).", "Retry. For a read, you can lower `pr`.";
        NoWholeReplica = "NO_WHOLE_REPLICA", [Unavailable], [NotStored], "No owner with the whole partition answered, so keys may exist that cannot be seen.", "Start the nodes that are down, or wait for their refill. A get, scan or listing can set `allow_partial`.";
        ResolverBusy = "RESOLVER_BUSY", [Unavailable], [NotStored], Later, "A document in a bucket that merges edits has a conflict, and its resolver had no time to decide it.", "Retry after a pause. The message says which limit to raise if that happens often.";
        FirstPrimaryUnreachable = "FIRST_PRIMARY_UNREACHABLE", [Unavailable], [NotStored], "The write requires the key's first primary, which is unreachable.", "Retry when it is back, or let another node coordinate.";
        Deadline = "DEADLINE", [DeadlineExceeded], [NotStored, Unknown], "The deadline passed.", "Allow more time. Retry according to the outcome.";
        Overloaded = "OVERLOADED", [ResourceExhausted], [NotStored], Later, "The node, the connection or the replicas have too many requests.", "Retry after a pause, or at another node.";
        UnreadAnswers = "UNREAD_ANSWERS", [ResourceExhausted], [NotStored], Later, "Too many responses are [waiting to be read](reference/security.md#resource-limits).", "Read the pending responses, then retry.";
        DiskFull = "DISK_FULL", [ResourceExhausted], [NotStored], Later, "The nodes that could take the write have no disk space.", "Free space, or add nodes.";
        Stopping = "STOPPING", [Unavailable], [NotStored, Unknown], Elsewhere, "The node is shutting down.", "Use another node.";
        NoNews = "NO_NEWS", [Unavailable], [NotStored], Elsewhere, "The node does not know the bucket, and has not heard from a member since it started.", "Retry, or use another node.";
        NoMetrics = "NO_METRICS", [Unavailable], [], "The node is stopping, or a shard did not report its metrics in time.", "Retry.";
        NoCluster = "NO_CLUSTER", [Unavailable, FailedPrecondition], [NotStored], "The node has not joined a cluster yet, or [its disk went backwards](operations.md#when-a-disk-goes-backwards).", "Use a member. Check the node's seeds and join token.";
        WrongCluster = "WRONG_CLUSTER", [Unavailable], [NotStored], Elsewhere, "The request is meant for [another cluster](reference/clients.md#the-right-cluster) than this node's.", "Check the addresses that the client was given, and each node's `advertise_client`.";
        Departed = "DEPARTED", [FailedPrecondition], [NotStored], Elsewhere, "The node has left the cluster.", "Use a member.";
        Storage = "STORAGE", [Internal], [Unknown], "The node could not read or write its disk.", "Use another node, and read this node's log.";
        Node = "NODE", [Internal], [NotStored, Unknown], "An internal failure of the node.", "Read its log, and report the bug.";
    }
    "Keys and values" {
        ConditionFailed = "CONDITION_FAILED", [FailedPrecondition], [NotStored], "The condition of a put or delete does not hold. The metadata has `live` and `dots`.", "Get the key, and decide again.";
        RefusedByValidator = "REFUSED_BY_VALIDATOR", [FailedPrecondition], [NotStored], "The bucket's validator refused the value.", "Fix the value; the message has the validator's code.";
        ValidatorFailed = "VALIDATOR_FAILED", [FailedPrecondition], [NotStored], "The validator fails on this write, for example with a trap.", "See [failed plugin calls](#failed-plugin-calls).";
        OperationRefused = "OPERATION_REFUSED", [InvalidArgument], [NotStored], "The bucket's type refused the operation, or a saved document does not fit the bucket's rule.", "Fix the operation; the message says what is wrong.";
        QueryRefused = "QUERY_REFUSED", [InvalidArgument], [NotStored], "The bucket's type refused the query of a get, or the query exceeds 64 KiB or came with `raw`.", "Fix the query; the message has the plugin's code and text.";
        BucketNotTyped = "BUCKET_NOT_TYPED", [FailedPrecondition], [NotStored], "An operation or a query was sent to a bucket that has no type.", "Use a put or a plain get, or a bucket created with `--type`.";
        ViewFailed = "VIEW_FAILED", [FailedPrecondition, Unavailable], [NotStored], "The bucket's type could not make the view of a key.", "Retry if it is `UNAVAILABLE`. Otherwise fix or resume the plugin; a raw get returns the state, and a scan goes on with `allow_failed_views`.";
        InvalidState = "INVALID_STATE", [InvalidArgument], [NotStored], "The value of a put is not a state of the bucket's type, the bucket's resolver cannot parse it, or one of its items has a null or empty id.", "Apply an operation, put what the library's client or a raw get returned, or give the item an id.";
        RequestIdReused = "REQUEST_ID_REUSED", [InvalidArgument], [NotStored], "The request id was already used for a different write to this key.", "Use a new id for each write, and repeat it only in retries.";
        RequestIdForgotten = "REQUEST_ID_FORGOTTEN", [FailedPrecondition], [NotStored], "The write repeats one whose request id a client has made up, and the key [no longer remembers](conditions.md#ids-that-the-clients-make-up) whether that one was stored.", "Get the key or reload the document, and make the change again if it is missing.";
        TokenUnusable = "TOKEN_UNUSABLE", [Unavailable], [NotStored, Unknown], "The node cannot store the write under its [write token](reference/write-tokens.md#when-a-token-cannot-be-used).", "If no other attempt may be stored, send the write without a token. Otherwise repeat it at another node.";
        TokenReused = "TOKEN_REUSED", [InvalidArgument], [NotStored, Unknown], "The write token was already used for a different write to this key.", "Use a new token for each write, and repeat the write unchanged.";
        TypeFailed = "TYPE_FAILED", [FailedPrecondition], [NotStored], "The plugin of the bucket's type failed on this input, or is paused. Or a rule's `finish` or `upgrade` ran out of fuel or memory.", "See [failed plugin calls](#failed-plugin-calls).";
        WriteConflict = "WRITE_CONFLICT", [Aborted], [NotStored], "The bucket's validator has the level `stored`, and the write would leave siblings, or remove only some. Or a list's rule has changed, and the save has missed a change of that list. Or a three-way save cannot be merged, or `finish` has refused it.", "Get the key, and write with the new context.";
        BaseRequired = "BASE_REQUIRED", [Aborted], [NotStored], "The bucket merges edits, and the write lacks the context or the `from` of the stored document, so the node cannot tell what it has changed.", "Send a save with `from` and `to`, or replace the document with the condition if-present.";
        DocumentGone = "DOCUMENT_GONE", [Aborted], [NotStored], "The document that the save started from was deleted, has expired, was replaced by an import, or is newer than a restored backup.", "Get the key again, or save without `from` to create it anew.";
        KeyFull = "KEY_FULL", [ResourceExhausted], [NotStored], "The write would make the key's state too large. In an exact bucket every operation adds to it.", "Remove something, or continue under another key.";
        ObjectTooLarge = "OBJECT_TOO_LARGE", [ResourceExhausted], [NotStored], "The key's siblings would exceed their limit, 48 MiB in total.", "Get the key, and put one value with its context.";
        BadName = "BAD_NAME", [InvalidArgument], [NotStored], "A bucket name, node name or key is empty, too long or malformed.", "Fix the name.";
        BadValue = "BAD_VALUE", [InvalidArgument], [NotStored], "The value, its content type or its metadata exceeds a limit.", "Send less.";
        BadContext = "BAD_CONTEXT", [InvalidArgument], [NotStored], "The context is damaged, belongs to another key, or is an empty header of a delete. Or the `from` of a save is not the document that its context came with.", "Pass the context of this key unchanged, and its document as you received it.";
        BadQuorum = "BAD_QUORUM", [InvalidArgument], [NotStored], "`r`, `w`, `pr`, `pw` or `dw` is out of range.", "Stay within the bucket's N.";
        BadAck = "BAD_ACK", [InvalidArgument], [NotStored], "`ack` has an unknown value.", "Use durable or buffered.";
        NotDurable = "NOT_DURABLE", [InvalidArgument], [NotStored], "The node keeps its data in memory only, or does not run on Linux.", "Ask for buffered, without `dw`.";
        BadTtl = "BAD_TTL", [InvalidArgument], [NotStored], "The time to live is over ten years.", "Shorten it, or use 0 for no expiry.";
        BadCondition = "BAD_CONDITION", [InvalidArgument], [NotStored], "The condition has an unknown value, a delete has if-absent, or an operation of a type has a context without if-context.", "Use if-absent, if-context or if-present.";
        BadRequestId = "BAD_REQUEST_ID", [InvalidArgument], [NotStored], "The request id has more than 128 bytes.", "Shorten it.";
        BadWriteToken = "BAD_WRITE_TOKEN", [InvalidArgument], [NotStored], "The write token is malformed.", "Pass it as the node issued it.";
        BadPrefix = "BAD_PREFIX", [InvalidArgument], [NotStored], "A prefix or a bound is longer than a key can be, or a scan's `start` is greater than its `end`.", "Shorten it, or swap the bounds.";
        BadPageSize = "BAD_PAGE_SIZE", [InvalidArgument], [NotStored], "The page size is out of range.", "Use 1 to 1,000.";
        BadPageToken = "BAD_PAGE_TOKEN", [InvalidArgument], [NotStored], "The page token is damaged, or belongs to another listing.", "Start again without a token.";
        BadCursor = "BAD_CURSOR", [InvalidArgument], [NotStored], "The cursor of a change feed is damaged, or belongs to another bucket, slice or cluster.", "Pass the cursor of a page unchanged, or start again without one.";
        BadCollection = "BAD_COLLECTION", [InvalidArgument], [NotStored], "The bucket cannot have this collection, or the request also names a slice.", "Give the part of the keys before the bucket's separator.";
        BadSlice = "BAD_SLICE", [InvalidArgument], [NotStored], "The slice of a change feed does not exist, or its cursor would be too long.", "Count slices from 0, and use at most one for each partition.";
        BatchIdle = "BATCH_IDLE", [Cancelled], [NotStored, Unknown], Later, "A batch received no request for 30 s.", "Open a new batch.";
        BadPosition = "BAD_POSITION", [InvalidArgument], [NotStored], "The position of a watch is malformed.", "Watch without one, and list the keys.";
        TooManyWatchers = "TOO_MANY_WATCHERS", [ResourceExhausted], [NotStored], Later, "The node has reached its limit of watchers, or of requests for changes.", "Close watches that you do not need, or raise `waiting_requests`.";
    }
    "Buckets" {
        NoSuchBucket = "NO_SUCH_BUCKET", [NotFound], [NotStored], "The bucket does not exist.", "`rejoin bucket create`.";
        BucketExists = "BUCKET_EXISTS", [AlreadyExists], [NotStored], "The bucket exists already.", "Change it with `rejoin bucket set`.";
        BucketNotEmpty = "BUCKET_NOT_EMPTY", [FailedPrecondition], [NotStored], "The bucket to remove still has keys.", "Delete them, or force the removal.";
        BucketRemoved = "BUCKET_REMOVED", [NotFound], [NotStored], "The bucket of a watch or a cursor was removed.", "Stop, or start again without a position or cursor.";
        NoFeed = "NO_FEED", [FailedPrecondition], [NotStored], "The bucket has no [change feed](changes.md).", "`rejoin bucket set BUCKET --changes 7d`.";
        BadProperties = "BAD_PROPERTIES", [InvalidArgument], [NotStored], "The bucket's settings are invalid, or do not fit the cluster.", "Fix the setting that the message names.";
        Overtaken = "OVERTAKEN", [Aborted], [NotStored, Unknown], "Another edit of the same bucket or of the members came first, or won.", "Look at the current state, and retry.";
        MetadataFull = "METADATA_FULL", [ResourceExhausted], [NotStored], "The catalog has reached its limit of buckets, plugins, nodes or bytes.", "Remove unused plugins; reuse the name of a removed bucket.";
    }
    "Authentication and access" {
        NoCredential = "NO_CREDENTIAL", [Unauthenticated], [NotStored], "The request has no token and no client certificate.", "Send [one of them](security.md#tokens-and-roles).";
        UnknownToken = "UNKNOWN_TOKEN", [Unauthenticated], [NotStored], "The token is not in this node's access file.", "Check the token, and that all nodes have the same file.";
        ExpiredToken = "EXPIRED_TOKEN", [Unauthenticated], [NotStored], "The token has expired.", "Get a new one.";
        InvalidToken = "INVALID_TOKEN", [Unauthenticated], [NotStored], "An [end user's token](reference/devices.md) fails the check that the message names.", "Get a new token, or correct the issuer in the access file.";
        NoIssuerKeys = "NO_ISSUER_KEYS", [Unavailable], [NotStored], Elsewhere, "The node has never been able to fetch the keys of the token's issuer.", "Retry. The node's log says why `keys_url` fails.";
        RateLimited = "RATE_LIMITED", [ResourceExhausted], [NotStored], Later, "An end user has exceeded the issuer's `requests_per_second`, or has too many open requests.", "Retry after a pause.";
        BucketNotGuarded = "BUCKET_NOT_GUARDED", [FailedPrecondition], [NotStored], "End users write only to a bucket that merges edits, enforces a validator of the level `stored`, and keeps request ids for 30 days.", "Change the setting that the message names.";
        SeveralTokens = "SEVERAL_TOKENS", [Unauthenticated], [NotStored], "The request has more than one `authorization` header.", "Send one.";
        UnknownCertificate = "UNKNOWN_CERTIFICATE", [Unauthenticated], [NotStored], "The certificate's name is not in the access file.", "Add the caller.";
        NotPermitted = "NOT_PERMITTED", [PermissionDenied], [NotStored], "The caller lacks a role, or is an end user and has asked for another collection, method or option. The metadata has `role` and `bucket`.", "Add the grant.";
        NoRule = "NO_RULE", [PermissionDenied], [NotStored], "The method has no access rule, so nobody may call it.", "Check the method's name.";
        Audit = "AUDIT", [Unavailable], [NotStored], Elsewhere, "The request must be audited, and the audit log cannot be written.", "Free space for the log, or use another node.";
    }
    "Transport" {
        MessageTooLarge = "MESSAGE_TOO_LARGE", [OutOfRange], [NotStored], "A request message exceeds 2 MiB (4 MiB in `Kv`), or an HTTP body its limit.", "Send less, or use smaller chunks.";
        BadMessage = "BAD_MESSAGE", [InvalidArgument], [NotStored, Unknown], "The bytes are not a message of this method.", "Regenerate the client from the current protos.";
        BadDeadline = "BAD_DEADLINE", [InvalidArgument], [NotStored], "`grpc-timeout` is malformed or 0.", "Give at least 1 ms, or none.";
        NotSupported = "NOT_SUPPORTED", [Unimplemented], [NotStored], "The request uses an unsupported feature, such as a compression.", "Turn it off.";
        NoSuchMethod = "NO_SUCH_METHOD", [Unimplemented, NotFound], [NotStored], "This port has no such method. The code is `NOT_FOUND` over HTTP.", "Check the path, the port and the node's release.";
        NotGrpc = "NOT_GRPC", [InvalidArgument], [NotStored], "The path is a gRPC method, but the HTTP method or content type is not that of gRPC.", "Use POST with `application/grpc`, or the HTTP API.";
    }
    "HTTP" {
        NoSuchKey = "NO_SUCH_KEY", [NotFound], [NotStored], "The key has no value. Over gRPC this is an empty reply, not an error.", "Use the response's context for a put.";
        NoSuchPath = "NO_SUCH_PATH", [NotFound], [NotStored], "The node has no such path.", "See `/v1/openapi.json`.";
        WrongHttpMethod = "WRONG_HTTP_METHOD", [InvalidArgument], [NotStored], "The path does not take this method.", "Use one from the header `Allow`.";
        BadJson = "BAD_JSON", [InvalidArgument], [NotStored], "The JSON does not fit the request.", "Fix the field that the message names.";
        BadBytes = "BAD_BYTES", [InvalidArgument], [NotStored], "A key or value is missing, is given twice, or is not valid base64.", "Give either `key` or `key_base64`; the same for `value`.";
        BadQuery = "BAD_QUERY", [InvalidArgument], [NotStored], "A query parameter is unknown or malformed.", "Fix the parameter.";
        BadHeader = "BAD_HEADER", [InvalidArgument], [NotStored], "A header is malformed, or would have no effect on this request.", "Fix the header that the message names.";
        LengthRequired = "LENGTH_REQUIRED", [InvalidArgument], [NotStored], "An upload has no `Content-Length`.", "Send the file with its length.";
        UnsupportedBody = "UNSUPPORTED_BODY", [InvalidArgument], [NotStored], "The body is compressed or otherwise encoded, is in a patch format, or comes with a request that takes none.", "Send the plain value or operation.";
        ForeignOrigin = "FOREIGN_ORIGIN", [PermissionDenied], [NotStored], "The request comes from a web page that is not allowed.", "Add its origin to [`cors_origins`](http.md#browsers).";
        ForeignHost = "FOREIGN_HOST", [PermissionDenied], [NotStored], "A node without TLS and tokens was addressed by an unknown host name.", "Use its address, or add the origin to `cors_origins`.";
    }
    "The conflict inbox" {
        NoConflict = "NO_CONFLICT", [FailedPrecondition], [NotStored], "The key has no unresolved siblings.", "Nothing: it was resolved meanwhile.";
        Unresolved = "UNRESOLVED", [FailedPrecondition], [NotStored], "The chosen resolver also kept the siblings.", "Try another, or put a value yourself.";
        Claimed = "CLAIMED", [FailedPrecondition], [NotStored], "Another worker has claimed this conflict.", "Take another, or wait for the lease to end.";
        BadClaim = "BAD_CLAIM", [InvalidArgument], [NotStored], "The owner or the lease is out of range.", "The message gives the limits.";
        TooManyClaims = "TOO_MANY_CLAIMS", [ResourceExhausted], [NotStored], Later, "The node has reached its limit of claims.", "Retry later, with shorter leases.";
        NoPrimary = "NO_PRIMARY", [FailedPrecondition], [NotStored], "A primary that is needed for a claim or an unmerge did not answer.", "Retry when it is back.";
        Quarantined = "QUARANTINED", [FailedPrecondition], [NotStored], "The plugin [failed an audit](conflicts.md#when-a-resolver-goes-wrong-in-production).", "Repair the node, then `rejoin plugin release`.";
    }
    "Managing plugins" {
        NoSuchPlugin = "NO_SUCH_PLUGIN", [NotFound], [NotStored], "No plugin matches the name or digest, or this node lacks its bytes.", "See `rejoin plugin list`; push it.";
        UnlawfulResolver = "UNLAWFUL_RESOLVER", [FailedPrecondition], [NotStored], "The resolver broke a law, so it may not be bound, or may not merge on put.", "Fix it, or bind it with `allow_unlawful` and without merge on put.";
        WrongRole = "WRONG_ROLE", [InvalidArgument], [NotStored], "The plugin does not export the role that it is to be bound in.", "Bind one that does.";
        BadRole = "BAD_ROLE", [InvalidArgument], [NotStored], "The role has an unknown value.", "Use resolver, validator or both.";
        BadParams = "BAD_PARAMS", [InvalidArgument], [NotStored], "The plugin's `check-params` refused the params.", "Fix the params.";
        BadDigest = "BAD_DIGEST", [InvalidArgument], [NotStored], "The digest is malformed.", "Give 64 hexadecimal digits.";
        Staging = "STAGING", [FailedPrecondition], [NotStored], Later, "A node is still compiling the plugin.", "Retry.";
        NotStaged = "NOT_STAGED", [FailedPrecondition], [NotStored], "A member lacks the plugin, or members disagree on its results.", "Fix the node that the message names, or use `--without`.";
        PluginInUse = "PLUGIN_IN_USE", [FailedPrecondition], [NotStored], "A bucket binds the plugin, shadows it, or can roll back to it.", "The message names the bucket and the fix.";
        NoWayBack = "NO_WAY_BACK", [FailedPrecondition], [NotStored], "There is no such earlier binding to roll back to.", "See `rejoin plugin history`.";
        Findings = "FINDINGS", [FailedPrecondition], [NotStored], "The change would alter what stored keys show, or has [another finding](reference/deploy-file.md#findings).", "Correct the rule, or repeat the request with `accept`.";
        UnreadableStates = "UNREADABLE_STATES", [FailedPrecondition], [NotStored], "The earlier version of the type cannot read the bucket's states.", "Activate a corrected version, or roll back with `--force` and unmerge.";
        NoResolver = "NO_RESOLVER", [FailedPrecondition], [NotStored], "The operation needs a resolver, and the bucket has none.", "Activate one.";
        StillBound = "STILL_BOUND", [FailedPrecondition], [NotStored], "The plugin whose merges are to be undone is still bound.", "`rejoin plugin rollback` first.";
        NobodyToBlame = "NOBODY_TO_BLAME", [FailedPrecondition], [NotStored], "No earlier binding merged anything that could be undone.", "Name a plugin or an epoch with `--from`.";
        BadToken = "BAD_TOKEN", [InvalidArgument], [NotStored], "The token for resuming an unmerge is invalid.", "Start again without it.";
        NoIncident = "NO_INCIDENT", [FailedPrecondition], [NotStored], "The plugin to release has no incident.", "Nothing.";
        BadShare = "BAD_SHARE", [InvalidArgument], [NotStored], "The percentage of a shadow run is out of range.", "Use 1 to 100.";
        NoReplay = "NO_REPLAY", [FailedPrecondition], [NotStored], "The bucket has no shadow resolver, or the replay is busy or ended early.", "Set one with `rejoin plugin shadow`, or retry.";
        DryRun = "DRY_RUN", [ResourceExhausted], [NotStored], Later, "This node already runs as many dry runs and trials as it may.", "Retry, or use another node.";
        Uploads = "UPLOADS", [ResourceExhausted], [NotStored], Later, "The node has too many uploads in progress.", "Retry, or use another node.";
        Downloads = "DOWNLOADS", [ResourceExhausted], [NotStored], Later, "The node has too many downloads in progress.", "Retry, or use another node.";
        NoStart = "NO_START", [InvalidArgument], [NotStored], "The first message of an upload is not `start`.", "Send `start` first.";
        TwoStarts = "TWO_STARTS", [InvalidArgument], [NotStored], "An upload has two `start` messages.", "Send one.";
        EmptyPart = "EMPTY_PART", [InvalidArgument], [NotStored], "A message of an upload has neither `start` nor `chunk`.", "Set one of them.";
        TooManyBytes = "TOO_MANY_BYTES", [InvalidArgument], [NotStored], "An upload is longer than it announced.", "Announce the right size.";
        Truncated = "TRUNCATED", [InvalidArgument], [NotStored], "An upload or a record of a restore ended early.", "Send it again.";
        WrongDigest = "WRONG_DIGEST", [InvalidArgument], [NotStored], "The uploaded bytes do not have the announced SHA-256.", "Push again.";
        PluginVersionTaken = "P063", [AlreadyExists], [NotStored], "Other bytes already have the uploaded plugin's name and version.", "Raise the version.";
    }
    "Members and backups" {
        NoSuchChange = "NO_SUCH_CHANGE", [FailedPrecondition], [NotStored], "The membership change is not possible now.", "The message says why; see `rejoin cluster members`.";
        Refilling = "REFILLING", [FailedPrecondition], [NotStored], "The replicas of a bucket cannot change while a node lacks some of it.", "Wait for the refill; see `rejoin cluster members`.";
        NoWish = "NO_WISH", [InvalidArgument], [NotStored], "The request names no membership change.", "Name one.";
        NotAMember = "NOT_A_MEMBER", [FailedPrecondition], [NotStored], "A node that is not a member was asked to change the members.", "Use a member.";
        Minority = "MINORITY", [FailedPrecondition], [NotStored], "No majority of the members confirmed the change.", "Bring them back. `--force` works without them, but deleted keys can return.";
        Changes = "CHANGES", [ResourceExhausted], [NotStored], Later, "Too many changes are waiting for a majority.", "Retry in a moment.";
        BadPolicy = "BAD_POLICY", [InvalidArgument], [NotStored], "The membership policy is invalid.", "Fix the setting that the message names.";
        ClusterVersion = "CLUSTER_VERSION", [FailedPrecondition], [NotStored], "Some nodes run a release without this feature.", "[Upgrade](upgrading.md) them.";
        NotRestored = "NOT_RESTORED", [Unavailable, DeadlineExceeded], [NotStored, Unknown], "A record did not reach all of its owners.", "Restore again when they are reachable.";
        BadRecord = "BAD_RECORD", [InvalidArgument], [NotStored], "A record of a backup is damaged.", "`rejoin backup verify`.";
        BadPartition = "BAD_PARTITION", [InvalidArgument], [NotStored], "The ring has no such partition.", "The message gives the number of partitions.";
        TooManyBackups = "TOO_MANY_BACKUPS", [ResourceExhausted], [NotStored], Later, "The node serves too many backups and restores.", "Retry when one has ended.";
        TooManyBuckets = "TOO_MANY_BUCKETS", [InvalidArgument], [NotStored], "A backup request names too many buckets.", "Name fewer, or none for all.";
        TooManyRecords = "TOO_MANY_RECORDS", [InvalidArgument], [NotStored], "A backup or restore request has too many records.", "Send fewer at a time.";
    }
}

impl Reason {
    /// The reason with this value on the wire.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|reason| reason.as_str() == name)
    }
}

/// The hint that goes with an error. `reason` is None for a numbered code.
pub fn retry_hint(reason: Option<Reason>, code: Code) -> RetryHint {
    let by_code = match code {
        Code::Internal => RetryHint::Elsewhere,
        Code::Unavailable | Code::DeadlineExceeded => RetryHint::Later,
        _ => RetryHint::No,
    };
    reason
        .and_then(|reason| reason.entry().retry)
        .unwrap_or(by_code)
}
