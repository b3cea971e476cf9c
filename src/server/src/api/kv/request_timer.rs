//! Records the duration and the outcome of a request in the metrics.
//!
//! Invariant: only the name of an existing bucket becomes a label.

use crate::node::server::Node;
use crate::telemetry::metrics::label::{Operation, Outcome};
use rejoin_core::names::BucketName;
use std::time::Instant;
use tonic::{Code, Status};

/// A request that is being answered.
pub struct RequestTimer {
    bucket: String,
    operation: Operation,
    at: Instant,
}

impl RequestTimer {
    pub fn new(bucket: &str, operation: Operation) -> Self {
        Self {
            bucket: bucket.to_owned(),
            operation,
            at: Instant::now(),
        }
    }

    /// Notes the request as answered now.
    pub fn end<T>(self, node: &Node, answer: &Result<T, Status>) {
        let taken = self.at.elapsed();
        let name = BucketName::new(&self.bucket).ok();
        let bucket = name.and_then(|name| node.membership.catalog().bucket_id(&name));
        let outcome = outcome(answer.as_ref().err().map(Status::code));
        node.requests
            .on_request(bucket.as_ref(), self.operation, outcome, taken);
    }
}

fn outcome(code: Option<Code>) -> Outcome {
    match code {
        None | Some(Code::Ok) => Outcome::Ok,
        Some(Code::InvalidArgument | Code::NotFound | Code::FailedPrecondition) => Outcome::Refused,
        Some(Code::Unavailable) => Outcome::Unavailable,
        Some(Code::ResourceExhausted) => Outcome::Overloaded,
        Some(Code::DeadlineExceeded) => Outcome::Deadline,
        Some(_) => Outcome::Failed,
    }
}
