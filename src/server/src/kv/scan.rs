//! `Kv.Scan`: passes the request for a page to a shard, and encodes the page.
//!
//! The core reads and resolves the keys, and bounds the page.
//!
//! Invariant: the token of a page names the last key that the page has dealt with, also if the page is cut short here.

use super::merge_review::MergeReview;
use super::view::{RETRY_PAUSE, Viewer};
use crate::admission::deadline::Deadline;
use crate::node::{Node, lookup};
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::status;
use prost::Message as _;
use rejoin_core::causality::document::context_of;
use rejoin_core::coordinator::scan::{ScanRequest, ScannedKey, ScannedPage};
use rejoin_core::limits::scans::{GUEST_RETRIES_MAX, SCAN_PAGE_BYTES, SCAN_PAGE_FUEL};
use rejoin_core::names::Key;
use rejoin_wire::key_value::{encode_resolved, encode_value};
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::scan::{ScanDecodeError, decode_scan};
use tonic::{Code, Status};

/// The page that a client asks for.
pub async fn page(
    host: &PluginHost,
    asked: proto::ScanRequest,
    deadline: Deadline,
) -> Result<proto::ScanResponse, Status> {
    let node = &host.node;
    let (request, tokens) = decode_scan(&asked).map_err(refusal)?;
    let bucket = request.bucket.clone();
    let page = read(node, request, deadline).await?;
    let viewer = Viewer::new(node, &bucket).filter(|_| !asked.raw);
    let check = MergeReview::new(node, &bucket, asked.raw);
    // Views get half of the time that is left, so that a slow type shortens the page instead of failing it.
    let reserve_ms = deadline.left_ms() / 2;
    let mut resume_after = page.resume_after;
    let mut items: Vec<proto::ScanItem> = Vec::with_capacity(page.items.len());
    let mut bytes = 0;
    let mut fuel = 0;
    for mut scanned in page.items {
        if asked.keys_only {
            items.push(proto::ScanItem {
                key: scanned.key,
                ..proto::ScanItem::default()
            });
            continue;
        }
        let key = Key::new(bucket.clone(), scanned.key.clone());
        let key = key.map_err(|error| status::internal(error.to_string()))?;
        let check = check
            .as_ref()
            .filter(|_| scanned.object.versions().nth(1).is_some());
        if viewer.is_none() && check.is_none() {
            items.push(encode_item(&key, scanned));
            continue;
        }
        if let Some(last) = items.last()
            && (fuel >= SCAN_PAGE_FUEL || deadline.left_ms() < reserve_ms)
        {
            resume_after = Some(last.key.clone());
            break;
        }
        // A key whose view fails begins the next page, unless it is sure to fail again and may be reported.
        let retries = GUEST_RETRIES_MAX * usize::from(asked.allow_failed_views && items.is_empty());
        let viewed = view(
            (check, viewer.as_ref()),
            host,
            &key,
            &mut scanned,
            retries,
            deadline,
        )
        .await;
        let item = match viewed {
            Ok(used) => {
                fuel += used;
                Some(proto::ScanItem {
                    is_view: viewer.is_some(),
                    ..encode_item(&key, scanned)
                })
            }
            Err(failure) if items.is_empty() && !asked.allow_failed_views => return Err(failure),
            Err(failure) => {
                let is_final = items.is_empty() || failure.code() != Code::Unavailable;
                (asked.allow_failed_views && is_final).then(|| proto::ScanItem {
                    key: scanned.key,
                    error: failure.message().to_owned(),
                    ..proto::ScanItem::default()
                })
            }
        };
        bytes += item.as_ref().map_or(0, proto::ScanItem::encoded_len);
        let Some(item) = item.filter(|_| items.is_empty() || bytes <= SCAN_PAGE_BYTES) else {
            resume_after = items.last().map(|last| last.key.clone());
            break;
        };
        items.push(item);
    }
    let next_page_token = resume_after.map(|key| tokens.encode(&key));
    Ok(proto::ScanResponse {
        is_partial: page.is_partial,
        items,
        next_page_token: next_page_token.unwrap_or_default(),
        ring_hash: node.snapshot().placement.hash(),
    })
}

/// Checks the merge of one key, makes its view, and returns its fuel. With retries, it leaves time to report a failure.
async fn view(
    (check, viewer): (Option<&MergeReview>, Option<&Viewer>),
    host: &PluginHost,
    key: &Key,
    ScannedKey { shown, object, .. }: &mut ScannedKey,
    mut retries: usize,
    deadline: Deadline,
) -> Result<u64, Status> {
    let reserve_ms = if retries > 0 {
        deadline.left_ms() / 4
    } else {
        0
    };
    let left_ms = || deadline.left_ms().saturating_sub(reserve_ms);
    loop {
        let viewed = async {
            let mut fuel = 0;
            if let Some(check) = check {
                let shown = (&mut shown.versions, &mut shown.resolved);
                fuel += check
                    .apply(host, key, object, shown, left_ms() / 2)
                    .await?
                    .fuel;
            }
            if let Some(viewer) = viewer {
                fuel += viewer
                    .show(
                        host,
                        key,
                        &mut shown.versions,
                        &mut shown.resolved,
                        left_ms(),
                    )
                    .await?;
            }
            Ok::<u64, Status>(fuel)
        };
        let viewed = viewed.await;
        let may_pass = viewed
            .as_ref()
            .is_err_and(|failure| failure.code() == Code::Unavailable);
        if !may_pass || retries == 0 || left_ms() < 2 * RETRY_PAUSE.as_millis() as u64 {
            return viewed;
        }
        retries -= 1;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn read(
    node: &Node,
    request: ScanRequest,
    deadline: Deadline,
) -> Result<ScannedPage, Status> {
    let page = node.shards.scan(request, deadline.left_ms()).await;
    Ok(*page.map_err(|error| lookup::of_get(node, error))?)
}

fn encode_item(key: &Key, scanned: ScannedKey) -> proto::ScanItem {
    let context = context_of(&scanned.object, &scanned.shown.versions);
    let versions = scanned.shown.versions.into_iter();
    proto::ScanItem {
        key: scanned.key,
        values: versions.map(encode_value).collect(),
        context: context.encode(key),
        resolved: Some(encode_resolved(scanned.shown.resolved)),
        ..proto::ScanItem::default()
    }
}

fn refusal(error: ScanDecodeError) -> Status {
    let reason = match error {
        ScanDecodeError::Page(error) => return status::of_page(error),
        ScanDecodeError::Name(_) => Reason::BadName,
        ScanDecodeError::Number(_) => Reason::BadQuorum,
        ScanDecodeError::Bound { .. } | ScanDecodeError::Reversed => Reason::BadPrefix,
        ScanDecodeError::Token => Reason::BadPageToken,
    };
    status::invalid(reason, error)
}
