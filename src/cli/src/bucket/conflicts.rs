//! `rejoin bucket conflicts` and `rejoin bucket validate`.
//!
//! Invariant: neither changes anything; what a page has shown is printed although the next one fails.

use crate::arguments::bucket::{Conflicts, Validate};
use crate::connection::Connection;
use crate::key_pages::print_keys;
use crate::output::{BytesView, Format, each};
use crate::plugin::list::binding;
use crate::progress::ProgressLine;
use crate::staging::when_staged;
use rejoin_core::escape::one_line;
use rejoin_core::limits::{CONFLICTS_PAGE_MAX, DRY_RUN_SHOWN_MAX};
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};

/// Keys that are judged in one request, within its deadline.
const DRY_RUN_PAGE: u64 = 100;

pub async fn conflicts(
    conflicts: Conflicts,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let page = async |wanted: u64, page_token| {
        let request = connection.request(proto::ListConflictsRequest {
            bucket: conflicts.bucket.clone(),
            page_size: Some(wanted.min(CONFLICTS_PAGE_MAX as u64) as u32),
            page_token,
        });
        let page = connection
            .buckets()
            .list_conflicts(request)
            .await?
            .into_inner();
        Ok((page.keys, page.next_page_token))
    };
    print_keys(page, conflicts.limit, format).await
}

pub async fn validate(
    validate: Validate,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let (plugin, params) = (Some(&*validate.plugin), validate.params.as_deref());
    let validator = binding(plugin, params, validate.fuel, connection).await?;
    let mut sum = proto::DryRunResponse::default();
    let mut left = validate.sample;
    let mut progress = ProgressLine::new(format);
    while left > 0 {
        progress.show(&format!("{} keys validated", sum.keys_judged));
        let request = proto::DryRunRequest {
            bucket: validate.bucket.clone(),
            validator: validator.clone(),
            page_size: Some(left.min(DRY_RUN_PAGE) as u32),
            page_token: sum.next_page_token.clone(),
        };
        let attempt = || async {
            let request = connection.binding_request(request.clone());
            connection.buckets().dry_run(request).await
        };
        let page = when_staged(attempt, |why| progress.show(why)).await?;
        let page = page.into_inner();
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
    drop(progress);
    format.print(&DryRunView::new(&sum));
    Ok(())
}

views! {
    struct DryRunView from (sum: &proto::DryRunResponse) {
        keys_judged: u64,
        keys_refused: u64,
        keys_unjudged: u64,
        findings: Vec<FindingView> = each(&sum.findings, FindingView::new),
    }

    struct FindingView from (finding: &proto::DryRunFinding) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(&finding.key),
        code: String,
        message: String,
    }
}

impl Display for DryRunView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (refused, judged) = (self.keys_refused, self.keys_judged);
        writeln!(f, "{refused} of {judged} existing keys would fail")?;
        if self.keys_unjudged > 0 {
            writeln!(f, "{} more could not be validated", self.keys_unjudged)?;
        }
        for FindingView { key, code, message } in &self.findings {
            writeln!(f, "{key}  {} {}", one_line(code), one_line(message))?;
        }
        Ok(())
    }
}
