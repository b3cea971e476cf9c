//! What background work waits for, as `cluster status`, `members` and `reap` show it. The node writes the texts.

use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use std::fmt::{self, Formatter};

/// Obstacles that the text explains; the outage of a zone makes one for each of its nodes.
const OBSTACLES_SHOWN: usize = 10;

views! {
    pub struct ObstacleView from (obstacle: &proto::Obstacle) {
        node: String,
        cause: String,
        delays: Vec<String>,
        reason: String,
        effect: String,
        remedy: String,
    }
}

impl ObstacleView {
    pub fn delays_key_removal(&self) -> bool {
        self.delays.iter().any(|work| work == "key_removal")
    }
}

/// Writes a paragraph for each remedy, after an empty line.
pub fn write_obstacles<'a>(
    f: &mut Formatter<'_>,
    mut obstacles: impl Iterator<Item = &'a ObstacleView>,
) -> fmt::Result {
    let shown = Vec::from_iter(obstacles.by_ref().take(OBSTACLES_SHOWN));
    for alike in shown.chunk_by(|a, b| a.effect == b.effect && a.remedy == b.remedy) {
        writeln!(f)?;
        for obstacle in alike {
            writeln!(f, "{}", one_line(&obstacle.reason))?;
        }
        writeln!(f, "  {}", one_line(&alike[0].effect))?;
        writeln!(f, "  {}", one_line(&alike[0].remedy))?;
    }
    if let more @ 1.. = obstacles.count() {
        writeln!(f, "and {more} more; --json lists them all")?;
    }
    Ok(())
}
