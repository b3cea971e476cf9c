//! `rejoin.v1.Inbox`: the keys that a bucket's policy leaves unresolved, for people and workers.
//!
//! Stores no queue: each entry is made from a quorum get, so the inbox cannot disagree with the data.
//!
//! Invariant: a key is in the inbox exactly if a get returns several values for it.

pub mod claims;
mod discarded;

use crate::admission::deadline::Deadline;
use crate::admission::permission::Permission;
use crate::kv::listing;
use crate::kv::preview::try_write;
use crate::kv::watch::watch;
use crate::kv::write::name_caller;
use crate::node::{Node, lookup};
use crate::peers::client::client;
use crate::plugins::host::PluginHost;
use crate::plugins::params::compact_if_oversized;
use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use claims::Claims;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rejoin_core::bucket::activation::QUARANTINED;
use rejoin_core::bucket::binding::Binding;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::{PutRequest, Resolved, Ttl};
use rejoin_core::coordinator::shown::policy_inputs;
use rejoin_core::limits::resolving::{
    CLAIM_MS_DEFAULT, CLAIM_MS_MAX, CLAIM_OWNER_BYTES_MAX, CLAIMS_MAX,
};
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, TTL_MS_MAX};
use rejoin_core::metadata::incident::IncidentScope;
use rejoin_core::names::Key;
use rejoin_core::reconcile::field_verdict::check_field_resolution;
use rejoin_core::reconcile::question::{Ask, Question, Sender, canonical};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::verdict::Verdict;
use rejoin_wire::bucket::decode_unbound;
use rejoin_wire::key_value::{decode_key, encode_value};
use rejoin_wire::proto::peer::{ClaimRequest, ClaimResponse};
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::inbox_server::Inbox;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};
use xxhash_rust::xxh3::xxh3_64;

/// Gets that one page has in flight.
const GETS_MAX: usize = 4;

/// Lists, watches, claims and resolves conflicts.
#[derive(Clone)]
pub struct InboxService {
    pub node: Arc<Node>,
    pub host: Arc<PluginHost>,
    pub claims: Arc<Claims>,
}

/// An unresolved key.
struct InboxEntry {
    key: Key,
    /// Differs for a later conflict of the key, which must not inherit this one's claim.
    id: u64,
    conflict: proto::Conflict,
}

#[tonic::async_trait]
impl Inbox for InboxService {
    async fn list(
        &self,
        request: Request<proto::InboxListRequest>,
    ) -> Result<Response<proto::InboxListResponse>, Status> {
        let deadline = Deadline::of(&request)?;
        let proto::InboxListRequest {
            bucket,
            page_size,
            page_token,
            age_ms_min,
            discarded,
        } = request.into_inner();
        let asked = proto::ListConflictsRequest {
            bucket: bucket.clone(),
            page_size,
            page_token,
        };
        if discarded {
            let page = discarded::page(&self.node, asked, age_ms_min, deadline).await;
            return page.map(Response::new);
        }
        let page = listing::conflicts(&self.node, asked, deadline.left_ms().div_ceil(2)).await?;
        let found = stream::iter(page.keys).map(|key| self.describe(&bucket, key, deadline));
        let found: Vec<_> = found.buffered(GETS_MAX).try_collect().await?;
        Ok(Response::new(proto::InboxListResponse {
            conflicts: found
                .into_iter()
                .flatten()
                .filter(|conflict| conflict.age_ms >= age_ms_min)
                .collect(),
            discarded: Vec::new(),
            next_page_token: page.next_page_token,
        }))
    }

    type WatchStream = BoxStream<'static, Result<proto::InboxWatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<proto::InboxWatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let proto::InboxWatchRequest { bucket, position } = request.into_inner();
        let changes = watch(
            &self.node,
            proto::WatchRequest {
                bucket: bucket.clone(),
                position,
                prefix: Bytes::new(),
            },
        )?;
        let service = self.clone();
        Ok(Response::new(
            changes
                .and_then(move |change| service.clone().on_change(bucket.clone(), change))
                .boxed(),
        ))
    }

    async fn claim(
        &self,
        request: Request<proto::InboxClaimRequest>,
    ) -> Result<Response<proto::InboxClaimResponse>, Status> {
        let deadline = Deadline::of(&request)?;
        let proto::InboxClaimRequest {
            bucket,
            key,
            owner,
            lease_ms,
        } = request.into_inner();
        let lease_ms = lease_ms.unwrap_or(CLAIM_MS_DEFAULT);
        if !(1..=CLAIM_OWNER_BYTES_MAX).contains(&owner.len()) || lease_ms > CLAIM_MS_MAX {
            return Err(status::invalid(
                Reason::BadClaim,
                format!(
                    "give an owner of 1 to {CLAIM_OWNER_BYTES_MAX} bytes, and a lease of at most {CLAIM_MS_MAX} ms"
                ),
            ));
        }
        let entry = self
            .entry(&bucket, key, deadline)
            .await?
            .ok_or_else(no_conflict)?;
        let request = ClaimRequest {
            conflict: entry.id,
            owner: owner.clone(),
            lease_ms,
        };
        let Some(lease) = self.lease(&entry.key, request, deadline).await else {
            return Err(status::not_now(
                Reason::NoPrimary,
                "the primary that holds the claims of this key did not answer; retry",
            ));
        };
        match lease.owner.as_str() {
            "" if lease_ms > 0 => Err(status::too_many(
                Reason::TooManyClaims,
                format!(
                    "a node holds {CLAIMS_MAX} claims; retry when some have ended, and ask for shorter leases"
                ),
            )),
            other if other != owner && !other.is_empty() => Err(status::not_now(
                Reason::Claimed,
                format!(
                    "{other:?} has claimed this conflict for another {} ms; take another one, or wait",
                    lease.left_ms
                ),
            )),
            _ => Ok(Response::new(proto::InboxClaimResponse {
                conflict: Some(entry.with(lease)),
            })),
        }
    }

    async fn resolve(
        &self,
        request: Request<proto::InboxResolveRequest>,
    ) -> Result<Response<proto::InboxResolveResponse>, Status> {
        let permission = Permission::of(&request)?;
        let (node, deadline, request) = (
            &self.node,
            Deadline::of_write(&request)?,
            request.into_inner(),
        );
        let (name, properties) = lookup::known_bucket(node, &request.bucket)?;
        let key = decode_key(&request.bucket, request.key).map_err(status::of_request)?;
        let binding = self.resolver(&request.resolver.unwrap_or_default()).await?;
        let found = lookup::get(node, &key, deadline.left_ms()).await?;
        let mut versions = found.versions;
        // Another resolver can be tried on siblings that the bucket's own merges on each read.
        if request.dry_run && versions.len() == 1 {
            let wall_ms = node.clock.now().wall_ms;
            let stored = Object::from_parts(&found.context, found.siblings);
            versions = policy_inputs(&stored, &properties, wall_ms);
        }
        let mut siblings = Siblings::new(canonical(versions)).ok_or_else(no_conflict)?;
        siblings.are_variants = properties.merges_edits();
        let question = Question {
            key: key.clone().within(properties.stored_name(&name)),
            binding: binding.clone(),
            ask: Ask::Resolve(siblings.clone()),
        };
        // The caller has chosen the params.
        let sender = Sender {
            name: permission.sender_name(),
            input_bytes: binding.params.len(),
        };
        let answer = self
            .host
            .guests
            .ask(Some(sender), question, deadline.left_ms())
            .await;
        let version = match check_field_resolution(
            properties.layout(),
            answer,
            &binding,
            &siblings,
            properties.value_bytes_max,
        ) {
            Verdict::One { version, .. } => Version {
                merged_by: None,
                ..version
            },
            Verdict::Siblings { reason } => {
                return Err(status::not_now(
                    Reason::Unresolved,
                    format!("this resolver keeps the siblings too: {reason}"),
                ));
            }
        };
        let ttl = version.expires_at_ms.map_or(Ttl::Never, |at| {
            Ttl::Of(
                at.saturating_sub(node.clock.now().wall_ms)
                    .clamp(1, TTL_MS_MAX),
            )
        });
        let mut put = PutRequest {
            ttl,
            ..PutRequest::new(key, found.context, version.clone())
        };
        if properties.merges_edits() {
            put.ttl = Ttl::Bucket;
            put.version.expires_at_ms = None;
        }
        name_caller(node, &mut put, &permission);
        if request.dry_run {
            try_write(&self.host, put, deadline).await?;
        } else {
            node.shards
                .put(put, deadline.instant())
                .await
                .map_err(|error| lookup::of_put(node, error))?;
        }
        Ok(Response::new(proto::InboxResolveResponse {
            value: (!version.is_tombstone()).then(|| encode_value(version)),
        }))
    }
}

impl InboxService {
    async fn entry(
        &self,
        bucket: &str,
        key: Bytes,
        deadline: Deadline,
    ) -> Result<Option<InboxEntry>, Status> {
        let key = decode_key(bucket, key).map_err(status::of_request)?;
        let found = lookup::get(&self.node, &key, deadline.left_ms()).await?;
        let mut times: Vec<u64> = found
            .versions
            .iter()
            .map(|version| version.written_at_ms)
            .collect();
        times.sort_unstable();
        let (Resolved::Siblings { reason }, [first, second, ..]) = (found.resolved, &times[..])
        else {
            return Ok(None);
        };
        // A document's latest sibling has the time of its last save, whichever field that changed.
        let is_document = found.siblings.iter().any(|(_, it)| it.stamps.is_some());
        let since_ms = if is_document { first } else { second };
        let conflict = proto::Conflict {
            key: key.bytes().clone(),
            siblings: times.len() as u32,
            age_ms: self.node.clock.now().wall_ms.saturating_sub(*since_ms),
            reason,
            context: found.context.encode(&key),
            ..proto::Conflict::default()
        };
        let id = xxh3_64(
            &[
                bucket.as_bytes(),
                &[0],
                key.bytes(),
                &since_ms.to_le_bytes(),
            ]
            .concat(),
        );
        Ok(Some(InboxEntry { key, id, conflict }))
    }

    /// An entry with its claim. A primary that does not answer hides only the claim.
    async fn describe(
        &self,
        bucket: &str,
        key: Bytes,
        deadline: Deadline,
    ) -> Result<Option<proto::Conflict>, Status> {
        let Some(entry) = self.entry(bucket, key, deadline).await? else {
            return Ok(None);
        };
        let look = ClaimRequest {
            conflict: entry.id,
            ..ClaimRequest::default()
        };
        let lease = self
            .lease(&entry.key, look, Deadline::after(deadline.left_ms() / 4))
            .await;
        Ok(Some(entry.with(lease.unwrap_or_default())))
    }

    /// Asks the key's first primary that is connected.
    async fn lease(
        &self,
        key: &Key,
        request: ClaimRequest,
        deadline: Deadline,
    ) -> Option<ClaimResponse> {
        let (node, snapshot) = (&self.node, self.node.snapshot());
        let primaries = snapshot.placement.primaries(
            snapshot
                .placement
                .partition_of(&snapshot.catalog.stored_key(key.clone())),
            snapshot.catalog.bucket(key.bucket())?.replicas(),
        );
        for primary in primaries.iter() {
            if primary == node.id() {
                return Some(self.claims.apply(request, Instant::now()));
            }
            let left = Duration::from_millis(deadline.left_ms());
            let reached = tokio::time::timeout(left, node.peers.reach(primary));
            if let Some(channel) = reached.await.ok()? {
                let reply = tokio::time::timeout(
                    Duration::from_millis(deadline.left_ms()),
                    client(channel).claim(request),
                )
                .await;
                return Some(reply.ok()?.ok()?.into_inner());
            }
        }
        None
    }

    async fn on_change(
        self,
        bucket: String,
        change: proto::WatchResponse,
    ) -> Result<proto::InboxWatchResponse, Status> {
        use proto::inbox_watch_response::Event;
        use proto::watch_response::Event as Change;
        // One version of a document can hold undecided fields.
        let merges_edits = lookup::known_bucket(&self.node, &bucket)
            .is_ok_and(|(_, bucket)| bucket.merges_edits());
        let event = match change.event {
            Some(Change::Changed(changed)) if changed.standing < 2 && !merges_edits => {
                Event::Clear(changed.key)
            }
            Some(Change::Changed(changed)) => match self
                .describe(
                    &bucket,
                    changed.key.clone(),
                    Deadline::after(DEADLINE_DEFAULT_MS),
                )
                .await
            {
                Ok(conflict) => conflict.map_or(Event::Clear(changed.key), Event::Conflict),
                Err(_) => Event::Resync(proto::Resync {}),
            },
            Some(Change::Resync(resync)) => Event::Resync(resync),
            Some(Change::Reached(_)) | None => Event::Reached(proto::Reached {}),
        };
        Ok(proto::InboxWatchResponse {
            position: change.position,
            event: Some(event),
        })
    }

    async fn resolver(&self, given: &proto::Binding) -> Result<Binding, Status> {
        let mut given = given.clone();
        given.params = compact_if_oversized(&given.params);
        self.host.checks().name_to_digest(Some(&mut given))?;
        let mut binding = decode_unbound("resolver", &given).map_err(status::of_properties)?;
        self.host.checks().provide(binding.digest).await?;
        let catalog = self.node.membership.catalog();
        if catalog
            .incident(binding.digest, IncidentScope::Quarantine)
            .is_some()
        {
            return Err(status::not_now(Reason::Quarantined, QUARANTINED));
        }
        if given.fuel == 0 {
            binding.fuel = catalog.fuel_for(binding.digest, None);
        }
        self.node.snapshot().scale(&mut binding);
        self.host
            .checks()
            .check_binding("resolver", &binding)
            .await?;
        Ok(binding)
    }
}

impl InboxEntry {
    fn with(self, lease: ClaimResponse) -> proto::Conflict {
        proto::Conflict {
            claimed_by: lease.owner,
            claim_left_ms: lease.left_ms,
            ..self.conflict
        }
    }
}

fn no_conflict() -> Status {
    status::not_now(
        Reason::NoConflict,
        "this key has no unresolved siblings; see `rejoin inbox list`",
    )
}
