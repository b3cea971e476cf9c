//! `rejoin keys`.
//!
//! Invariant: a key is printed when its page has come, so a listing that fails half-way has shown the rest.

use crate::arguments::{KeysArgs, Server};
use crate::connection::Connection;
use crate::output::{key, print_json};
use crate::streams;
use bytes::Bytes;
use rejoin_core::escape::escape;
use rejoin_core::limits::PAGE_KEYS_MAX;
use rejoin_wire::proto::v1 as proto;

pub async fn run(keys: KeysArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let mut left = keys.limit.unwrap_or(u64::MAX);
    let mut page_token = Bytes::new();
    while left > 0 {
        let asked = proto::ListKeysRequest {
            bucket: keys.bucket.clone(),
            prefix: keys.prefix.clone(),
            page_size: Some(left.min(PAGE_KEYS_MAX as u64) as u32),
            page_token,
        };
        let asked = connection.request(asked);
        let page = connection.kv().list_keys(asked).await?.into_inner();
        left = left.saturating_sub(page.keys.len() as u64);
        for bytes in &page.keys {
            match server.json {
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
