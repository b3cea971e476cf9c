//! Finds what a save does that its writer may not expect (invariant 20).
//!
//! It looks at the save's intents before they are carried out, and at which values went afterwards. It changes nothing.

use crate::layout::Layout;
use crate::node::{FieldNode, FieldValue, Intent, Stamp, find};
use crate::seen::{SaveDot, SeenSaves};
use crate::split::Split;
use rejoin_json::Json;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A caution about lost changes names several fields, so that a time which every save changes does not hide a total.
const PATHS_NAMED_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caution {
    pub kind: CautionKind,
    pub paths: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CautionKind {
    /// Another save has changed the same array, and the layout does not say how to split it.
    WholeArray,
    /// The save edits a list that another save has replaced as a whole.
    ReplacedList,
    /// The save moves a member out of a list from which another save has taken it already.
    MovedTwice,
    RepeatedMember,
    /// Another save has given the field another value, and `latest` shows only one.
    RivalValue,
    /// The same under `whole`.
    RivalWhole,
    /// The same under `first`, where the other value stays.
    RivalFirst,
    /// Another save has changed the field to the same number, as two increments would.
    SameNumber,
    /// Another save has added a different item with the same id.
    AddedTwice,
    /// The save removes or replaces something in which another save has made a change.
    TakesAlong,
}

/// What a save's intents show before they are carried out.
#[derive(Default)]
pub struct Cautions {
    /// The first paths of each kind.
    found: BTreeMap<CautionKind, Vec<String>>,
    /// What the save removes or replaces, with the saves that have written there unseen.
    endangered: Vec<(String, BTreeSet<SaveDot>)>,
}

struct Search<'s> {
    dot: SaveDot,
    seen: &'s SeenSaves,
    cautions: Cautions,
    /// The members of lists that the save adds, with their paths, and those that it removes in vain.
    added: Vec<(&'s str, String)>,
    gone: BTreeSet<&'s str>,
}

impl Cautions {
    /// `to` is None for a delete.
    pub fn new(
        root: &FieldNode,
        dot: SaveDot,
        seen: &SeenSaves,
        to: Option<&Json>,
        layout: &Layout,
    ) -> Self {
        let mut search = Search {
            dot,
            seen,
            cautions: Self::default(),
            added: Vec::new(),
            gone: BTreeSet::new(),
        };
        search.visit(root, layout, "");
        let mut cautions = search.cautions;
        if let Some((_, path)) = search
            .added
            .iter()
            .find(|(name, _)| search.gone.contains(name))
        {
            cautions.note(CautionKind::MovedTwice, path);
        }
        if let Some(path) = to.and_then(|to| repeating_set(to, layout)) {
            cautions.note(CautionKind::RepeatedMember, &path);
        }
        cautions
    }

    /// At most one of each kind, given the saves that have lost a value to this one.
    pub fn finish(mut self, dropped: &BTreeSet<SaveDot>) -> Vec<Caution> {
        for (path, writers) in std::mem::take(&mut self.endangered) {
            if !writers.is_disjoint(dropped) {
                self.note(CautionKind::TakesAlong, &path);
            }
        }
        self.found
            .into_iter()
            .map(|(kind, paths)| Caution { kind, paths })
            .collect()
    }

    fn note(&mut self, kind: CautionKind, path: &str) {
        let paths_max = match kind {
            CautionKind::RivalValue | CautionKind::SameNumber | CautionKind::TakesAlong => {
                PATHS_NAMED_MAX
            }
            _ => 1,
        };
        let paths = self.found.entry(kind).or_default();
        if paths.len() < paths_max {
            paths.push(path.to_owned());
        }
    }
}

impl<'s> Search<'s> {
    fn visit(&mut self, node: &'s FieldNode, layout: &Layout, path: &str) {
        let is_list = matches!(
            node.intents.get(&self.dot),
            Some(Intent::Enter(Split::Set | Split::Keyed(_)))
        );
        if is_list && self.has_seen(&node.additions) && !self.has_seen(&node.values) {
            self.cautions.note(CautionKind::ReplacedList, path);
            return;
        }
        if let Some(kind) = self.rivalry(node, layout) {
            self.cautions.note(kind, path);
        }
        if let Some(Intent::Remove | Intent::Replace) = node.intents.get(&self.dot) {
            let mut writers = BTreeSet::new();
            node.visit(&mut |part| writers.extend(self.rivals(part).map(|value| value.dot)));
            if !writers.is_empty() {
                self.cautions.endangered.push((path.to_owned(), writers));
            }
        }
        for child in &node.children {
            let Some(intent) = child.intents.get(&self.dot) else {
                continue;
            };
            let path = format!("{path:.200}/{:.100}", child.name);
            self.visit(child, layout.child(&child.name), &path);
            match intent {
                Intent::Add if is_list && child.additions.len() == 1 => {
                    self.added.push((&child.name, path))
                }
                Intent::Add if is_list && self.has_other_rival(child) => {
                    self.cautions.note(CautionKind::AddedTwice, &path);
                }
                Intent::Remove if is_list && !self.has_seen(&child.additions) => {
                    self.gone.insert(&child.name);
                }
                _ => {}
            }
        }
    }

    fn has_seen<T>(&self, stamps: &[Stamp<T>]) -> bool {
        stamps.iter().any(|stamp| self.seen.covers(stamp.dot))
    }

    /// The values of a field that the writer has not seen.
    fn rivals<'n, 'a>(
        &self,
        node: &'n FieldNode<'a>,
    ) -> impl Iterator<Item = &'n Stamp<FieldValue<'a>>> {
        node.values
            .iter()
            .filter(|other| other.dot != self.dot && !self.seen.covers(other.dot))
    }

    fn has_other_rival(&self, node: &FieldNode) -> bool {
        find(&node.values, self.dot)
            .is_some_and(|own| self.rivals(node).any(|other| other.content != own.content))
    }

    /// How the save's value meets its rivals.
    fn rivalry(&self, node: &FieldNode, layout: &Layout) -> Option<CautionKind> {
        let own = &find(&node.values, self.dot)?.content;
        match own {
            FieldValue::Whole(_) if *layout == Layout::Whole && self.has_other_rival(node) => {
                Some(CautionKind::RivalWhole)
            }
            FieldValue::Whole(Json::Array(_)) => (layout.is_undeclared()
                && self.has_other_rival(node))
            .then_some(CautionKind::WholeArray),
            FieldValue::Whole(Json::Scalar(_))
                if layout.takes_latest() && self.has_other_rival(node) =>
            {
                Some(CautionKind::RivalValue)
            }
            // Sums of money are often strings.
            FieldValue::Whole(Json::Scalar(text)) => {
                (self.rivals(node).any(|other| other.content == *own)
                    && node.intents.get(&self.dot) == Some(&Intent::Replace)
                    && text.trim_matches('"').parse().is_ok_and(f64::is_finite))
                .then_some(CautionKind::SameNumber)
            }
            _ => None,
        }
    }
}

impl fmt::Display for Caution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.paths.join(", ");
        match self.kind {
            CautionKind::WholeArray => write!(
                f,
                "another save has changed the array {path:.200} too, and it counts as one value, so the two changes do not merge; declare it with `union` or `byId` in the bucket's rule"
            ),
            CautionKind::ReplacedList => write!(
                f,
                "another save has replaced the list {path:.200} as a whole, so your removals and changes in it have no effect; make them again in the merged document"
            ),
            CautionKind::MovedTwice => write!(
                f,
                "{path:.200} was added although another save had moved or removed that member, so it may now be in two lists; to prevent that, declare both lists with one `movable` rule"
            ),
            CautionKind::RepeatedMember => write!(
                f,
                "{path:.200} is a set, so its repeated members are stored once; to keep them, give each an id, and use `byId`"
            ),
            CautionKind::RivalValue => write!(
                f,
                "another save has changed {path:.200} too, and only the later value is shown; give a count the rule `sum`, prose the rule `text`, and a total that `finish` computes the rule `whole`"
            ),
            CautionKind::RivalWhole => write!(
                f,
                "another save has changed {path:.200} too, and only the later value is shown"
            ),
            CautionKind::RivalFirst => write!(
                f,
                "another save has set {path:.200} first, so its value stays, and yours was not stored"
            ),
            CautionKind::AddedTwice => write!(
                f,
                "another save has added {path:.200} too, and the two are now one item; if they are different things, give new items random ids"
            ),
            CautionKind::TakesAlong if path.is_empty() => f.write_str(
                "another save has changed the document since you read it, and that change is deleted too; `rejoin explain` shows it",
            ),
            CautionKind::TakesAlong => write!(
                f,
                "another save has changed {path:.200} since you read it, and that change is lost because you removed, replaced or moved it; `rejoin explain` shows the change"
            ),
            CautionKind::SameNumber => write!(
                f,
                "another save has changed {path:.200} to the same number, and the two changes do not add up; give a count the rule `sum`, and a total that `finish` computes the rule `whole`"
            ),
        }
    }
}

pub fn repeating_set(value: &Json, layout: &Layout) -> Option<String> {
    if layout.is_undeclared() {
        return None;
    }
    let members = layout.split()?.members(value)?;
    if matches!(value, Json::Array(items) if items.len() > members.len()) {
        return Some(String::new());
    }
    members.iter().find_map(|(name, member)| {
        Some(format!(
            "/{name:.100}{}",
            repeating_set(member, layout.child(name))?
        ))
    })
}
