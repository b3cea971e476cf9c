//! A writer, who changes the document that it holds, however old that is.

use super::oracle::{Deed, Ledger, Lives, SaveFate};
use super::renovation::{finish, lists, tasks, words};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use serde_json::{Value, json};

/// How likely each writer is to read before it writes.
pub const FRESHNESS: [f64; 4] = [0.9, 0.4, 0.15, 0.03];

#[derive(Debug, Clone)]
pub struct Renovator {
    pub plan: Value,
    lives: Lives,
}

impl Renovator {
    pub fn new(plan: Value, ledger: &Ledger) -> Self {
        let lives = ledger.lives(&plan);
        Self { plan, lives }
    }

    /// Returns the number of the save, and the writer as it goes on if that is stored.
    pub fn edit(&self, ledger: &mut Ledger, rng: &mut impl Rng) -> (usize, Self) {
        let number = ledger.saves.len();
        let mut next = self.clone();
        let deed = next.change(number, rng);
        list(&mut next.plan, "/journal").push(number.into());
        next.plan = finish(next.plan);
        ledger
            .saves
            .push((deed, next.lives.clone(), SaveFate::Unknown));
        (number, next)
    }

    fn change(&mut self, number: usize, rng: &mut impl Rng) -> Deed {
        let plan = &mut self.plan;
        let id = char::from(rng.random_range(b'a'..=b'h')).to_string();
        let (parent, _) = lists(plan).choose(rng).expect("a list").clone();
        let amount = rng.random_range(1..=3);
        let Some(task) = tasks(plan).into_iter().find(|task| task.id == id) else {
            insert(
                plan,
                &parent,
                json!({"id": id, "hours": amount, "steps": []}),
                rng,
            );
            self.lives.insert(id.clone(), number);
            return Deed::Add {
                id,
                parent,
                hours: amount,
            };
        };
        let (at, index) = task.place;
        let own = json!({"inside": [list(plan, &at)[index]], "outside": []});
        let inside = Vec::from_iter(tasks(&own).into_iter().map(|task| task.id));
        match rng.random_range(0..9) {
            0 | 1 if parent != task.parent && !inside.contains(&parent) => {
                let moved = list(plan, &at).remove(index);
                insert(plan, &parent, moved, rng);
                Deed::Move { id, parent }
            }
            2 => {
                list(plan, &at).remove(index);
                Deed::Remove(inside)
            }
            3 => {
                plan["paid"] =
                    (plan["paid"].as_f64().expect("a number") + amount as f64 / 4.0).into();
                Deed::Pay(amount)
            }
            4 => {
                let colour = *["red", "green"].choose(rng).expect("a colour");
                let paint = plan["paint"].as_object_mut().expect("an object");
                let old = paint.remove(colour).and_then(|it| it.as_i64()).unwrap_or(0);
                let new = if rng.random() { old + amount } else { 0 };
                paint.extend((new != 0).then(|| (colour.to_owned(), new.into())));
                Deed::Paint(colour, new - old)
            }
            5 => {
                let (mut words, word) = (words(plan), format!("w{number}"));
                let at = rng.random_range(0..=words.len());
                let replaced = (at < words.len() && rng.random()).then(|| words.remove(at));
                words.insert(at, word.clone());
                plan["notes"] = words.join(" ").into();
                Deed::Write { word, replaced }
            }
            6 => {
                let peak = plan["peak"].as_i64().expect("a number") + amount;
                plan["peak"] = peak.into();
                Deed::Peak(peak)
            }
            _ => {
                list(plan, &at)[index]["hours"] = (task.hours + amount).into();
                Deed::Work { id, hours: amount }
            }
        }
    }
}

fn list<'p>(plan: &'p mut Value, at: &str) -> &'p mut Vec<Value> {
    plan.pointer_mut(at)
        .and_then(Value::as_array_mut)
        .expect(at)
}

fn insert(plan: &mut Value, parent: &str, task: Value, rng: &mut impl Rng) {
    let (_, at) = lists(plan)
        .into_iter()
        .find(|it| it.0 == parent)
        .expect(parent);
    let list = list(plan, &at);
    list.insert(rng.random_range(0..=list.len()), task);
}
