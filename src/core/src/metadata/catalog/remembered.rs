//! The kinds of rows that count towards the limits of `lifetime`.

/// A kind of row that is kept for the life of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remembered {
    NodeNames,
    BucketNames,
    DepartedDisks,
}

impl Remembered {
    pub const ALL: [Self; 3] = [Self::NodeNames, Self::BucketNames, Self::DepartedDisks];

    pub fn name(self) -> &'static str {
        match self {
            Self::NodeNames => "node_names",
            Self::BucketNames => "bucket_names",
            Self::DepartedDisks => "departed_disks",
        }
    }
}
