//! The entity tags of `If-Match` and `If-None-Match`.

use super::bytes_of;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rejoin_core::causality::context::Context;
use rejoin_server::gateway::context_text;

pub fn run(bytes: &[u8]) {
    let key = bytes_of::key("k");
    for context in context_text::of_entity_tag(&String::from_utf8_lossy(bytes)) {
        if context.is_empty() || Context::decode(context.clone(), &key).is_err() {
            continue;
        }
        let compressed = format!("W/\"{}-gzip\"", URL_SAFE_NO_PAD.encode(&context));
        assert!(context_text::of_entity_tag(&compressed).any(|again| again == context));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let context = bytes_of::context().encode(&bytes_of::key("k"));
    let tag = URL_SAFE_NO_PAD.encode(&context);
    let spellings = [
        format!("\"{tag}\""),
        format!("W/\"{tag}-br\""),
        hex::encode(context),
    ];
    spellings.map(String::into_bytes).into()
}
