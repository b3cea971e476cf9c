//! One line of the audit log: who did what, to what, from where, and how it ended.
//!
//! Invariant: a line contains no value, key or token, and text from a caller is truncated and made printable.

use crate::caller::{AccessRefusal, Attempt, Caller};
use crate::rfc3339;
use crate::tokens::without_tokens;
use rejoin_core::limits::access::AUDIT_TEXT_BYTES_MAX;
use serde::Serialize;
use std::net::SocketAddr;

/// What happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuditEvent {
    Started,
    Stopped,
    /// A request that affects other callers, or exposes all data.
    Request,
    /// A refused request.
    Refused,
    /// The access file was read and applied.
    Access,
    /// The access file was read and rejected.
    AccessBroken,
    /// A rejected connection to the client listener.
    ClientRefused,
    /// A rejected connection to the peer listener.
    PeerRefused,
}

/// The phase of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuditPhase {
    /// Allowed, and not yet begun.
    Begun,
    Ended,
}

/// One line; empty fields are omitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditLine {
    pub at: String,
    pub node: String,
    pub event: AuditEvent,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stage: Option<AuditPhase>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub request: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub who: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub by: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub remote: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub rpc: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub bucket: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub plugin: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub outcome: String,
    /// Refusals since the last line that got no line of their own.
    #[serde(skip_serializing_if = "is_zero")]
    pub unlisted: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl AuditLine {
    /// A line with only the current time and the event.
    pub fn of(event: AuditEvent) -> Self {
        Self {
            at: rfc3339::written(rfc3339::now_ms()),
            node: String::new(), // The log fills it in.
            event,
            stage: None,
            request: String::new(),
            who: String::new(),
            by: String::new(),
            remote: String::new(),
            rpc: String::new(),
            bucket: String::new(),
            plugin: String::new(),
            detail: String::new(),
            outcome: String::new(),
            unlisted: 0,
        }
    }

    /// A request that is allowed and about to begin.
    pub fn begun(caller: &Caller, rpc: &str, request: &str) -> Self {
        Self {
            stage: Some(AuditPhase::Begun),
            request: request.to_owned(),
            who: caller.name.to_string(),
            by: caller.proof.name().to_owned(),
            remote: address(caller.remote),
            rpc: rpc.to_owned(),
            ..Self::of(AuditEvent::Request)
        }
    }

    /// The same request, when it has ended.
    pub fn ended(&self, outcome: String) -> Self {
        Self {
            at: rfc3339::written(rfc3339::now_ms()),
            stage: Some(AuditPhase::Ended),
            outcome,
            ..self.clone()
        }
    }

    /// A rejected connection.
    pub fn turned_away(event: AuditEvent, remote: Option<SocketAddr>, why: &str) -> Self {
        Self {
            remote: address(remote),
            detail: shown(why),
            outcome: "REFUSED".to_owned(),
            ..Self::of(event)
        }
    }

    /// A refused request.
    pub fn refused(refusal: &AccessRefusal, attempt: Attempt<'_>) -> Self {
        let Attempt {
            caller,
            remote,
            rpc,
            request,
        } = attempt;
        let missing = refusal.role().map(|role| format!("role {role} is missing"));
        Self {
            request: request.to_owned(),
            who: caller.map_or(String::new(), |caller| caller.name.to_string()),
            by: caller.map_or(String::new(), |caller| caller.proof.name().to_owned()),
            remote: address(remote),
            rpc: shown(rpc),
            bucket: refusal.bucket().map(shown).unwrap_or_default(),
            detail: missing.unwrap_or_default(),
            outcome: refusal.reason().to_owned(),
            ..Self::of(AuditEvent::Refused)
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        // A struct of texts and numbers always becomes JSON.
        let mut bytes = serde_json::to_vec(self).unwrap_or_default();
        bytes.push(b'\n');
        bytes
    }
}

fn address(remote: Option<SocketAddr>) -> String {
    remote.map_or(String::new(), |remote| remote.to_string())
}

/// Sanitizes text from a caller for a line: removes tokens, makes it printable and truncates it.
pub fn shown(text: &str) -> String {
    let end = text.floor_char_boundary(4 * AUDIT_TEXT_BYTES_MAX);
    let printable = without_tokens(&text[..end]).replace(char::is_control, " ");
    printable[..printable.floor_char_boundary(AUDIT_TEXT_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokens::TokenText;

    #[test]
    fn a_line_is_one_line_without_what_is_empty() {
        let mut line = AuditLine::of(AuditEvent::AccessBroken);
        line.detail = shown("two\nlines \"quoted\"");
        let bytes = line.encode();
        let text = String::from_utf8(bytes).expect("text");
        assert_eq!(text.matches('\n').count(), 1);
        assert!(
            text.ends_with(
                "\"event\":\"access-broken\",\"detail\":\"two lines \\\"quoted\\\"\"}\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn what_a_caller_chose_is_bounded_and_shows_no_token() {
        let token = TokenText::draw().expect("randomness");
        assert_eq!(shown(token.text()), "rejoin-(hidden)");
        assert_eq!(shown(&"é".repeat(1_000_000)).len(), AUDIT_TEXT_BYTES_MAX);
        let cut = format!("{}{}", "x".repeat(AUDIT_TEXT_BYTES_MAX - 20), token.text());
        assert!(!shown(&cut).contains(&token.text()[7..12]));
    }
}
