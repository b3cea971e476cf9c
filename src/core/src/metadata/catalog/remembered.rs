//! What a cluster never forgets: the names of nodes and buckets, and departed disks.

use super::Catalog;
use crate::limits::{BUCKET_NAMES_MAX, DEPARTURES_MAX, NODE_NAMES_MAX};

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

    pub fn limit(self) -> usize {
        match self {
            Self::NodeNames => NODE_NAMES_MAX,
            Self::BucketNames => BUCKET_NAMES_MAX,
            Self::DepartedDisks => DEPARTURES_MAX,
        }
    }
}

impl Catalog {
    pub fn remembered(&self, kind: Remembered) -> usize {
        self.rows.remembered(kind)
    }

    /// Whether so many more rows of a kind fit.
    pub fn has_room(&self, kind: Remembered, more: usize) -> bool {
        self.remembered(kind) + more <= kind.limit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::catalog::EditError;
    use crate::metadata::row::{Fact, Subject};
    use crate::names::{BucketName, NodeId};

    #[test]
    fn bucket_names_run_out_but_can_be_reused() {
        let me = NodeId::new("a").expect("a good name");
        let mut catalog = Catalog::default();
        let mut edit = |number: usize, fact| {
            let name = BucketName::new(&format!("b{number}")).expect("a good name");
            catalog.edit(Subject::Bucket(name), fact, me.clone())
        };
        for number in 0..BUCKET_NAMES_MAX {
            edit(number, Fact::Removed { generation: 0 }).expect("within the limit");
        }
        assert_eq!(
            edit(BUCKET_NAMES_MAX, Fact::Bucket(Default::default())),
            Err(EditError::BucketNames(BUCKET_NAMES_MAX))
        );
        edit(0, Fact::Bucket(Default::default())).expect("a name can be reused");
        assert!(Catalog::decode(catalog.encode()) == Ok(catalog));
    }
}
