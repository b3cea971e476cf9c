//! `rejoin inbox`: lists, watches, claims and resolves the conflicts that a bucket's policy leaves open.

use crate::arguments::Server;
use crate::arguments::inbox::{ConflictArgs, InboxCommand};
use crate::connection::{Connection, WrongNode};
use crate::output::{BytesView, Format, ValueView};
use crate::plugin::list::binding;
use crate::readable::duration;
use crate::streams;
use bytes::Bytes;
use rejoin_client::placement::{scheme_of, url};
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1::{self as proto, inbox_watch_response::Event};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use tokio_stream::{StreamExt as _, StreamMap};

/// Conflicts that a watch remembers, so that the reports of several replicas make one line.
const REMEMBERED_MAX: usize = 10_000;

pub async fn run(command: InboxCommand, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let format = server.format();
    match command {
        InboxCommand::List {
            bucket,
            age_ms_min,
            discarded,
        } => {
            let request = |discarded| proto::InboxListRequest {
                bucket: bucket.clone(),
                age_ms_min,
                discarded,
                ..Default::default()
            };
            if !discarded && list(request(false), &connection, format).await? == 0 {
                format.note("no unresolved conflicts");
            }
            // A program that reads JSON takes each line for a conflict.
            if discarded || !matches!(format, Format::Json) {
                let count = list(request(true), &connection, format).await?;
                if discarded && count == 0 {
                    format.note("no discarded changes");
                }
            }
        }
        InboxCommand::Watch { bucket, limit } => {
            watch(&bucket, limit.unwrap_or(u64::MAX), &connection, server).await?
        }
        InboxCommand::Claim {
            conflict: ConflictArgs { bucket, key },
            owner,
            lease_ms,
        } => {
            let request = connection.request(proto::InboxClaimRequest {
                bucket,
                key,
                owner,
                lease_ms,
            });
            let reply = connection.inbox().claim(request).await?.into_inner();
            format.print(&ConflictView::new(&reply.conflict.unwrap_or_default()));
        }
        InboxCommand::Resolve {
            conflict: ConflictArgs { bucket, key },
            plugin,
            params,
            dry_run,
        } => {
            let resolver = binding(Some(&plugin), params.as_deref(), None, &connection).await?;
            let request = connection.request(proto::InboxResolveRequest {
                bucket,
                key,
                resolver,
                dry_run,
            });
            let reply = connection.inbox().resolve(request).await?.into_inner();
            format.print(&ResolveView {
                stored: !dry_run,
                value: reply.value.as_ref().map(ValueView::new),
            });
        }
    }
    Ok(())
}

/// Returns how many entries it has printed.
async fn list(
    mut request: proto::InboxListRequest,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<usize> {
    let mut count = 0;
    loop {
        let page = connection
            .inbox()
            .list(connection.request(request.clone()))
            .await?
            .into_inner();
        // A node of 0.5.0 answers either request with the conflicts.
        for conflict in page.conflicts.iter().filter(|_| !request.discarded) {
            format.print(&ConflictView::new(conflict));
            count += 1;
        }
        for change in &page.discarded {
            format.print(&DiscardedView::new(change));
            count += 1;
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() || streams::is_closed() {
            return Ok(count);
        }
    }
}

/// Follows every member that can be reached now. Ends with an error when one of their streams does.
async fn watch(
    bucket: &str,
    mut lines_left: u64,
    connection: &Connection,
    server: &Server,
) -> anyhow::Result<()> {
    let ring = connection
        .cluster()
        .ring(connection.request(proto::RingRequest::default()))
        .await?
        .into_inner();
    let mut events = StreamMap::new();
    let mut misaddressed = 0;
    for member in ring.members {
        let Ok(connection) =
            Connection::open_at(&url(&member.address, scheme_of(&server.server)), server).await
        else {
            errln!("{} cannot be reached, and is not watched", member.node);
            continue;
        };
        match connection.check_node(&member.node).await {
            Err(error) if error.is::<WrongNode>() => {
                errln!("{} is not watched: {error}", member.node);
                misaddressed += 1;
                continue;
            }
            checked => checked?,
        }
        let request = proto::InboxWatchRequest {
            bucket: bucket.to_owned(),
            ..Default::default()
        };
        let stream = connection.inbox().watch(request).await?.into_inner();
        events.insert(
            member.node,
            stream.map(Some).chain(tokio_stream::once(None)),
        );
    }
    if misaddressed > 0 {
        let request = connection.request(proto::PreferenceListRequest {
            bucket: bucket.to_owned(),
            key: Bytes::from_static(b"any"),
        });
        let replicas = connection.cluster().preference_list(request).await?;
        // With fewer than N, every key has a replica on another member.
        anyhow::ensure!(
            misaddressed < replicas.get_ref().n,
            "the addresses of {misaddressed} members lead to other nodes, so the watch would miss conflicts; give each node its own `advertise_client`"
        );
    }
    errln!("watching the inbox of {bucket}");
    let format = server.format();
    let mut open = BTreeMap::new();
    while lines_left > 0 && !streams::is_closed() {
        let Some((_, Some(response))) = events.next().await else {
            anyhow::bail!("a node has stopped; watch again, then list the inbox");
        };
        match response?.event {
            Some(Event::Conflict(conflict))
                if open.get(&conflict.key[..]) != Some(&conflict.siblings) =>
            {
                if open.len() == REMEMBERED_MAX {
                    open.pop_first();
                }
                open.insert(conflict.key.to_vec(), conflict.siblings);
                format.print(&ConflictView::new(&conflict));
            }
            Some(Event::Clear(key)) if open.remove(&key[..]).is_some() => {
                format.print(&ClearView::new(&key));
            }
            Some(Event::Resync(event)) => format.print(&ResyncView::new(event)),
            _ => continue,
        }
        lines_left -= 1;
    }
    Ok(())
}

views! {
    struct ConflictView from (conflict: &proto::Conflict) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(&conflict.key),
        siblings: u32,
        age_ms: u64,
        reason: String,
        context: String = hex::encode(&conflict.context),
        claim: Option<ClaimView> = (!conflict.claimed_by.is_empty()).then(|| ClaimView::new(conflict)),
    }

    struct DiscardedView from (change: &proto::DiscardedChange) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(&change.key),
        path: String,
        value: String,
        cause: &'static str = if change.is_voided { "voided" } else { "overruled" },
        age_ms: u64,
    }

    struct ClaimView from (conflict: &proto::Conflict) {
        owner: String = conflict.claimed_by.clone(),
        left_ms: u64 = conflict.claim_left_ms,
    }

    /// A watched key that is in conflict no more.
    struct ClearView from (key: &Bytes) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(key),
        resolved: bool = true,
    } => "{key}  resolved"

    struct ResyncView from (_event: proto::Resync) {
        resync: bool = true,
    } => "(changes were missed, or the resolver changed: list the inbox)"
}

#[derive(Serialize)]
struct ResolveView {
    stored: bool,
    /// None if the resolver deletes the key.
    value: Option<ValueView>,
}

impl Display for ConflictView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let age = duration(self.age_ms);
        write!(f, "{}  {} siblings  {age} old", self.key, self.siblings)?;
        if let Some(claim) = &self.claim {
            let (owner, left) = (one_line(&claim.owner), duration(claim.left_ms));
            write!(f, "  claimed by {owner} for {left}")?;
        }
        write!(f, "  {}", one_line(&self.reason))
    }
}

impl Display for DiscardedView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { key, cause, .. } = self;
        let path = one_line(&self.path);
        let value = one_line(&self.value);
        let age = duration(self.age_ms);
        write!(f, "{key}  {cause}  {age} old  {path} = {value}")
    }
}

impl Display for ResolveView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = if self.stored { "stored" } else { "would store" };
        match &self.value {
            Some(value) => write!(f, "{verb}: {value}"),
            None => write!(f, "{verb} a delete"),
        }
    }
}
