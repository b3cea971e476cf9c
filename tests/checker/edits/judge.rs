//! Works out what a document must show and what it may show.
//!
//! The two differ where the table of results is silent. For example, if an item was added twice and one of the two was removed, the
//! edits of a writer who knew only that one may be void.
//!
//! Invariant: a save whose outcome is unknown can excuse a result, but never demands one.

use super::history::{Act, Past, Path};
use super::{History, Saves, Shape};
use serde_json::Value;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub fault: Fault,
    pub path: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    RevivedRemoval,
    LostAddition,
    OverwrittenChange,
    /// An object lacks a field that it always came with, and that nobody has removed.
    Fragment,
    /// A second copy of a member, or a part that nobody has added.
    Invented,
}

/// What becomes of concurrent values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// Each is in some sibling.
    Siblings,
    /// One is shown: of numbers, the greatest.
    Max,
    /// One is shown, by the clocks of the nodes.
    Any,
    /// A save may write the winner again and drop the others, as it does under a validator.
    WinnerOnly,
}

struct Judge<'h> {
    history: &'h History,
    pasts: &'h [Past],
    /// Those who have removed or replaced something around the current path.
    outer_undoers: Vec<usize>,
    applied: &'h Saves,
    rule: Rule,
    is_healed: bool,
    findings: Vec<Finding>,
}

/// The additions of a path, which belong to the writes of its container, or its writes, which belong to its additions.
struct Level<'l> {
    above: Option<&'l Level<'l>>,
    all: &'l [Act],
    /// Those that nobody can have undone.
    intact: Vec<&'l Act>,
    /// Those that may be shown.
    allowed: Vec<&'l Act>,
}

impl History {
    /// Judges the siblings that a healed cluster shows; a deleted document has none. Saves outside `applied` may have failed.
    pub fn check(&self, applied: &Saves, shown: &[Value], rule: Rule) -> Vec<Finding> {
        self.judge(applied, shown, rule, true)
    }

    /// Judges one side of a partition, which may still show what was undone.
    pub fn check_side(&self, applied: &Saves, shown: &[Value], rule: Rule) -> Vec<Finding> {
        self.judge(applied, shown, rule, false)
    }

    fn judge(&self, applied: &Saves, shown: &[Value], rule: Rule, is_healed: bool) -> Vec<Finding> {
        let mut judge = Judge {
            history: self,
            pasts: &self.pasts,
            outer_undoers: Vec::new(),
            applied,
            rule,
            is_healed,
            findings: Vec::new(),
        };
        judge.path(&self.root, "", self.shape, None, &Vec::from_iter(shown));
        judge.findings
    }
}

impl Judge<'_> {
    fn path(
        &mut self,
        path: &Path,
        name: &str,
        shape: Shape,
        above: Option<&Level>,
        shown: &[&Value],
    ) {
        let mut additions = self.level(above, &path.additions, &path.removers);
        let undoers = [&self.outer_undoers[..], &path.removers].concat();
        additions.intact.retain(|act| {
            act.is_for_member || !self.history.is_twin_undone(act, &path.additions, &undoers)
        });
        if shown.is_empty() && !self.required(&additions).is_empty() {
            return self.report(Fault::LostAddition, name);
        }
        if !shown.is_empty() && additions.allowed.is_empty() {
            return self.report(Fault::RevivedRemoval, name);
        }
        let writes = self.writes(path, &additions);
        let values = Vec::from_iter(
            shown
                .iter()
                .map(|value| shape.parts(value).is_none().then_some(*value)),
        );
        let is_allowed = |value: &Option<&Value>| {
            writes
                .allowed
                .iter()
                .any(|act| act.value.as_ref() == *value)
        };
        if !values.iter().all(is_allowed)
            || !self
                .required(&writes)
                .iter()
                .all(|act| self.is_honoured(act, &values))
        {
            return self.report(Fault::OverwrittenChange, name);
        }
        let mut containers = Vec::new();
        for value in shown {
            let Some(parts) = shape.parts(value) else {
                continue;
            };
            if value
                .as_array()
                .is_some_and(|items| items.len() > parts.len())
                || parts.keys().any(|part| !path.parts.contains_key(*part))
            {
                self.report(Fault::Invented, name);
            }
            containers.push(parts);
        }
        if containers.is_empty() && !shown.is_empty() && self.rule != Rule::Siblings {
            return;
        }
        let written = path.writes.iter().filter(|act| act.value.is_none()).count();
        for (key, part) in &path.parts {
            let name = format!("{name}/{key}");
            let shown = Vec::from_iter(
                containers
                    .iter()
                    .filter_map(|parts| parts.get(key.as_str()).copied()),
            );
            let is_essential = !shape.is_collection()
                && part.removers.is_empty()
                && part.additions.iter().filter(|act| act.is_brought).count() == written;
            if shown.len() < containers.len() && (is_essential || !shown.is_empty()) {
                self.report(Fault::Fragment, &name);
            } else {
                self.outer_undoers = [&undoers[..], &path.changers].concat();
                self.path(part, &name, shape.part(key), Some(&writes), &shown);
            }
        }
    }

    fn writes<'l>(&self, path: &'l Path, additions: &'l Level) -> Level<'l> {
        let mut writes = self.level(Some(additions), &path.writes, &path.changers);
        // Numbers differ, but two containers or two nulls are twins.
        writes.intact.retain(|act| {
            act.is_for_member
                || act.value.as_ref().is_some_and(Value::is_number)
                || !self
                    .history
                    .is_twin_undone(act, &path.writes, &path.changers)
        });
        // Whoever works in a container has chosen it over a value of another kind.
        writes.intact.retain(|act| {
            act.value.is_none()
                || !path
                    .visitors
                    .iter()
                    .any(|visitor| self.pasts[*visitor].shown.contains(&act.save))
        });
        let are_rivals = |one: &Act, other: &Act| {
            one.save < other.save
                && one.value != other.value
                && !self.pasts[other.save].shown.contains(&one.save)
        };
        if self.rule == Rule::WinnerOnly
            && path
                .writes
                .iter()
                .any(|one| path.writes.iter().any(|other| are_rivals(one, other)))
        {
            writes.intact.clear();
            writes
                .allowed
                .extend(path.writes.iter().filter(|act| act.value.is_some()));
        }
        writes
    }

    fn level<'l>(&self, above: Option<&'l Level>, all: &'l [Act], undoers: &[usize]) -> Level<'l> {
        let is_intact = |act: &&Act| {
            !undoers
                .iter()
                .rev()
                .any(|undoer| self.may_have_seen(act, above, &self.pasts[*undoer].shown))
        };
        let is_undone = |act: &Act| {
            undoers
                .iter()
                .rev()
                .filter(|undoer| self.applied.contains(undoer))
                .any(|undoer| {
                    let shown = &self.pasts[*undoer].shown;
                    self.pasts[act.save].causes.is_subset(shown)
                        || self.has_place(act, above, &[shown, self.applied])
                })
        };
        let is_allowed = |act: &&Act| {
            above.is_none_or(|above| {
                above
                    .allowed
                    .iter()
                    .any(|owner| self.may_belong(act, owner))
            }) && !(self.is_healed && is_undone(act))
        };
        Level {
            above,
            all,
            intact: all.iter().filter(is_intact).collect(),
            allowed: all.iter().filter(is_allowed).collect(),
        }
    }

    fn required<'l>(&self, level: &Level<'l>) -> Vec<&'l Act> {
        level
            .intact
            .iter()
            .copied()
            .filter(|act| !act.is_for_member && self.has_place(act, level.above, &[self.applied]))
            .collect()
    }

    /// Whether all these sets have the act, and intact owners of it up to the document.
    fn has_place(&self, act: &Act, above: Option<&Level>, sets: &[&Saves]) -> bool {
        sets.iter().all(|saves| saves.contains(&act.save))
            && above.is_none_or(|level| {
                level.intact.iter().any(|owner| {
                    if act.is_brought {
                        owner.save == act.save && self.has_place(owner, level.above, sets)
                    } else {
                        let sets = [sets, &[&self.pasts[act.save].shown]].concat();
                        owner.value.is_none()
                            && !owner.is_for_member
                            && self.has_place(owner, level.above, &sets)
                    }
                })
            })
    }

    /// A read shows nothing of a change to an item that has not arrived.
    fn may_have_seen(&self, act: &Act, above: Option<&Level>, shown: &Saves) -> bool {
        shown.contains(&act.save)
            && above.is_none_or(|level| {
                level.all.iter().any(|owner| {
                    self.may_belong(act, owner) && self.may_have_seen(owner, level.above, shown)
                })
            })
    }

    fn may_belong(&self, act: &Act, owner: &Act) -> bool {
        if act.is_brought {
            owner.save == act.save
        } else {
            owner.value.is_none() && self.pasts[act.save].causes.contains(&owner.save)
        }
    }

    fn is_honoured(&self, write: &Act, shown: &[Option<&Value>]) -> bool {
        let written = write.value.as_ref();
        shown.iter().any(|value| {
            let numbers = value
                .and_then(Value::as_u64)
                .zip(written.and_then(Value::as_u64));
            *value == written
                || self.rule == Rule::Any
                || self.rule == Rule::Max && numbers.is_none_or(|(shown, written)| shown > written)
        })
    }

    fn report(&mut self, fault: Fault, path: &str) {
        self.findings.push(Finding {
            fault,
            path: path.to_owned(),
        });
    }
}
