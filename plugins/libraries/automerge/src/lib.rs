//! The data type `automerge`.
