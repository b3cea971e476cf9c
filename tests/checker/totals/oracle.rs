//! Applies what each writer meant, in the order of a document's journal, and compares.

use super::renovation::{self, FIRST_WORDS, journal, tasks, words};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// For each task, the save that added the one which a writer knows under that id.
pub type Lives = BTreeMap<String, usize>;

#[derive(Debug, Clone, PartialEq)]
pub enum Deed {
    Add {
        id: String,
        parent: String,
        hours: i64,
    },
    Work {
        id: String,
        hours: i64,
    },
    Move {
        id: String,
        parent: String,
    },
    /// A task, and those that its writer saw inside it.
    Remove(Vec<String>),
    /// In quarters, which a double holds exactly.
    Pay(i64),
    Paint(&'static str, i64),
    Peak(i64),
    Write {
        word: String,
        replaced: Option<String>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaveFate {
    Stored,
    NotStored,
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Miscount {
    LostSave,
    RefusedSaveShown,
    /// A task is lost, back, in two lists, in the wrong one, or has the wrong hours.
    Task,
    Sum,
    Total,
    Peak,
    /// A word is lost, back or doubled.
    Word,
}

/// Every save that was sent, by its number.
#[derive(Debug, Default)]
pub struct Ledger {
    pub saves: Vec<(Deed, Lives, SaveFate)>,
    /// So many were made before the rule was bound. Their moves remove a task, and add it anew.
    pub unruled: usize,
}

#[derive(Default)]
struct Meant {
    tasks: BTreeMap<String, MeantTask>,
    quarters: i64,
    paint: BTreeMap<&'static str, i64>,
    peak: i64,
    words: BTreeSet<String>,
}

#[derive(Default)]
struct MeantTask {
    lives: BTreeSet<usize>,
    parent: String,
    hours: i64,
}

impl Ledger {
    pub fn lives(&self, plan: &Value) -> Lives {
        let tasks = self.replay(plan).tasks.into_iter();
        (tasks.filter_map(|(id, task)| Some((id, *task.lives.first()?)))).collect()
    }

    /// For all that a get shows once every save has arrived. Returns the number of stored saves.
    pub fn judge_all(&self, siblings: &[Value]) -> Result<usize, (Miscount, String)> {
        let shown = BTreeSet::from_iter(siblings.iter().flat_map(journal));
        let mut saves = self.saves.iter().enumerate();
        if let Some((number, _)) =
            saves.find(|(number, it)| it.2 == SaveFate::Stored && !shown.contains(number))
        {
            return Err((Miscount::LostSave, format!("{number} is not in {shown:?}")));
        }
        siblings.iter().try_for_each(|plan| self.judge(plan))?;
        Ok(shown.len())
    }

    pub fn judge(&self, plan: &Value) -> Result<(), (Miscount, String)> {
        let meant = self.replay(plan);
        let mut shown = Vec::from_iter(
            tasks(plan)
                .into_iter()
                .map(|it| (it.id, it.parent, it.hours)),
        );
        shown.sort();
        let wanted = (meant.tasks.iter()).map(|(id, it)| (id.clone(), it.parent.clone(), it.hours));
        let mut words = words(plan);
        words.sort();
        let is_paint = |(colour, litres): (&&str, &i64)| {
            plan["paint"][colour].as_i64().unwrap_or(0) == *litres
        };
        let miscount = if (journal(plan).iter()).any(|it| self.saves[*it].2 == SaveFate::NotStored)
        {
            Miscount::RefusedSaveShown
        } else if !wanted.eq(shown) {
            Miscount::Task
        } else if plan["paid"].as_f64() != Some(meant.quarters as f64 / 4.0)
            || !meant.paint.iter().all(is_paint)
        {
            Miscount::Sum
        } else if *plan != renovation::finish(plan.clone()) {
            Miscount::Total
        } else if plan["peak"] != meant.peak {
            Miscount::Peak
        } else if !meant.words.iter().eq(&words) {
            Miscount::Word
        } else {
            return Ok(());
        };
        let saves = journal(plan)
            .into_iter()
            .map(|it| format!("\n{it} {:?}", self.saves[it]));
        Err((
            miscount,
            format!("{plan} after{}", String::from_iter(saves)),
        ))
    }

    fn replay(&self, plan: &Value) -> Meant {
        let mut meant = Meant {
            words: FIRST_WORDS.split(' ').map(str::to_owned).collect(),
            ..Meant::default()
        };
        let mut is_upgraded = false;
        for number in journal(plan) {
            // What `upgrade` makes has no history, so all who have a task of that id know the one outside.
            if number >= self.unruled && !std::mem::replace(&mut is_upgraded, true) {
                for id in meant.within("outside") {
                    let task = meant.tasks.entry(id);
                    task.and_modify(|task| task.lives.extend(0..self.saves.len()));
                }
            }
            let (deed, lives, _) = &self.saves[number];
            meant.apply(number, deed, lives);
            if let Deed::Move { id, .. } = deed
                && number < self.unruled
            {
                for id in meant.within(id) {
                    meant.tasks.entry(id).or_default().lives = [number].into();
                }
            }
        }
        meant
    }
}

impl Meant {
    fn is_live(&self, id: &str, lives: &Lives) -> bool {
        let known = self.tasks.get(id).zip(lives.get(id));
        ["inside", "outside"].contains(&id)
            || known.is_some_and(|(task, life)| task.lives.contains(life))
    }

    /// A task, and all inside it. A wrong merge may have put it inside itself.
    fn within(&self, id: &str) -> Vec<String> {
        let mut found = vec![id.to_owned()];
        while let Some((id, _)) = (self.tasks.iter())
            .find(|(id, task)| found.contains(&task.parent) && !found.contains(id))
        {
            found.push(id.clone());
        }
        found
    }

    fn apply(&mut self, number: usize, deed: &Deed, lives: &Lives) {
        match deed {
            Deed::Add { id, parent, hours } if self.is_live(parent, lives) => {
                let task = self.tasks.entry(id.clone()).or_default();
                task.lives.insert(number);
                task.parent.clone_from(parent);
                task.hours += hours;
            }
            Deed::Work { id, hours } if self.is_live(id, lives) => {
                self.tasks.entry(id.clone()).or_default().hours += hours;
            }
            Deed::Move { id, parent } if self.is_live(id, lives) => {
                self.tasks
                    .entry(id.clone())
                    .or_default()
                    .parent
                    .clone_from(parent);
            }
            Deed::Add { .. } | Deed::Work { .. } | Deed::Move { .. } => {}
            Deed::Remove(ids) => {
                let live = ids.iter().filter(|id| self.is_live(id, lives));
                let gone = BTreeSet::from_iter(live.flat_map(|id| self.within(id)));
                self.tasks.retain(|id, _| !gone.contains(id));
            }
            Deed::Pay(quarters) => self.quarters += quarters,
            Deed::Paint(colour, litres) => *self.paint.entry(colour).or_default() += litres,
            Deed::Peak(peak) => self.peak = self.peak.max(*peak),
            Deed::Write { word, replaced } => {
                self.words.retain(|known| Some(known) != replaced.as_ref());
                self.words.insert(word.clone());
            }
        }
    }
}
