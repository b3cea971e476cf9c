//! The audit hook: records a request before it begins, and how it ended.
//!
//! Invariant: an audited request does not begin before its line is on the disk.

use super::permission::Permission;
use super::request_scope::RequestScope;
use crate::status;
use rejoin_security::access::Access;
use rejoin_security::audit::{AuditLine, shown};
use rejoin_security::policy::AuditLevel;
use std::sync::Arc;
use tonic::{Response, Status};
use tonic_types::StatusExt as _;

/// The plugin that a reply is about, for the log; a request may have called it by a name.
#[derive(Clone)]
struct AboutPlugin(String);

/// A response whose audit line names the plugin with this digest.
pub(crate) fn about_plugin<R>(digest: Option<String>, reply: R) -> Response<R> {
    let mut response = Response::new(reply);
    if let Some(digest) = digest {
        response.extensions_mut().insert(AboutPlugin(digest));
    }
    response
}

impl Permission {
    /// The line to write before a request begins; `None` for most requests, which are not audited.
    pub(crate) fn line(&self, asked: &impl RequestScope) -> Option<AuditLine> {
        let rule = self
            .rule
            .filter(|rule| rule.noted == AuditLevel::Yes || asked.is_privileged())?;
        self.client.access.audit.as_ref()?;
        let detail = asked.detail();
        Some(AuditLine {
            bucket: asked.bucket().map(shown).unwrap_or_default(),
            plugin: asked.plugin().map(shown).unwrap_or_default(),
            detail: detail.map(|detail| shown(&detail)).unwrap_or_default(),
            ..AuditLine::begun(&self.client.caller, rule.path, &self.request)
        })
    }

    /// Records the start of a request. If the line cannot be written, the request is refused.
    pub(crate) async fn begin(&self, line: AuditLine) -> Result<Record, Status> {
        // Created before the line is written: if the caller disconnects meanwhile, the start line still needs an end line.
        let mut record = Record {
            access: Arc::clone(&self.client.access),
            line,
            is_ended: false,
        };
        if let Some(audit) = &self.client.access.audit
            && let Err(error) = audit.record(&record.line).await
        {
            record.is_ended = true; // It has not begun.
            return Err(status::of_audit(error));
        }
        Ok(record)
    }
}

/// A request whose start is in the audit log.
pub(crate) struct Record {
    access: Arc<Access>,
    line: AuditLine,
    is_ended: bool,
}

impl Record {
    /// The line that records the end of the request.
    pub(crate) fn last_line<R>(&self, outcome: &Result<Response<R>, Status>) -> AuditLine {
        let mut line = self.line.ended(word_for(outcome));
        if let Ok(response) = outcome
            && let Some(AboutPlugin(digest)) = response.extensions().get()
        {
            line.plugin.clone_from(digest);
        }
        line
    }

    /// Records the end before the response is sent. If that fails, the response is still sent: the request has taken effect, its
    /// start is in the log, and the next request is refused.
    pub(crate) async fn end(mut self, line: AuditLine) {
        self.is_ended = true;
        if let Some(audit) = &self.access.audit
            && let Err(error) = audit.record(&line).await
        {
            tracing::error!(%error, "cannot write a request's outcome to the audit log");
        }
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        if !self.is_ended
            && let Some(audit) = &self.access.audit
        {
            audit.note(&self.line.ended("ABANDONED".to_owned()));
        }
    }
}

/// The status, without its message: that may name keys.
fn word_for<R>(outcome: &Result<Response<R>, Status>) -> String {
    let Err(status) = outcome else {
        return "OK".to_owned();
    };
    let reason = status.get_error_details();
    let reason = reason.error_info().map(|info| info.reason.clone());
    format!("{:?} {}", status.code(), reason.unwrap_or_default())
        .trim_end()
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::permission::KnownCaller;
    use crate::admission::rules::rule;
    use rejoin_security::caller::{Caller, Proof};
    use rejoin_system::supervisor::Supervisor;
    use rejoin_wire::proto::v1 as proto;
    use std::time::Duration;

    #[tokio::test]
    async fn a_caller_who_goes_while_the_begin_is_written_leaves_an_end_as_well() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("audit.log");
        let access = Access::open(None, Some(&path), "n1", &Supervisor::of_library());
        let access = access.expect("a log");
        let permission = Permission {
            client: Arc::new(KnownCaller {
                access: Arc::new(access),
                caller: Caller {
                    name: "".into(),
                    proof: Proof::Nothing,
                    remote: None,
                },
                user: None,
            }),
            rule: rule("/rejoin.v1.Buckets/Create"),
            request: "r-1".into(),
        };
        let asked = proto::CreateBucketRequest::default();
        let line = permission.line(&asked).expect("it is told of");
        // Polled once: the line is on its way, and the caller has gone.
        let begun = permission.begin(line.clone());
        drop(tokio::time::timeout(Duration::ZERO, begun).await);
        let audit = permission.client.access.audit.as_ref().expect("a log");
        audit.record(&line).await.expect("it is written after them");
        let text = std::fs::read_to_string(&path).expect("a log");
        assert!(text.contains("ABANDONED"), "{text}");
    }
}
