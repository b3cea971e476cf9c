//! Lets a client repeat a write at any node, and stores only one of its attempts (`docs/design-tokens.md`).
//!
//! The coordinator sends the write as an *offer* to the key's other two *deciders* before it stores it. A decider *backs* at most
//! one offer for a token, and the `ballot` counts their answers. `progress` is what the write's coordinator knows of all this.

pub mod backings;
pub mod ballot;
pub mod offer;
pub mod progress;
