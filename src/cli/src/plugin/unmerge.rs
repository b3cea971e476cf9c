//! `rejoin plugin unmerge`.

use crate::arguments::plugin::Unmerge;
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::count;
use anyhow::Context as _;
use rejoin_core::escape::{escape, one_line};
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;

/// It works through a whole bucket.
const UNMERGE_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// A number with fewer digits than a digest's prefix has is an epoch.
const EPOCH_DIGITS_MAX: usize = rejoin_core::limits::versions::DIGEST_PREFIX_MIN - 1;

pub async fn run(unmerge: Unmerge, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let (from_epoch, plugin) = match unmerge.from {
        None => (None, String::new()),
        Some(from) => match from.parse() {
            Ok(epoch) if from.len() <= EPOCH_DIGITS_MAX => (Some(epoch), String::new()),
            _ => (None, from),
        },
    };
    let token = hex::decode(unmerge.resume.unwrap_or_default())
        .context("--resume is not hexadecimal; pass it as printed")?;
    let mut request = connection.request(proto::UnmergeRequest {
        bucket: unmerge.bucket.clone(),
        from_epoch,
        plugin,
        dry_run: unmerge.dry_run,
        token: token.into(),
    });
    request.set_timeout(UNMERGE_TIMEOUT);
    let mut steps = connection.plugins().unmerge(request).await?.into_inner();
    let mut sum = proto::UnmergeProgress::default();
    let mut progress = ProgressLine::new(format);
    let end = loop {
        match steps.message().await {
            Ok(Some(step)) => add(&mut sum, step),
            end => break end,
        }
        let (done, total) = (sum.partitions_done, sum.partitions_total);
        progress.show(&format!("{done} of {total} partitions done"));
    };
    drop(progress);
    let view = UnmergeView::new(&sum, unmerge.dry_run);
    format.print(&view);
    let token = view.token_hex;
    end.with_context(|| {
        if token.is_empty() {
            "the unmerge could not begin".to_owned()
        } else {
            format!("the unmerge was interrupted; continue with `--resume {token}`, or start again")
        }
    })?;
    anyhow::ensure!(
        sum.failed == 0,
        "{} could not be unmerged; remove the causes above, and run the unmerge again. For a key that is left as it is, `rejoin explain {} KEY` shows the retained inputs, from which you can put its value yourself",
        count(sum.failed, "key"),
        unmerge.bucket
    );
    let incomplete = sum.rewritten_in_part.saturating_add(sum.not_retained);
    if incomplete == 0 {
        return Ok(());
    }
    let lack = format!(
        "{} may still lack data, because the merge log no longer has all inputs; look for the rest in a backup",
        count(incomplete, "key")
    );
    if !unmerge.dry_run {
        return Err(FailureKind::Skipped.error(lack));
    }
    errln!("warning: {lack}");
    Ok(())
}

fn add(sum: &mut proto::UnmergeProgress, step: proto::UnmergeProgress) {
    sum.rewritten = sum.rewritten.saturating_add(step.rewritten);
    sum.rewritten_in_part = sum.rewritten_in_part.saturating_add(step.rewritten_in_part);
    sum.unchanged = sum.unchanged.saturating_add(step.unchanged);
    sum.not_retained = sum.not_retained.saturating_add(step.not_retained);
    sum.failed = sum.failed.saturating_add(step.failed);
    for warning in step.warnings {
        errln!("warning: {}", one_line(&warning));
    }
    for reason in step.reasons {
        errln!("{}", one_line(&reason));
    }
    for key in step.incomplete_keys {
        errln!("{}: some inputs are no longer retained", escape(&key));
    }
    sum.token = step.token;
    sum.partitions_done = step.partitions_done;
    sum.partitions_total = step.partitions_total;
}

views! {
    struct UnmergeView from (sum: &proto::UnmergeProgress, dry_run: bool) {
        rewritten: u64,
        rewritten_in_part: u64,
        unchanged: u64,
        not_retained: u64,
        failed: u64,
        dry_run: bool = dry_run,
        partitions_done: u32,
        partitions_total: u32,
        #[serde(skip)]
        verb: &'static str = if dry_run { "to rewrite" } else { "rewritten" },
        token_hex: String = hex::encode(&sum.token),
    } => "{rewritten} {verb} ({rewritten_in_part} only in part), {unchanged} unchanged, \
          {not_retained} whose inputs are no longer retained, {failed} failed"
}
