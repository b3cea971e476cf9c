//! Prints a listing of keys.

use crate::output::{BytesView, Format};
use crate::streams;
use bytes::Bytes;

/// Prints each page when it has come, so a listing that fails half-way has shown the rest.
///
/// `page` takes the number of keys still wanted and a page token, and returns keys and the next token.
pub async fn print_keys(
    page: impl AsyncFn(u64, Bytes) -> anyhow::Result<(Vec<Bytes>, Bytes)>,
    limit: Option<u64>,
    format: Format,
) -> anyhow::Result<()> {
    let mut wanted = limit.unwrap_or(u64::MAX);
    let mut page_token = Bytes::new();
    while wanted > 0 {
        let keys;
        (keys, page_token) = page(wanted, page_token).await?;
        wanted = wanted.saturating_sub(keys.len() as u64);
        for key in &keys {
            format.print(&BytesView::key(key));
        }
        if page_token.is_empty() || streams::is_closed() {
            break;
        }
    }
    Ok(())
}
