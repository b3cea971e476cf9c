//! `rejoin put --from` and `--replace`: puts that know what was read, and so become saves in a bucket that merges edits.
//!
//! Invariant: a context is sent only with the documents that came with it.

use crate::connection::Connection;
use crate::input;
use crate::token_writer::TokenWriter;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_client::save::{SaveBase, as_put_reply};
use rejoin_core::limits::edits::SAVE_BASE_BYTES_MAX;
use rejoin_system::by_name::ByName;
use rejoin_wire::key_value::automatic_request_id;
use rejoin_wire::proto::v1 as proto;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use std::io::Read as _;
use std::path::Path;

/// The documents are in strings there, whose escapes take room.
const PRINTED_BYTES_MAX: usize = 8 * SAVE_BASE_BYTES_MAX;

#[derive(Deserialize)]
struct PrintedGet {
    values: Vec<PrintedValue>,
    context: String,
}

#[derive(Deserialize)]
struct PrintedValue {
    /// Missing for a binary value, of which a put needs only the context.
    #[serde(default)]
    value: String,
}

/// Reads what `rejoin get --json` has printed.
pub fn read_base(file: &Path) -> anyhow::Result<SaveBase> {
    let (name, source) = input::open(file)?;
    let mut bytes = Vec::new();
    source
        .take(PRINTED_BYTES_MAX as u64 + 1)
        .read_to_end(&mut bytes)
        .with_context(|| format!("reading {name}"))?;
    anyhow::ensure!(
        bytes.len() <= PRINTED_BYTES_MAX,
        "{name} has more than {PRINTED_BYTES_MAX} bytes"
    );
    let ByName::<PrintedGet>(printed) =
        serde_json::from_slice(&input::normalise_json(bytes.into()))
            .with_context(|| format!("{name} is not the output of `rejoin get --json`"))?;
    let documents = printed.values.into_iter().map(|it| Bytes::from(it.value));
    Ok(SaveBase::new(
        input::context(&printed.context)?,
        documents.collect(),
    ))
}

/// Gets the key that `put` is for.
pub async fn fetch_base(
    put: &proto::PutRequest,
    connection: &Connection,
) -> anyhow::Result<SaveBase> {
    let request = connection.request(proto::GetRequest {
        bucket: put.bucket.clone(),
        key: put.key.clone(),
        quorum: put.quorum,
        ..proto::GetRequest::default()
    });
    let reply = connection.kv().get(request).await?.into_inner();
    let documents = reply.values.into_iter().map(|value| value.value);
    Ok(SaveBase::new(reply.context, documents.collect()))
}

pub async fn put_or_save(
    put: proto::PutRequest,
    base: Option<SaveBase>,
    writer: &TokenWriter<'_>,
) -> anyhow::Result<proto::PutResponse> {
    // Without a description a put is safe: it is refused if it needed to be a save.
    if let Some(base) = base.filter(|base| !base.documents.is_empty() || writer.has_ordered_rule())
        && let Some(mut save) = base.save_for(&put)
        && writer.properties().is_some_and(proto::Properties::edits)
    {
        // So running the command again counts once. Under a condition, a second writer of the same change must fail instead.
        if save.condition() == proto::Condition::Unspecified && !writer.has_ordered_rule() {
            let digest = Sha256::new()
                .chain_update(&save.context)
                .chain_update(&save.operation);
            save.request_id = automatic_request_id(hex::encode(&digest.finalize()[..16]));
        }
        return Ok(as_put_reply(writer.write(&save.key, &save).await?));
    }
    Ok(writer.write(&put.key, &put).await?)
}
