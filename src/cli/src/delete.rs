//! `rejoin delete`.
//!
//! Invariant: it fails if the coordinator still knows of what was to be deleted.

use crate::arguments::{DeleteArgs, Server};
use crate::connection::Connection;
use crate::failure::FailureKind;
use crate::input;
use crate::key_value::{condition, current_context, note_warnings, replicas_text};
use crate::readable::count;
use crate::token_writer::TokenWriter;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;

views! {
    struct DeleteView from (reply: &proto::DeleteResponse) {
        context: String = hex::encode(&reply.context),
        siblings: u32,
        survivors: u32 = reply.siblings,
        replicas_answered: u32,
        primaries_answered: u32,
        zones: Vec<String>,
        durable_answered: u32,
        coordinator: String,
        dot: String,
        #[serde(skip)]
        replicas: String = replicas_text(reply.replicas_answered, &reply.zones),
    } => "deleted on {replicas} by {coordinator}"
}

pub async fn run(delete: DeleteArgs, server: &Server) -> anyhow::Result<()> {
    let connection = Connection::open(server)
        .await?
        .with_trace(delete.write.trace);
    let context = match &delete.context {
        // Usually an unset shell variable. The node would take it for a delete of every value.
        Some(context) if context.trim().is_empty() => anyhow::bail!(
            "--context is empty; pass the context of a get, or omit it to delete the current values"
        ),
        Some(context) => input::context(context)?,
        // The node finds the versions itself, together with the condition.
        None if delete.if_present => Bytes::new(),
        // A get of such a key may fail.
        None if delete.force && !delete.if_context => Bytes::new(),
        None => {
            current_context(
                &connection,
                &delete.bucket,
                &delete.key,
                delete.write.quorum,
            )
            .await?
        }
    };
    let mut request = proto::DeleteRequest {
        bucket: delete.bucket,
        key: delete.key,
        context,
        force: delete.force,
        condition: condition(false, delete.if_context, delete.if_present).into(),
        ..proto::DeleteRequest::default().with_options(delete.write.options())
    };
    let writer = TokenWriter::open(&connection, server, &request.bucket).await?;
    let mut reply = writer.write(&request.key, &request).await?;
    if reply.siblings > 0 && delete.context.is_none() {
        // A write has come between the get and the delete. Without a context, the coordinator does both in one turn.
        request.context.clear();
        reply = writer.write(&request.key, &request).await?;
    }
    let format = server.format();
    let survivors = count(reply.siblings, "value");
    if reply.siblings > 0 {
        let bucket = writer.properties();
        let is_merged = bucket.is_some_and(|it| it.merge_on_put() && it.resolver.is_some());
        if is_merged || delete.context.is_none() {
            return Err(FailureKind::Refused.error(format!(
                "the key still has {survivors}, written since it was read, which may hold all that was to be deleted; delete it again without --context"
            )));
        }
    }
    format.print(&DeleteView::new(&reply));
    if reply.siblings > 0 {
        format.note(format_args!(
            "the key still has {survivors}, written concurrently; get it to see them"
        ));
    } else {
        note_warnings(&reply.warnings, format);
    }
    Ok(())
}
