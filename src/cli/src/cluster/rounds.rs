//! `rejoin cluster repair`, `reap` and `scrub`: the work that a node does in rounds, in the background.
//!
//! Each prints the state of its work. `--now` starts a round; `--now` and `--wait` wait for the end of the round.
//!
//! Invariant: only a command that has waited for a round fails because of that round.

use super::obstacles::{ObstacleView, write_obstacles};
use crate::arguments::cluster::Round;
use crate::connection::Connection;
use crate::output::Format;
use crate::progress::ProgressLine;
use crate::readable::{ago, count};
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Display, Formatter};

pub async fn repair(round: Round, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let ask = async |now| {
        let request = connection.request(proto::AntiEntropyRequest { now });
        let reply = connection.cluster().anti_entropy(request).await?;
        anyhow::Ok(RepairView::new(reply.get_ref()))
    };
    let before = ask(false).await?;
    let progress = |view: &RepairView| {
        let done = view.exchanges.saturating_sub(before.exchanges);
        let line = format!("{done} comparisons done, {} left", view.exchanges_left);
        view.is_in_progress.then_some(line)
    };
    let view = follow(&round, ask, progress, format).await?;
    format.print(&view);
    let failed = view
        .exchanges_failed
        .saturating_sub(before.exchanges_failed);
    anyhow::ensure!(
        failed == 0 || !round.waits(),
        "{failed} comparisons failed, with nodes that are down or busy; repair again when they are back"
    );
    Ok(())
}

/// The tombstones that a walk has found are removed later.
pub async fn reap(round: Round, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let ask = async |now| {
        let request = connection.request(proto::ReapRequest { now });
        anyhow::Ok(connection.cluster().reap(request).await?.into_inner())
    };
    let progress = |reply: &proto::ReapResponse| {
        let line = format!("looking for tombstones: {} keys pending", reply.pending);
        reply.is_walking.then_some(line)
    };
    let reply = follow(&round, ask, progress, format).await?;
    let request = connection.request(proto::MembersRequest {});
    let members = connection.cluster().members(request).await?.into_inner();
    format.print(&ReapView::new(&reply, &members.obstacles));
    Ok(())
}

pub async fn scrub(round: Round, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let ask = async |now| {
        let request = connection.request(proto::ScrubRequest { now });
        let reply = connection.cluster().scrub(request).await?;
        Ok(ScrubView::new(reply.get_ref()))
    };
    let progress = |view: &ScrubView| view.is_walking.then(|| view.counts());
    let view = follow(&round, ask, progress, format).await?;
    format.print(&view);
    if round.waits() && !view.failed.is_empty() {
        anyhow::bail!("the scrub ended early: {}", view.failed);
    }
    Ok(())
}

/// The state of some work, after its round if the command waits. `ask(true)` starts a round; `progress` is none when no
/// round is under way.
async fn follow<V>(
    round: &Round,
    ask: impl AsyncFn(bool) -> anyhow::Result<V>,
    progress: impl Fn(&V) -> Option<String>,
    format: Format,
) -> anyhow::Result<V> {
    let mut view = ask(round.now).await?;
    let mut line = ProgressLine::new(format);
    while let Some(how_far) = progress(&view).filter(|_| round.waits()) {
        line.pause(&how_far).await;
        view = ask(false).await?;
    }
    Ok(view)
}

impl Round {
    fn waits(&self) -> bool {
        self.now || self.wait
    }
}

views! {
    struct RepairView from (reply: &proto::AntiEntropyResponse) {
        rounds_finished: u64,
        finished_at_ms: u64,
        keys_repaired: u64,
        exchanges: u64,
        exchanges_failed: u64,
        exchanges_left: u64,
        is_in_progress: bool,
        #[serde(skip)]
        state: &'static str = if reply.is_in_progress { "in progress" } else { "idle" },
        #[serde(skip)]
        rounds: String = match reply.rounds_finished {
            0 => "no round has finished yet".to_owned(),
            rounds => format!("{} finished, the last one {}", count(rounds, "round"), ago(reply.finished_at_ms)),
        },
    } => "{state}; {rounds}\n\
          {keys_repaired} keys repaired\n\
          {exchanges} comparisons, {exchanges_failed} of them failed"

    struct ReapView from (reply: &proto::ReapResponse, obstacles: &[proto::Obstacle]) {
        walks_finished: u64,
        is_walking: bool,
        pending: u64,
        granted: u64,
        refused: u64,
        tombstones_reaped: u64,
        actors_retired: u64,
        obstacles: Vec<ObstacleView> = obstacles.iter().map(ObstacleView::new).filter(ObstacleView::delays_key_removal).collect(),
    }

    struct ScrubView from (reply: &proto::ScrubResponse) {
        walks_finished: u64,
        is_walking: bool,
        items: u64,
        corrupt: u64,
        failed: String,
    }
}

impl Display for ReapView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let state = if self.is_walking {
            "looking for tombstones"
        } else {
            "idle"
        };
        let walks = count(self.walks_finished, "round");
        writeln!(f, "{state}; {walks} finished")?;
        writeln!(
            f,
            "{} keys pending, {} granted by every node, {} refused",
            self.pending, self.granted, self.refused
        )?;
        writeln!(
            f,
            "{} tombstones removed here, {} actors retired",
            self.tombstones_reaped, self.actors_retired
        )?;
        write_obstacles(f, self.obstacles.iter())
    }
}

impl ScrubView {
    fn counts(&self) -> String {
        format!(
            "{} items read, {} of them corrupt",
            self.items, self.corrupt
        )
    }
}

impl Display for ScrubView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let state = match self.is_walking {
            true => "reading all items",
            false => "idle",
        };
        writeln!(
            f,
            "{state}; {} finished",
            count(self.walks_finished, "round")
        )?;
        writeln!(f, "{}", self.counts())?;
        if self.corrupt > 0 {
            writeln!(
                f,
                "the node's log names the corrupt records; the other replicas were asked for them"
            )?;
        }
        Ok(())
    }
}
