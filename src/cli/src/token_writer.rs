//! Sends the writes of `rejoin put`, `apply` and `delete` with write tokens, and repeats one at other nodes if its outcome is unknown.
//!
//! Invariant: the node that the command line names gets every write first, and no other node gets one without its token.

use crate::arguments::Server;
use crate::connection::Connection;
use bytes::Bytes;
use rejoin_client::placement::{scheme_of, url};
use rejoin_client::settlement::{Sequel, Settlement};
use rejoin_client::write_token::{AttemptToken, TokenCarrier};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// How many other nodes are asked. Each can take the command's whole timeout.
const OTHER_NODES_MAX: usize = 3;

/// Writes to one bucket.
pub struct TokenWriter<'a> {
    connection: &'a Connection,
    server: &'a Server,
    name: String,
    /// The default if the node has refused to describe it. The write then reports why.
    bucket: proto::Bucket,
    others: Vec<Arc<str>>,
}

impl<'a> TokenWriter<'a> {
    pub async fn open(
        connection: &'a Connection,
        server: &'a Server,
        name: &str,
    ) -> Result<Self, Status> {
        let describe = proto::DescribeBucketRequest {
            bucket: name.to_owned(),
        };
        let (mut buckets, mut cluster) = (connection.buckets(), connection.cluster());
        let (described, ring) = tokio::join!(
            buckets.describe(connection.request(describe)),
            cluster.ring(connection.request(proto::RingRequest {}))
        );
        let ring = unless_refused(ring)?.unwrap_or_default();
        let mut others = ring.members;
        others.retain(|member| member.node != ring.node && !member.address.is_empty());
        let others = others.iter().take(OTHER_NODES_MAX);
        let scheme = scheme_of(&server.server);
        let bucket = unless_refused(described)?.and_then(|reply| reply.bucket);
        Ok(Self {
            connection,
            server,
            name: name.to_owned(),
            bucket: bucket.unwrap_or_default(),
            others: others.map(|it| url(&it.address, scheme)).collect(),
        })
    }

    pub fn properties(&self) -> Option<&proto::Properties> {
        self.bucket.properties.as_ref()
    }

    /// Whether two writers who send the same save may each mean a change of their own, as when both add 1 to a sum.
    pub fn has_ordered_rule(&self) -> bool {
        !self.bucket.ordered_rule.is_empty()
    }

    pub async fn write<Q: TokenCarrier>(
        &self,
        key: &Bytes,
        request: &Q,
    ) -> Result<Q::Response, Status> {
        let issued = self.issue(key, request).await?;
        let mut settlement = Settlement::default();
        let Some(token) = settlement.next_token(0, || issued) else {
            return self.connection.unary(request.clone()).await;
        };
        let first = request.with_token(token.clone());
        let failure = match self.connection.unary(first).await {
            Ok(reply) => return Ok(reply),
            Err(status) => status,
        };
        match settlement.on_failure(&self.server.server, &failure, 0).1 {
            Sequel::Settled => Err(failure),
            Sequel::WithoutToken => self.connection.unary(request.clone()).await,
            Sequel::Unsettled => {
                let repeat = request.with_token(AttemptToken {
                    is_sole: false,
                    ..token
                });
                let outcome = self.repeat(repeat, settlement).await;
                outcome.unwrap_or(Err(failure))
            }
        }
    }

    /// None if the write goes without a token.
    async fn issue(
        &self,
        key: &Bytes,
        request: &impl TokenCarrier,
    ) -> Result<Option<Bytes>, Status> {
        let options = request.options();
        let w = options.w.or(self.properties().and_then(|it| it.w));
        if !self.bucket.uses_write_tokens || w == Some(1) {
            return Ok(None);
        }
        let asked = self.connection.request(proto::IssueWriteTokenRequest {
            bucket: self.name.clone(),
            key: key.clone(),
            quorum: if options.require_first_primary {
                proto::Quorum::Global.into()
            } else {
                options.quorum
            },
        });
        let issued = self.connection.kv().issue_write_token(asked).await;
        Ok(unless_refused(issued)?.map(|reply| reply.write_token))
    }

    /// None if no other node can settle the write.
    async fn repeat<Q: TokenCarrier>(
        &self,
        request: Q,
        mut settlement: Settlement,
    ) -> Option<Result<Q::Response, Status>> {
        for address in &self.others {
            let Ok(other) = Connection::open_at(address, self.server).await else {
                continue;
            };
            match other.unary(request.clone()).await {
                Err(status)
                    if settlement.on_failure(address, &status, 0).1 == Sequel::Unsettled => {}
                outcome => return Some(outcome),
            }
        }
        None
    }
}

/// None if the node has refused a request that comes before the write. If it is silent, the write is not sent.
#[allow(clippy::result_large_err)] // As the generated clients have it.
fn unless_refused<T>(answer: Result<tonic::Response<T>, Status>) -> Result<Option<T>, Status> {
    match answer {
        Ok(reply) => Ok(Some(reply.into_inner())),
        Err(status) if status.get_details_error_info().is_some() => Ok(None),
        Err(status) => {
            let facts = [("outcome", "not-stored"), ("retry", "later")]
                .map(|(name, fact)| (name.to_owned(), fact.to_owned()));
            let details = ErrorDetails::with_error_info("UNREACHABLE", "rejoin", facts);
            let message = format!(
                "the node did not answer, and nothing was sent: {}",
                crate::failure::status_message(&status)
            );
            Err(Status::with_error_details(
                Code::Unavailable,
                message,
                details,
            ))
        }
    }
}
