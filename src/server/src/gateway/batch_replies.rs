//! The response to a batch: a line for each reply, under a status that says whether any request succeeded.
//!
//! The status comes before the replies, so failures are held back until the first success.
//!
//! Invariant: a batch of known length gets status 200 only if it is empty or one of its requests has succeeded. Its status
//! invites a retry only if none of its writes can be stored.

use super::call::{Answered, Messages, decoded};
use super::headers::add_warnings;
use super::json::{ApplyJson, GetJson, PutJson};
use super::problem::{Problem, without_retry};
use super::streams::{self, JSON_LINES};
use crate::status;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, StatusCode, header};
use prost::Message;
use rejoin_wire::proto::v1::{
    self as proto, batch_apply_response, batch_get_response, batch_put_response,
};
use serde::Serialize;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tonic::Status;
use utoipa::ToSchema;

/// Failures that are held back, which bounds their memory. A batch that begins with so many has the status of a failed one.
const HELD_FAILURES_MAX: usize = 256;
/// How long the status waits if the body has no length: its client may wait for a reply before it sends more.
const STREAMED_HOLD: Duration = Duration::from_secs(2);

/// The reply to one line.
#[derive(Serialize, ToSchema)]
pub struct ReplyLine {
    /// The number of the request, from 0; blank lines do not count. Replies come in any order.
    index: u64,
    #[serde(flatten)]
    outcome: LineOutcome,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub enum LineOutcome {
    Got(GetJson),
    Put(PutJson),
    Applied(ApplyJson),
    Failed {
        /// The line of the body, counted from 1.
        line: usize,
        error: Problem,
    },
}

/// A message of a batch's stream.
pub trait BatchReply: Message + Default + 'static {
    const IS_WRITE: bool;

    /// The index of its request, and the outcome if it has one.
    fn split(self) -> (u64, Option<Result<LineOutcome, Box<proto::ItemError>>>);
}

/// The line of each request that is not answered yet, by its index.
#[derive(Clone, Default)]
pub struct LineNumbers(Arc<Mutex<HashMap<u64, usize>>>);

impl LineNumbers {
    pub fn insert(&self, index: u64, line: usize) {
        self.lock().insert(index, line);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends the replies of a batch.
pub async fn respond<R: BatchReply>(
    Answered {
        mut headers,
        content,
    }: Answered<Messages>,
    numbers: LineNumbers,
    asked: &HeaderMap,
    is_streamed: bool,
) -> Result<Response, Problem> {
    let mut replies = content
        .map(move |message| reply_line(decoded::<R>(message?)?, &numbers))
        .fuse();
    let mut held = Vec::new();
    let holding = async {
        while let Some(reply) = replies.next().await {
            let is_failure = reply.as_ref().is_ok_and(|reply| reply.failure().is_some());
            held.push(reply);
            if !is_failure || held.len() == HELD_FAILURES_MAX {
                break;
            }
        }
    };
    let is_decided = if is_streamed {
        tokio::time::timeout(STREAMED_HOLD, holding).await.is_ok()
    } else {
        holding.await;
        true
    };
    let has_success = held.iter().flatten().any(|reply| reply.failure().is_none());
    let status = match held.first() {
        _ if has_success || !is_decided => StatusCode::OK,
        None => {
            add_warnings(&mut headers, &["the batch has no requests".to_owned()]);
            StatusCode::OK
        }
        Some(Err(status)) => return Err(Problem::from(status.clone()).with(headers)),
        // Programs that send this type, such as the TypeScript client, read the lines only under a 2xx status.
        Some(Ok(_)) if is_json_lines(asked) => StatusCode::MULTI_STATUS,
        Some(Ok(first)) => {
            let status = first.failure().map_or(StatusCode::OK, Problem::status);
            let has_failed_whole = replies.is_done()
                && held.iter().all(|reply| {
                    let failure = reply.as_ref().ok().and_then(ReplyLine::failure);
                    failure.is_some_and(|problem| !problem.is_unknown())
                });
            if R::IS_WRITE && !has_failed_whole {
                without_retry(status)
            } else {
                status
            }
        }
    };
    let lines = streams::lines(stream::iter(held).chain(replies));
    Ok((status, headers, lines).into_response())
}

impl ReplyLine {
    fn failure(&self) -> Option<&Problem> {
        match &self.outcome {
            LineOutcome::Failed { error, .. } => Some(error),
            LineOutcome::Got(_) | LineOutcome::Put(_) | LineOutcome::Applied(_) => None,
        }
    }
}

fn reply_line(reply: impl BatchReply, numbers: &LineNumbers) -> Result<ReplyLine, Status> {
    let (index, outcome) = reply.split();
    let line = numbers.lock().remove(&index).unwrap_or_default();
    let outcome = outcome.ok_or_else(|| status::broken("a reply of the batch has no outcome"))?;
    let outcome = outcome.unwrap_or_else(|error| LineOutcome::Failed {
        line,
        error: (*error).into(),
    });
    Ok(ReplyLine { index, outcome })
}

fn is_json_lines(asked: &HeaderMap) -> bool {
    let content_type = asked.get(header::CONTENT_TYPE);
    content_type.is_some_and(|value| value.as_bytes().starts_with(JSON_LINES.as_bytes()))
}

impl BatchReply for proto::BatchGetResponse {
    const IS_WRITE: bool = false;

    fn split(self) -> (u64, Option<Result<LineOutcome, Box<proto::ItemError>>>) {
        let outcome = self.outcome.map(|outcome| match outcome {
            batch_get_response::Outcome::Response(got) => Ok(LineOutcome::Got(got.into())),
            batch_get_response::Outcome::Error(error) => Err(error.into()),
        });
        (self.index, outcome)
    }
}

impl BatchReply for proto::BatchPutResponse {
    const IS_WRITE: bool = true;

    fn split(self) -> (u64, Option<Result<LineOutcome, Box<proto::ItemError>>>) {
        let outcome = self.outcome.map(|outcome| match outcome {
            batch_put_response::Outcome::Response(put) => Ok(LineOutcome::Put(put.into())),
            batch_put_response::Outcome::Error(error) => Err(error.into()),
        });
        (self.index, outcome)
    }
}

impl BatchReply for proto::BatchApplyResponse {
    const IS_WRITE: bool = true;

    fn split(self) -> (u64, Option<Result<LineOutcome, Box<proto::ItemError>>>) {
        let outcome = self.outcome.map(|outcome| match outcome {
            batch_apply_response::Outcome::Response(applied) => {
                Ok(LineOutcome::Applied(applied.into()))
            }
            batch_apply_response::Outcome::Error(error) => Err(error.into()),
        });
        (self.index, outcome)
    }
}
