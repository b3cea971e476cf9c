//! `rejoin cluster reap`.

use crate::arguments::cluster::Round;
use crate::connection::Connection;
use crate::output::print_json;
use crate::progress::ProgressLine;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

/// Tells how the removal of tombstones fares; with `now`, begins a walk. With either, waits for its end. What it has found goes
/// later.
pub async fn run(round: Round, connection: &Connection, json: bool) -> anyhow::Result<()> {
    let Round { now, wait } = round;
    let mut status = ask(now, connection).await?;
    let mut progress = ProgressLine::new(json);
    while (now || wait) && status.is_walking {
        let pending = status.pending;
        let how_far = format!("looking for tombstones: {pending} keys pending");
        progress.pause(&how_far).await;
        status = ask(false, connection).await?;
    }
    drop(progress);
    print(&status, json);
    Ok(())
}

async fn ask(now: bool, connection: &Connection) -> anyhow::Result<proto::ReapResponse> {
    let asked = connection.request(proto::ReapRequest { now });
    Ok(connection.cluster().reap(asked).await?.into_inner())
}

fn print(status: &proto::ReapResponse, json: bool) {
    if json {
        print_json(&json!({
            "walks_finished": status.walks_finished,
            "is_walking": status.is_walking,
            "pending": status.pending,
            "granted": status.granted,
            "refused": status.refused,
            "tombstones_reaped": status.tombstones_reaped,
            "actors_retired": status.actors_retired,
        }));
        return;
    }
    let state = match status.is_walking {
        true => "looking for tombstones",
        false => "idle",
    };
    outln!("{state}  {} walks finished", status.walks_finished);
    outln!(
        "{} keys pending, {} granted by every node, {} refused",
        status.pending,
        status.granted,
        status.refused
    );
    outln!(
        "{} tombstones removed here, {} actors retired",
        status.tombstones_reaped,
        status.actors_retired
    );
}
