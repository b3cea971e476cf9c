//! The progress of moves and refills, as `cluster status` and `top` show it.

use crate::readable::{count, duration};
use std::fmt::{self, Display, Formatter};

#[derive(serde::Serialize)]
pub struct CopyView {
    pub partitions_done: u64,
    partitions_left: u64,
    remaining_seconds: Option<u64>,
}

impl CopyView {
    /// From the gauges of one node; none if nothing is being copied.
    pub fn new(gauge: impl Fn(&str) -> Option<u64>) -> Option<Self> {
        Some(Self {
            partitions_done: gauge("copy_partitions_done")?,
            partitions_left: gauge("copy_partitions_left").filter(|left| *left > 0)?,
            remaining_seconds: gauge("copy_remaining_seconds").filter(|seconds| *seconds > 0),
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
            None => Ok(()),
        }
    }
}
