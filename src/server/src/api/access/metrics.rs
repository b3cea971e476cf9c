//! Metrics for refusals, and for the state of the access file and the audit log.
//!
//! Invariant: no name of a caller is a label.

use crate::telemetry::metrics::definitions as metric;
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use rejoin_security::access::Access;
use std::sync::atomic::Ordering;

/// Writes the access metrics; a node without an access file and an audit log reports only refusals.
pub fn write_access(access: &Access, page: &mut Page) {
    let refused = access.strangers.counts().into_iter();
    let refused = refused.map(|(listener, count)| ([Label::listener(listener)], count));
    page.samples(&metric::CONNECTIONS_REFUSED, refused);
    page.single(
        &metric::CONNECTIONS_REFUSED_UNLISTED,
        access.strangers.without_line(),
    );
    let denied = access.denied();
    let denied = denied.map(|(reason, count)| ([Label::reason(reason)], count));
    page.samples(&metric::ACCESS_DENIED, denied);
    if let Some((callers, is_broken, failed)) = access.file_state() {
        page.single(&metric::ACCESS_CALLERS, callers as u64);
        page.single(&metric::ACCESS_FILE_BROKEN, u64::from(is_broken));
        page.single(&metric::ACCESS_FILE_FAILURES, failed);
    }
    if let Some(audit) = &access.audit {
        let counts = &audit.counts;
        for (metric, count) in [
            (&metric::AUDIT_LINES, &counts.written),
            (&metric::AUDIT_FAILURES, &counts.failed),
            (&metric::AUDIT_UNLISTED, &counts.unlisted),
        ] {
            page.single(metric, count.load(Ordering::Relaxed));
        }
    }
}
