//! What a save tells its writer and the merge log.

use crate::cautions::Caution;
use crate::layout::Layout;
use crate::losses::LostChange;
use crate::order::moved_members;
use crate::steps::MergeSteps;
use rejoin_json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// What a save came to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Saved {
    /// The paths of its changes that are not shown, because what they change was removed or has not arrived.
    pub voided: Vec<String>,
    /// A value is gone that no writer has chosen to replace: one of its own, or one inside what it has removed.
    pub has_dropped_unseen: bool,
    /// The most concurrent additions or values in a field that it has written or moved; 0 if it only removes.
    pub crowd: usize,
    pub cautions: Vec<Caution>,
    /// The first of the values that it has dropped unseen.
    pub lost: Vec<LostChange>,
    /// Only a three-way save has any.
    pub steps: MergeSteps,
}

impl Saved {
    /// Notes what `finish` has changed, and forgets the losses there, such as that of a total which both writers had computed.
    pub fn on_finished(&mut self, merged: &Json, finished: &Json, layout: &Layout) {
        let mut paths = BTreeSet::new();
        visit_changes([Some(merged), Some(finished)], layout, "", &mut |path,
                                                                        [
            old,
            new,
        ]| {
            (self.steps).note(
                path.to_owned(),
                "finish",
                &[("merged", old), ("result", new)],
            );
            paths.insert(path.to_owned());
        });
        self.voided.retain(|path| !paths.contains(path));
        self.lost.retain(|lost| !paths.contains(&lost.path));
        self.cautions.retain_mut(|caution| {
            caution.paths.retain(|path| !paths.contains(path));
            !caution.paths.is_empty()
        });
    }
}

/// Visits the innermost parts that differ. A list whose order differs counts too.
fn visit_changes(
    pair: [Option<&Json>; 2],
    layout: &Layout,
    path: &str,
    visit: &mut impl FnMut(&str, [Option<&Json>; 2]),
) {
    let [Some(old), Some(new)] = pair.map(|json| layout.split()?.members(json?)) else {
        if pair[0] != pair[1] {
            visit(path, pair);
        }
        return;
    };
    if matches!(pair[0], Some(Json::Array(_))) && moved_members(&old, &new).contains(&true) {
        visit(path, pair);
    }
    let mut members = BTreeMap::<_, [_; 2]>::new();
    for (side, own) in [old, new].into_iter().enumerate() {
        for (name, member) in own {
            members.entry(name).or_default()[side] = Some(member);
        }
    }
    for (name, pair) in members {
        if !matches!(pair, [Some(old), Some(new)] if old.is_identical(new)) {
            let path = format!("{path:.400}/{name:.100}");
            visit_changes(pair, layout.child(&name), &path, visit);
        }
    }
}
