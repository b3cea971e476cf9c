//! Merges concurrent edits of plain JSON documents (`docs/design-edits.md`).
//!
//! Invariant: a removed item stays removed, an added one stays until it or its container is removed, and a field that a save has not
//! touched is not written.

mod cautions;
mod choices;
mod conflicts;
mod defaults;
mod deferral;
mod difference;
mod document;
mod encoding;
mod inspection;
mod join;
mod layout;
mod losses;
mod node;
mod order;
mod ordered;
mod overruled;
mod resplit;
mod saved;
mod seen;
mod split;
mod steps;
mod twins;
mod undecided;
mod view;

pub use cautions::{Caution, CautionKind};
pub use conflicts::{Conflict, conflicts, decide, narrow, with_agreed_parts, without_agreed_parts};
pub use defaults::SuppliedField;
pub use difference::{DocumentEdit, DocumentError};
pub use document::{Document, Save};
pub use encoding::{Damaged, StoredDocument, Summary};
pub use inspection::{removed, without_latest};
pub use layout::{Layout, LayoutError, MovableList};
pub use losses::{LossCause, LostChange};
pub use ordered::{MergeScratch, OrderedEdit};
pub use saved::Saved;
pub use seen::{SaveActor, SaveDot, SeenSaves};
pub use split::is_blank_id;
pub use steps::{MergeStep, MergeSteps};
pub use view::View;
