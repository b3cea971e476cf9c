//! How a failed command ends: its exit status, and the view of its error.
//!
//! The table of statuses is in docs/configuration.md. Status 2, wrong usage, is the argument parser's.
//!
//! Invariant: a request that may have changed something never ends as `unavailable` or `refused`.

use crate::arguments::inbox::InboxCommand;
use crate::arguments::plugin::Versions;
use crate::arguments::{BucketCommand, ClusterCommand, Command, PluginCommand, backup::Backup};
use crate::connection::UnreachableNode;
use crate::plugin_names::shorten_digests;
use rejoin_client::retry::{NO_SUCH_BUCKET, may_succeed};
use rejoin_core::escape::one_line;
use serde::Serialize;
use std::fmt::Display;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// The failures that a script can tell apart. The number is the exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    Other = 1,
    NotFound = 3,
    Siblings = 4,
    UnknownOutcome = 5,
    Unavailable = 6,
    Refused = 7,
    /// Some lines or keys were left out; all others succeeded.
    Skipped = 8,
    /// A change of a bucket has stopped at findings, and changed nothing.
    Findings = 9,
    /// The cluster does not match the file of `deploy --check`.
    Differs = 10,
}

impl FailureKind {
    /// An error of this kind that the command line finds itself.
    pub fn error(self, message: impl Display) -> anyhow::Error {
        anyhow::Error::new(LocalError {
            kind: self,
            message: message.to_string(),
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct LocalError {
    kind: FailureKind,
    message: String,
}

/// What a command may do to the cluster. Decides what a request without an answer means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandEffect {
    Reads,
    Writes,
}

impl CommandEffect {
    /// A command that is not listed here counts as one that writes.
    pub fn of(command: &Command) -> Self {
        use {BucketCommand as Bucket, ClusterCommand as Cluster, PluginCommand as Plugin};
        match command {
            Command::Put(put) if put.dry_run => Self::Reads,
            Command::Deploy(it) if it.dry_run || it.check || it.print => Self::Reads,
            Command::Get(_)
            | Command::Keys(_)
            | Command::Scan(_)
            | Command::Export(_)
            | Command::Watch(_)
            | Command::Explain(_)
            | Command::Top(_)
            | Command::Backup(Backup::Create(_) | Backup::List { .. } | Backup::Verify(_))
            | Command::Inbox(InboxCommand::List { .. } | InboxCommand::Watch { .. })
            | Command::Bucket(Bucket::List | Bucket::Describe { .. })
            | Command::Bucket(Bucket::Conflicts(_) | Bucket::Validate(_))
            | Command::Plugin(Plugin::List | Plugin::Inspect { .. })
            | Command::Plugin(Plugin::Stats { .. } | Plugin::Logs { .. })
            | Command::Plugin(Plugin::Versions(Versions::History { .. }))
            | Command::Plugin(Plugin::Versions(Versions::ShadowReport { .. }))
            | Command::Cluster(Cluster::Status | Cluster::Ring | Cluster::Members { .. })
            | Command::Cluster(Cluster::Preference(_) | Cluster::Record(_))
            | Command::Cluster(Cluster::Hints | Cluster::Transfers | Cluster::Departed { .. }) => {
                Self::Reads
            }
            _ => Self::Writes,
        }
    }
}

views! {
    pub struct FailureView from (error: &anyhow::Error, effect: CommandEffect) {
        #[serde(rename = "error")]
        pub kind: FailureKind = error.chain().find_map(|cause| kind_of(cause, effect)).unwrap_or(FailureKind::Other),
        pub reason: Option<String> = error.chain().find_map(reason_of),
        pub message: String = message(error),
        #[serde(skip)]
        pub text: String = shorten_digests(&message(error)),
    } => "rejoin: {text}"
}

type Cause = dyn std::error::Error + 'static;

fn kind_of(cause: &Cause, effect: CommandEffect) -> Option<FailureKind> {
    use rejoin_client::Error as ClientError;
    if let Some(LocalError { kind, .. }) = cause.downcast_ref() {
        return Some(*kind);
    }
    if let Some(status) = cause.downcast_ref() {
        return Some(kind_of_status(status, effect));
    }
    // Outside a status, an error of the transport is one of connecting, so nothing was sent.
    if cause.is::<UnreachableNode>() || cause.is::<tonic::transport::Error>() {
        return Some(FailureKind::Unavailable);
    }
    Some(match cause.downcast_ref()? {
        ClientError::Refused { reason, .. } if reason == NO_SUCH_BUCKET => FailureKind::NotFound,
        ClientError::Refused { .. } => FailureKind::Refused,
        ClientError::UnknownOutcome { .. } => FailureKind::UnknownOutcome,
        _ => FailureKind::Unavailable,
    })
}

/// What a failed request means for a command with this effect.
pub fn kind_of_status(status: &Status, effect: CommandEffect) -> FailureKind {
    let info = status.get_details_error_info();
    // A status without details is from the gRPC library: the node's answer was lost.
    let is_outcome_unknown = info.as_ref().is_none_or(|info| {
        let outcome = info.metadata.get("outcome");
        outcome.is_some_and(|outcome| outcome == "unknown")
    });
    if is_outcome_unknown && effect == CommandEffect::Writes {
        return FailureKind::UnknownOutcome;
    }
    match status.code() {
        _ if info.is_none() => FailureKind::Unavailable,
        _ if info.as_ref().is_some_and(|info| info.reason == "FINDINGS") => FailureKind::Findings,
        Code::NotFound => FailureKind::NotFound,
        Code::Internal | Code::Unknown | Code::DataLoss => FailureKind::Other,
        _ if may_succeed(status) => FailureKind::Unavailable,
        _ => FailureKind::Refused,
    }
}

/// The stable reason that a node gave, as `NO_SUCH_BUCKET`.
fn reason_of(cause: &Cause) -> Option<String> {
    if let Some(rejoin_client::Error::Refused { reason, .. }) = cause.downcast_ref() {
        return Some(reason.clone());
    }
    let status: &Status = cause.downcast_ref()?;
    Some(status.get_details_error_info()?.reason)
}

/// The error and its causes in one line.
fn message(error: &anyhow::Error) -> String {
    let causes = error.chain().map(|cause| match cause.downcast_ref() {
        Some(status) => status_message(status),
        None => cause.to_string(),
    });
    let mut causes: Vec<String> = causes.collect();
    // Many errors end with their cause already.
    causes.dedup_by(|cause, error| error.ends_with(cause.as_str()));
    causes.join(": ")
}

/// A caller who is denied access also gets the id of the request, by which an operator finds it in the node's log.
pub fn status_message(status: &Status) -> String {
    let message = one_line(status.message());
    let id = status.metadata().get("x-request-id");
    match (status.code(), id.and_then(|id| id.to_str().ok())) {
        (Code::Unauthenticated | Code::PermissionDenied, Some(id)) => {
            format!("{message} (request {id})")
        }
        (code, _) if message.is_empty() => code.description().to_owned(),
        // The gRPC library words its own timeout as "Timeout expired".
        (Code::Cancelled, _) if message == tonic::TimeoutExpired(()).to_string() => {
            "the node did not answer in time; see --timeout".to_owned()
        }
        _ => message.into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_types::ErrorDetails;

    fn kind(status: Status, effect: CommandEffect) -> FailureKind {
        let error = anyhow::Error::new(status).context("a step");
        FailureView::new(&error, effect).kind
    }

    #[test]
    fn a_lost_answer_is_an_unknown_outcome_only_for_a_command_that_writes() {
        for code in [Code::Cancelled, Code::Unavailable, Code::Unknown] {
            let lost = |effect| kind(Status::new(code, "lost"), effect);
            assert_eq!(lost(CommandEffect::Writes), FailureKind::UnknownOutcome);
            assert_eq!(lost(CommandEffect::Reads), FailureKind::Unavailable);
        }
    }

    #[test]
    fn the_outcome_of_a_write_decides_before_its_code() {
        use {Code::*, FailureKind as Kind};
        for (code, reason, outcome, expected) in [
            (Unavailable, "STOPPING", "unknown", Kind::UnknownOutcome),
            (Aborted, "OVERTAKEN", "unknown", Kind::UnknownOutcome),
            (Aborted, "OVERTAKEN", "not-stored", Kind::Refused),
            (Aborted, "WRITE_CONFLICT", "not-stored", Kind::Refused),
            (
                ResourceExhausted,
                "OVERLOADED",
                "not-stored",
                Kind::Unavailable,
            ),
            (
                ResourceExhausted,
                "METADATA_FULL",
                "not-stored",
                Kind::Refused,
            ),
            (Internal, "NODE", "not-stored", Kind::Other),
        ] {
            let metadata = [("outcome".to_owned(), outcome.to_owned())];
            let details = ErrorDetails::with_error_info(reason, "rejoin", metadata);
            let status = Status::with_error_details(code, "why", details);
            assert_eq!(kind(status, CommandEffect::Writes), expected, "{reason}");
        }
    }
}
