//! `rejoin cluster scrub`.

use crate::arguments::cluster::Round;
use crate::connection::Connection;
use crate::output::print_json;
use crate::progress::ProgressLine;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

/// Tells how the scrubs fare; with `now`, begins one. With either, waits for its end.
pub async fn run(round: Round, connection: &Connection, json: bool) -> anyhow::Result<()> {
    let Round { now, wait } = round;
    let mut status = ask(now, connection).await?;
    let mut progress = ProgressLine::new(json);
    while (now || wait) && status.is_walking {
        let proto::ScrubResponse { items, corrupt, .. } = &status;
        let how_far = format!("{items} items read, {corrupt} of them corrupt");
        progress.pause(&how_far).await;
        status = ask(false, connection).await?;
    }
    drop(progress);
    print(&status, json);
    if (now || wait) && !status.failed.is_empty() {
        anyhow::bail!("the scrub ended early: {}", status.failed);
    }
    Ok(())
}

async fn ask(now: bool, connection: &Connection) -> anyhow::Result<proto::ScrubResponse> {
    let asked = connection.request(proto::ScrubRequest { now });
    Ok(connection.cluster().scrub(asked).await?.into_inner())
}

fn print(status: &proto::ScrubResponse, json: bool) {
    if json {
        print_json(&json!({
            "walks_finished": status.walks_finished,
            "is_walking": status.is_walking,
            "items": status.items,
            "corrupt": status.corrupt,
            "failed": status.failed,
        }));
        return;
    }
    let state = match status.is_walking {
        true => "reading all items",
        false => "idle",
    };
    outln!("{state}  {} scrubs finished", status.walks_finished);
    outln!(
        "{} items read, {} of them corrupt",
        status.items,
        status.corrupt
    );
    if status.corrupt > 0 {
        outln!("corrupt records count as missing; the other replicas were asked for them");
    }
}
