//! `rejoin bucket conflicts` and `rejoin bucket validate`.
//!
//! Invariant: neither changes anything; what a page has shown is printed although the next one fails.

use crate::arguments::bucket::{Conflicts, Validate};
use crate::connection::Connection;
use crate::output::{key, print_json};
use crate::plugin::find;
use crate::streams;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::escape::{escape, one_line};
use rejoin_core::limits::{CONFLICTS_PAGE_MAX, DRY_RUN_SHOWN_MAX};
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

/// Keys that are judged in one request, within its deadline.
const DRY_RUN_PAGE: u64 = 100;

pub async fn conflicts(
    conflicts: Conflicts,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let mut left = conflicts.limit.unwrap_or(u64::MAX);
    let mut page_token = Bytes::new();
    while left > 0 {
        let asked = connection.request(proto::ListConflictsRequest {
            bucket: conflicts.bucket.clone(),
            page_size: Some(left.min(CONFLICTS_PAGE_MAX as u64) as u32),
            page_token,
        });
        let page = connection
            .buckets()
            .list_conflicts(asked)
            .await?
            .into_inner();
        left = left.saturating_sub(page.keys.len() as u64);
        for bytes in &page.keys {
            match json {
                true => print_json(&key(bytes)),
                false => outln!("{}", escape(bytes)),
            }
        }
        page_token = page.next_page_token;
        if page_token.is_empty() || streams::is_closed() {
            return Ok(());
        }
    }
    Ok(())
}

pub async fn validate(
    validate: Validate,
    connection: &Connection,
    json: bool,
) -> anyhow::Result<()> {
    let params = match &validate.params {
        Some(file) => std::fs::read(file).with_context(|| format!("reading {}", file.display()))?,
        None => Vec::new(),
    };
    let validator = proto::Binding {
        plugin: find(&validate.plugin, connection).await?,
        params: params.into(),
        fuel: validate.fuel.unwrap_or(0),
    };
    let mut sum = proto::DryRunResponse::default();
    let mut left = validate.sample;
    while left > 0 {
        let asked = connection.request(proto::DryRunRequest {
            bucket: validate.bucket.clone(),
            validator: Some(validator.clone()),
            page_size: Some(left.min(DRY_RUN_PAGE) as u32),
            page_token: sum.next_page_token.clone(),
        });
        let page = connection.buckets().dry_run(asked).await?.into_inner();
        left = left.saturating_sub(page.keys_judged);
        sum.keys_judged = sum.keys_judged.saturating_add(page.keys_judged);
        sum.keys_refused = sum.keys_refused.saturating_add(page.keys_refused);
        sum.keys_unjudged = sum.keys_unjudged.saturating_add(page.keys_unjudged);
        sum.findings.extend(page.findings);
        sum.findings.truncate(DRY_RUN_SHOWN_MAX);
        sum.next_page_token = page.next_page_token;
        if sum.next_page_token.is_empty() {
            break;
        }
    }
    print(&sum, json);
    Ok(())
}

fn print(sum: &proto::DryRunResponse, json: bool) {
    let (refused, judged) = (sum.keys_refused, sum.keys_judged);
    if json {
        let findings = sum.findings.iter().map(|finding| {
            let mut shown = key(&finding.key);
            shown["code"] = json!(finding.code);
            shown["message"] = json!(finding.message);
            shown
        });
        return print_json(&json!({
            "keys_judged": judged,
            "keys_refused": refused,
            "keys_unjudged": sum.keys_unjudged,
            "findings": findings.collect::<Vec<_>>(),
        }));
    }
    outln!("{refused} of {judged} existing keys would fail");
    if sum.keys_unjudged > 0 {
        let unjudged = sum.keys_unjudged;
        outln!("{unjudged} more could not be judged");
    }
    for finding in &sum.findings {
        let key = escape(&finding.key);
        let (code, message) = (one_line(&finding.code), one_line(&finding.message));
        outln!("{key}  {code} {message}");
    }
}
