//! `rejoin get`, `put` and `delete`.

use crate::arguments::{AckChoice, DeleteArgs, GetArgs, PutArgs, Server, WriteArgs};
use crate::connection::Connection;
use crate::output::{print_json, resolved, resolved_line, sibling, sibling_line, value};
use crate::streams;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::escape::{escape, one_line, printable_bytes};
use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use std::io::Read as _;

pub async fn get(get: GetArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let asked = proto::GetRequest {
        bucket: get.bucket.clone(),
        key: get.key.clone(),
        r: get.r,
        pr: get.pr,
        with_siblings: get.siblings,
    };
    let reply = connection.kv().get(connection.request(asked)).await;
    let reply = connection.shown(reply)?;
    if server.json {
        print_json(&json!({
            "found": !reply.values.is_empty(),
            "values": reply.values.iter().map(value).collect::<Vec<_>>(),
            "context": hex::encode(&reply.context),
            "resolved": resolved(reply.resolved.as_ref()),
            "siblings": reply.siblings.iter().map(sibling).collect::<Vec<_>>(),
            "replicas_answered": reply.replicas_answered,
            "primaries_answered": reply.primaries_answered,
        }));
    } else {
        print_values(&reply.values, &get)?;
        print_get(&reply);
    }
    anyhow::ensure!(
        !reply.values.is_empty(),
        "{}/{} is not found",
        get.bucket,
        escape(&get.key)
    );
    Ok(())
}

/// One value as its bytes, or as text on a terminal. Several that stand beside each other as a line each, escaped.
fn print_values(values: &[proto::Value], get: &GetArgs) -> anyhow::Result<()> {
    let needs_one = get.raw || get.out.is_some();
    match (values, &get.out) {
        ([], _) => {}
        ([value], Some(file)) => std::fs::write(file, &value.value)
            .with_context(|| format!("writing {}", file.display()))?,
        ([value], None) if get.raw || !streams::is_terminal() => streams::write(&value.value),
        ([value], None) => {
            let text = printable_bytes(&value.value);
            outln!("{}", text.strip_suffix('\n').unwrap_or(&text));
        }
        (values, _) if needs_one => anyhow::bail!(
            "{} values stand under {}/{}; print them with --json, or put one that replaces them",
            values.len(),
            get.bucket,
            escape(&get.key)
        ),
        (values, _) => values
            .iter()
            .for_each(|value| outln!("{}", escape(&value.value))),
    }
    Ok(())
}

/// What is said of a value goes to standard error.
fn print_get(reply: &proto::GetResponse) {
    if let Some(line) = resolved_line(reply.resolved.as_ref()) {
        errln!("{line}");
    }
    for sibling in &reply.siblings {
        errln!("stored: {}", sibling_line(sibling));
    }
    if !reply.context.is_empty() {
        errln!("context: {}", hex::encode(&reply.context));
    }
}

pub async fn put(put: PutArgs, server: &Server) -> anyhow::Result<()> {
    let value = read_value(&put.value)?;
    let connection = Connection::open(server).await?;
    let context = match (&put.context, put.replace) {
        (Some(context), _) => decode_context(context)?,
        (None, true) => seen(&connection, &put.bucket, &put.key).await?,
        (None, false) => Bytes::new(),
    };
    let condition = match (put.if_absent, put.if_context) {
        (true, _) => proto::Condition::IfAbsent,
        (false, true) => proto::Condition::IfContext,
        (false, false) => proto::Condition::Unspecified,
    };
    let asked = proto::PutRequest {
        bucket: put.bucket,
        key: put.key,
        value,
        context,
        content_type: put.content_type,
        metadata: put.metadata.into_iter().collect(),
        w: put.write.w,
        pw: put.write.pw,
        dw: put.write.dw,
        ack: ack(&put.write).into(),
        ttl_ms: put.ttl_ms,
        condition: condition.into(),
    };
    if put.dry_run {
        let reply = connection.kv().preview(connection.request(asked)).await?;
        print_preview(reply.get_ref(), server.json);
        return Ok(());
    }
    let reply = connection.kv().put(connection.request(asked)).await;
    let reply = connection.shown(reply)?;
    if server.json {
        print_json(&json!({
            "context": hex::encode(&reply.context),
            "siblings": reply.siblings,
            "resolved": resolved(reply.resolved.as_ref()),
            "merged": reply.merged.as_ref().map(crate::output::value),
            "replicas_answered": reply.replicas_answered,
            "primaries_answered": reply.primaries_answered,
            "durable_answered": reply.durable_answered,
            "coordinator": reply.coordinator,
            "dot": reply.dot,
            "warnings": reply.warnings,
        }));
        return Ok(());
    }
    outln!(
        "stored on {} replicas by {}",
        reply.replicas_answered,
        reply.coordinator
    );
    if let Some(line) = resolved_line(reply.resolved.as_ref()) {
        errln!("{line}");
    }
    if let Some(merged) = &reply.merged {
        errln!("stored: {}", escape(&merged.value));
    }
    for warning in &reply.warnings {
        errln!("warning: {}", one_line(warning));
    }
    print_standing(&reply.context, reply.siblings);
    Ok(())
}

fn print_preview(reply: &proto::PreviewResponse, json: bool) {
    if json {
        return print_json(&json!({
            "is_concurrent": reply.is_concurrent,
            "siblings": reply.siblings,
            "resolved": resolved(reply.resolved.as_ref()),
            "merged": reply.merged.as_ref().map(value),
            "warnings": reply.warnings,
        }));
    }
    match &reply.merged {
        Some(merged) => outln!("would be merged into: {}", escape(&merged.value)),
        None if reply.is_concurrent => outln!(
            "would meet concurrent values, and leave {} under the key",
            reply.siblings
        ),
        None => outln!("would be stored without a conflict"),
    }
    let warnings = reply
        .warnings
        .iter()
        .map(|warning| format!("warning: {}", one_line(warning)));
    for line in resolved_line(reply.resolved.as_ref())
        .into_iter()
        .chain(warnings)
    {
        errln!("{line}");
    }
}

pub async fn delete(delete: DeleteArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server).await?;
    let context = match &delete.context {
        Some(context) => decode_context(context)?,
        None => seen(&connection, &delete.bucket, &delete.key).await?,
    };
    let asked = proto::DeleteRequest {
        bucket: delete.bucket,
        key: delete.key,
        context,
        w: delete.write.w,
        pw: delete.write.pw,
        dw: delete.write.dw,
        ack: ack(&delete.write).into(),
    };
    let reply = connection.kv().delete(connection.request(asked)).await;
    let reply = connection.shown(reply)?;
    if server.json {
        print_json(&json!({
            "context": hex::encode(&reply.context),
            "siblings": reply.siblings,
            "replicas_answered": reply.replicas_answered,
            "primaries_answered": reply.primaries_answered,
            "durable_answered": reply.durable_answered,
            "coordinator": reply.coordinator,
            "dot": reply.dot,
        }));
        return Ok(());
    }
    outln!(
        "deleted on {} replicas by {}",
        reply.replicas_answered,
        reply.coordinator
    );
    match reply.siblings {
        0 => {}
        remaining => errln!(
            "{remaining} values remain: they were written concurrently; get the key to see them"
        ),
    }
    Ok(())
}

fn print_standing(context: &[u8], siblings: u32) {
    if siblings > 1 {
        errln!("it stands beside others ({siblings} values in all); get the key, or use --replace");
    }
    if !context.is_empty() {
        errln!("context: {}", hex::encode(context));
    }
}

/// The context of what is there now.
async fn seen(connection: &Connection, bucket: &str, key: &Bytes) -> anyhow::Result<Bytes> {
    let asked = proto::GetRequest {
        bucket: bucket.to_owned(),
        key: key.clone(),
        ..proto::GetRequest::default()
    };
    Ok(connection
        .kv()
        .get(connection.request(asked))
        .await?
        .into_inner()
        .context)
}

fn decode_context(text: &str) -> anyhow::Result<Bytes> {
    let bytes =
        hex::decode(text.trim()).context("the context is not hexadecimal; pass it as printed")?;
    Ok(bytes.into())
}

fn read_value(text: &str) -> anyhow::Result<Bytes> {
    if text != "-" {
        return Ok(Bytes::copy_from_slice(text.as_bytes()));
    }
    let mut value = Vec::new();
    let mut input = std::io::stdin().take(VALUE_BYTES_MAX as u64 + 1);
    input
        .read_to_end(&mut value)
        .context("reading the value from standard input")?;
    anyhow::ensure!(
        value.len() <= VALUE_BYTES_MAX,
        "standard input has more than {VALUE_BYTES_MAX} bytes, the limit of a value"
    );
    Ok(value.into())
}

fn ack(write: &WriteArgs) -> proto::Ack {
    ack_choice(write.ack)
}

/// The wire's word for a choice; nothing chosen is the bucket's.
pub fn ack_choice(choice: Option<AckChoice>) -> proto::Ack {
    match choice {
        None => proto::Ack::Unspecified,
        Some(AckChoice::Buffered) => proto::Ack::Buffered,
        Some(AckChoice::Durable) => proto::Ack::Durable,
    }
}
