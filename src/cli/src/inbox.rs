//! `rejoin inbox`: lists, watches, claims and resolves the conflicts that a bucket's policy leaves open.

use crate::arguments::Server;
use crate::arguments::inbox::{ConflictArgs, InboxCommand};
use crate::connection::Connection;
use crate::output::{self, print_json};
use crate::{bucket, streams};
use rejoin_client::placement::{scheme_of, url};
use rejoin_core::escape::{escape, one_line};
use rejoin_wire::proto::v1::{self as proto, inbox_watch_response::Event};
use serde_json::json;
use std::collections::BTreeMap;
use tokio_stream::{StreamExt as _, StreamMap};

/// Conflicts that a watch remembers, so that the reports of several replicas make one line.
const REMEMBERED_MAX: usize = 10_000;

pub async fn run(command: InboxCommand, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    match command {
        InboxCommand::List { bucket, age_ms_min } => {
            list(bucket, age_ms_min, &connection, server.json).await?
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
                lease_ms: Some(lease_ms),
            });
            let reply = connection.inbox().claim(request).await?.into_inner();
            print(&reply.conflict.unwrap_or_default(), server.json);
        }
        InboxCommand::Resolve {
            conflict: ConflictArgs { bucket, key },
            plugin,
            params_file,
            dry_run,
        } => {
            let resolver =
                bucket::binding(Some(&plugin), params_file.as_deref(), None, &connection).await?;
            let request = connection.request(proto::InboxResolveRequest {
                bucket,
                key,
                resolver,
                dry_run,
            });
            let value = connection
                .inbox()
                .resolve(request)
                .await?
                .into_inner()
                .value;
            let verb = if dry_run { "would store" } else { "stored" };
            match (server.json, value) {
                (true, value) => print_json(
                    &json!({ "stored": !dry_run, "value": value.as_ref().map(output::value) }),
                ),
                (false, Some(value)) => outln!("{verb}: {}", escape(&value.value)),
                (false, None) => outln!("{verb} a delete"),
            }
        }
    }
    Ok(())
}

async fn list(
    bucket: String,
    age_ms_min: u64,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let mut request = proto::InboxListRequest {
        bucket,
        age_ms_min,
        ..Default::default()
    };
    let mut is_empty = true;
    loop {
        let page = connection
            .inbox()
            .list(connection.request(request.clone()))
            .await?
            .into_inner();
        is_empty &= page.conflicts.is_empty();
        page.conflicts
            .iter()
            .for_each(|conflict| print(conflict, json));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() || streams::is_closed() {
            break;
        }
    }
    if is_empty && !json {
        errln!("no unresolved conflicts");
    }
    Ok(())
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
    for member in ring.members {
        let Ok(connection) =
            Connection::open_at(&url(&member.address, scheme_of(&server.server)), server).await
        else {
            errln!("{} cannot be reached, and is not watched", member.node);
            continue;
        };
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
    errln!("watching the inbox of {bucket}");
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
                print(&conflict, server.json);
            }
            Some(Event::Clear(key)) if open.remove(&key[..]).is_some() => {
                let mut shown = output::key(&key);
                shown["resolved"] = json!(true);
                if server.json {
                    print_json(&shown)
                } else {
                    outln!("{}  resolved", escape(&key))
                }
            }
            Some(Event::Resync(_)) if server.json => print_json(&json!({ "resync": true })),
            Some(Event::Resync(_)) => {
                outln!("(changes were missed, or the resolver changed: list the inbox)")
            }
            _ => continue,
        }
        lines_left -= 1;
    }
    Ok(())
}

fn print(conflict: &proto::Conflict, json: bool) {
    let proto::Conflict {
        key,
        siblings,
        age_ms,
        reason,
        context,
        claimed_by,
        claim_left_ms,
    } = conflict;
    if json {
        let mut shown = output::key(key);
        shown["siblings"] = json!(siblings);
        shown["age_ms"] = json!(age_ms);
        shown["reason"] = json!(reason);
        shown["context"] = json!(hex::encode(context));
        shown["claim"] = json!(
            (!claimed_by.is_empty())
                .then(|| json!({ "owner": claimed_by, "left_ms": claim_left_ms }))
        );
        return print_json(&shown);
    }
    let duration = |ms: &u64| jiff::SignedDuration::from_secs((ms / 1000).cast_signed());
    let claim = match claimed_by.as_str() {
        "" => String::new(),
        owner => format!(
            "  claimed by {} for {:#}",
            one_line(owner),
            duration(claim_left_ms)
        ),
    };
    outln!(
        "{}  {siblings} siblings  {:#} old{claim}  {}",
        escape(key),
        duration(age_ms),
        one_line(reason)
    );
}
