//! The progress of moves and refills, as `cluster status` and `top` show it.

use crate::readable::{count, duration};
use std::fmt::{self, Display, Formatter};

/// After this long without a finished partition, the operator may want to know what it waits for.
const FIRST_PARTITION_SECONDS: u64 = 30;

#[derive(serde::Serialize)]
pub struct CopyView {
    pub partitions_done: u64,
    partitions_left: u64,
    remaining_seconds: Option<u64>,
    #[serde(skip)]
    age_seconds: u64,
}

impl CopyView {
    /// From the gauges of one node; none if nothing is being copied.
    pub fn new(gauge: impl Fn(&str) -> Option<u64>) -> Option<Self> {
        Some(Self {
            partitions_done: gauge("copy_partitions_done")?,
            partitions_left: gauge("copy_partitions_left").filter(|left| *left > 0)?,
            remaining_seconds: gauge("copy_remaining_seconds").filter(|seconds| *seconds > 0),
            age_seconds: gauge("copy_age_seconds").unwrap_or(0),
        })
    }
}

impl Display for CopyView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let all = count(
            self.partitions_done.saturating_add(self.partitions_left),
            "partition",
        );
        write!(f, "{} of {all} copied", self.partitions_done)?;
        match self.remaining_seconds {
            Some(seconds) => write!(
                f,
                ", about {} left",
                duration(seconds.saturating_mul(1_000))
            ),
            None if self.partitions_done > 0 => {
                write!(f, ", stalled; see `rejoin cluster members`")
            }
            None if self.age_seconds >= FIRST_PARTITION_SECONDS => write!(
                f,
                " after {}; see `rejoin cluster members`",
                duration(self.age_seconds.saturating_mul(1_000))
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_that_has_finished_nothing_for_a_while_says_where_to_look() {
        let shown = |age_seconds| {
            let gauge = |name: &str| match name {
                "copy_partitions_left" => Some(256),
                "copy_age_seconds" => Some(age_seconds),
                _ => Some(0),
            };
            CopyView::new(gauge).expect("it copies").to_string()
        };
        assert_eq!(shown(5), "0 of 256 partitions copied");
        assert!(shown(44).ends_with("see `rejoin cluster members`"));
    }
}
