//! `rejoin cluster repair`.

use crate::arguments::cluster::Round;
use crate::connection::Connection;
use crate::output::print_json;
use crate::progress::ProgressLine;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

/// Tells how the comparisons fare; with `now`, begins some. With either, waits for their end.
pub async fn run(round: Round, connection: &Connection, json: bool) -> anyhow::Result<()> {
    let Round { now, wait } = round;
    let before = ask(false, connection).await?;
    let mut status = if now {
        ask(true, connection).await?
    } else {
        before
    };
    let mut progress = ProgressLine::new(json);
    while (now || wait) && status.is_in_progress {
        let done = status.exchanges.saturating_sub(before.exchanges);
        let left = status.exchanges_left;
        let how_far = format!("{done} comparisons done, {left} left");
        progress.pause(&how_far).await;
        status = ask(false, connection).await?;
    }
    drop(progress);
    print(&status, json);
    let failed = status
        .exchanges_failed
        .saturating_sub(before.exchanges_failed);
    if (now || wait) && failed > 0 {
        anyhow::bail!(
            "{failed} comparisons failed, with nodes that are down or busy; repair again when they are back"
        );
    }
    Ok(())
}

async fn ask(now: bool, connection: &Connection) -> anyhow::Result<proto::AntiEntropyResponse> {
    let asked = connection.request(proto::AntiEntropyRequest { now });
    Ok(connection.cluster().anti_entropy(asked).await?.into_inner())
}

fn print(status: &proto::AntiEntropyResponse, json: bool) {
    if json {
        print_json(&json!({
            "rounds_finished": status.rounds_finished,
            "finished_at_ms": status.finished_at_ms,
            "keys_repaired": status.keys_repaired,
            "exchanges": status.exchanges,
            "exchanges_failed": status.exchanges_failed,
            "exchanges_left": status.exchanges_left,
            "is_in_progress": status.is_in_progress,
        }));
        return;
    }
    let state = match status.is_in_progress {
        true => "in progress",
        false => "idle",
    };
    outln!("{state}  {} rounds finished", status.rounds_finished);
    outln!("{} keys repaired", status.keys_repaired);
    outln!(
        "{} comparisons, {} of them failed",
        status.exchanges,
        status.exchanges_failed
    );
}
