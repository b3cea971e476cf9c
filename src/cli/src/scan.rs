//! `rejoin scan`, and the cursor with which it and `rejoin export` read a range of keys.

use crate::arguments::Server;
use crate::arguments::bucket::quorum_choice;
use crate::arguments::data::{RangeArgs, ScanArgs};
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::key_value::warn_if_partial;
use crate::output::{BytesView, ResolvedView, ValueView, each};
use crate::plugin_names::PluginNames;
use crate::readable::count;
use crate::streams;
use rejoin_core::escape::one_line;
use rejoin_core::limits::PAGE_KEYS_MAX;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};
use tonic::Status;

/// The position of a scan between two pages.
pub struct PageCursor<'a> {
    connection: &'a Connection,
    request: proto::ScanRequest,
    is_finished: bool,
    is_partial: bool,
}

impl<'a> PageCursor<'a> {
    pub fn new(connection: &'a Connection, request: proto::ScanRequest) -> Self {
        Self {
            connection,
            request,
            is_finished: false,
            is_partial: false,
        }
    }

    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Up to `wanted` items, possibly none; `None` after the last page. After an error, the next call asks for the same page.
    pub async fn next_page(&mut self, wanted: u64) -> Result<Option<Vec<proto::ScanItem>>, Status> {
        if self.is_finished || wanted == 0 {
            return Ok(None);
        }
        self.request.page_size = Some(wanted.min(PAGE_KEYS_MAX as u64) as u32);
        let request = self.connection.request(self.request.clone());
        let page = self.connection.kv().scan(request).await?.into_inner();
        self.is_partial |= page.is_partial;
        self.is_finished = page.next_page_token.is_empty();
        self.request.page_token = page.next_page_token;
        Ok(Some(page.items))
    }
}

/// An ascending scan of a range, with values.
pub fn range_request(bucket: String, range: RangeArgs) -> anyhow::Result<proto::ScanRequest> {
    let start = range.start.unwrap_or_default();
    let end = range.end.unwrap_or_default();
    anyhow::ensure!(
        end.is_empty() || start <= end,
        "--start is greater than --end; --start is the lower bound in both directions"
    );
    Ok(proto::ScanRequest {
        bucket,
        prefix: range.prefix.unwrap_or_default(),
        start,
        end,
        r: range.r,
        pr: range.pr,
        allow_partial: range.allow_partial,
        allow_failed_views: true,
        quorum: quorum_choice(range.quorum).into(),
        ..proto::ScanRequest::default()
    })
}

pub async fn run(scan: ScanArgs, server: &Server) -> anyhow::Result<()> {
    let keys_only = !scan.values && !scan.raw;
    let request = proto::ScanRequest {
        descending: scan.reverse,
        keys_only,
        raw: scan.raw,
        ..range_request(scan.bucket, scan.range)?
    };
    let connection = Connection::open(server).await?;
    let format = server.format();
    let mut cursor = PageCursor::new(&connection, request);
    let mut wanted = scan.limit.unwrap_or(u64::MAX);
    let mut failed = 0_u64;
    while !streams::is_closed()
        && let Some(items) = cursor.next_page(wanted).await?
    {
        wanted = wanted.saturating_sub(items.len() as u64);
        for item in &items {
            if !item.error.is_empty() {
                failed += 1;
                errln!("{}", format.render(&FailedItemView::new(item)));
            } else if keys_only {
                format.print(&BytesView::key(&item.key));
            } else {
                format.print(&ItemView::new(item));
            }
        }
    }
    warn_if_partial(cursor.is_partial());
    if failed > 0 {
        let keys = count(failed, "key");
        return Err(FailureKind::Skipped.error(format!(
            "left out {keys} without a view; --raw prints the stored states"
        )));
    }
    Ok(())
}

views! {
    struct FailedItemView from (item: &proto::ScanItem) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(&item.key),
        error: FailureKind = FailureKind::Refused,
        reason: &'static str = "VIEW_FAILED",
        message: String = one_line(&item.error).into_owned(),
    } => "{message}"

    struct ItemView from (item: &proto::ScanItem) {
        #[serde(flatten)]
        key: BytesView = BytesView::key(&item.key),
        values: Vec<ValueView> = each(&item.values, ValueView::new),
        context: String = hex::encode(&item.context),
        resolved: ResolvedView = ResolvedView::of(&item.resolved, &PluginNames::default()),
        is_view: bool,
    }
}

impl Display for ItemView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for value in &self.values {
            writeln!(f, "{}\t{value}", self.key)?;
        }
        Ok(())
    }
}
