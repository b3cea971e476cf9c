//! The document and its rule.

use serde_json::{Value, json};

pub const RULE: &str = r#"
import { record, byId, each, movable, sum, text, union, max, latest } from "rejoin";

const tasks = movable((self) => byId("id", record({ hours: sum, steps: self }, latest)));
export const merge = record({ paid: sum, paint: each(sum), peak: max, notes: text, journal: union, inside: tasks, outside: tasks }, latest);

export const upgrade = ({ garden, ...plan }) => (garden ? { ...plan, outside: garden } : plan);

const hours = (list) => list.reduce((n, task) => n + task.hours + hours(task.steps), 0);
export const finish = (plan) => ({ ...plan, hours: hours(plan.inside) + hours(plan.outside) });
"#;

pub const LAYOUT: &str = r#"{"fields": {
    "paid": "sum", "paint": {"each": "sum"}, "peak": "single", "notes": "text", "journal": "set",
    "inside": {"movable": "list1", "list": {"by": "id", "items": {
        "fields": {"hours": "sum", "steps": {"movable": "list1"}, "id": "single"}, "others": "latest"}}},
    "outside": {"movable": "list1"}}, "others": "latest"}"#;

pub const FIRST_WORDS: &str = "a b c d e f";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub id: String,
    /// A task, `inside` or `outside`.
    pub parent: String,
    pub hours: i64,
    /// A JSON pointer to its list, and its index there.
    pub place: (String, usize),
}

/// In the old format, which calls the outside `garden`.
pub fn first_document() -> Value {
    json!({
        "paid": 0, "paint": {}, "peak": 0, "notes": FIRST_WORDS, "journal": [], "inside": [], "garden": [], "hours": 0
    })
}

pub fn upgrade(mut plan: Value) -> Value {
    if let Some(garden) = plan.as_object_mut().and_then(|plan| plan.remove("garden")) {
        plan["outside"] = garden;
    }
    plan
}

pub fn finish(mut plan: Value) -> Value {
    plan["hours"] = tasks(&plan)
        .iter()
        .map(|task| task.hours)
        .sum::<i64>()
        .into();
    plan
}

/// Each list's owner, with a JSON pointer to it.
pub fn lists(plan: &Value) -> Vec<(String, String)> {
    let outside = if plan.get("garden").is_some() {
        "/garden"
    } else {
        "/outside"
    };
    let mut lists = Vec::from(
        [("inside", "/inside"), ("outside", outside)]
            .map(|(owner, at)| (owner.to_owned(), at.to_owned())),
    );
    let mut next = 0;
    while let Some((_, at)) = lists.get(next).cloned() {
        let members = members(plan, &at).iter().enumerate();
        lists.extend(members.map(|(index, task)| (id(task), format!("{at}/{index}/steps"))));
        next += 1;
    }
    lists
}

pub fn tasks(plan: &Value) -> Vec<Task> {
    let mut tasks = Vec::new();
    for (parent, at) in lists(plan) {
        tasks.extend(
            members(plan, &at)
                .iter()
                .enumerate()
                .map(|(index, task)| Task {
                    id: id(task),
                    parent: parent.clone(),
                    hours: task["hours"].as_i64().expect("a number"),
                    place: (at.clone(), index),
                }),
        );
    }
    tasks
}

pub fn journal(plan: &Value) -> Vec<usize> {
    serde_json::from_value(plan["journal"].clone()).expect("numbers")
}

pub fn words(plan: &Value) -> Vec<String> {
    let notes = plan["notes"].as_str().expect("a text");
    notes.split_whitespace().map(str::to_owned).collect()
}

fn members<'p>(plan: &'p Value, at: &str) -> &'p [Value] {
    plan.pointer(at).and_then(Value::as_array).expect(at)
}

fn id(task: &Value) -> String {
    task["id"].as_str().expect("an id").to_owned()
}
