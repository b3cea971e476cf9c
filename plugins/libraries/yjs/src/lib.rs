//! The data type `yjs`.
