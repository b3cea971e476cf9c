//! The headers of exports, from OpenTelemetry's standard variables.
//!
//! Invariant: the value of a header is never logged, because it is usually a credential.

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use tonic::metadata::MetadataMap;

const ALL_SIGNALS: &str = "OTEL_EXPORTER_OTLP_HEADERS";

/// The headers for `TRACES` or `METRICS`. The signal's own variable replaces the general one.
pub fn from_environment(signal: &str) -> MetadataMap {
    let own = format!("OTEL_EXPORTER_OTLP_{signal}_HEADERS");
    let given = [own.as_str(), ALL_SIGNALS]
        .into_iter()
        .find_map(|variable| Some((variable, std::env::var_os(variable)?)));
    let mut headers = HeaderMap::new();
    if let Some((variable, list)) = given {
        for (index, entry) in list.to_string_lossy().split(',').enumerate() {
            if let Some((name, value)) = parse(entry) {
                headers.append(name, value);
            } else if !entry.trim().is_empty() {
                let number = index + 1;
                tracing::warn!("ignoring entry {number} of {variable}; write it as name=value");
            }
        }
    }
    MetadataMap::from_headers(headers)
}

/// Parses `name=value`, where the value is percent-encoded.
fn parse(entry: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = entry.split_once('=')?;
    let value: Vec<u8> = percent_decode_str(value.trim()).collect();
    let mut value = HeaderValue::from_bytes(&value).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}
