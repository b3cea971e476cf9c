//! For each miscount, a document that has it.

use super::oracle::{Deed, Ledger, Lives, Miscount, SaveFate};
use super::renovation::{first_document, upgrade};
use serde_json::json;

#[test]
fn each_miscount_is_found() {
    let (id, parent) = ("a".to_owned(), "inside".to_owned());
    let mut ledger = Ledger::default();
    ledger.saves.extend([
        (
            Deed::Add {
                id,
                parent,
                hours: 2,
            },
            Lives::new(),
            SaveFate::Stored,
        ),
        (Deed::Pay(0), Lives::new(), SaveFate::NotStored),
    ]);
    let tasks = json!([{"id": "a", "hours": 2, "steps": []}]);
    let mut right = upgrade(first_document());
    (right["inside"], right["hours"], right["journal"]) = (tasks.clone(), json!(2), json!([0]));
    assert_eq!(ledger.judge_all(std::slice::from_ref(&right)), Ok(1));
    for (field, value, miscount) in [
        ("journal", json!([]), Miscount::LostSave),
        ("journal", json!([0, 1]), Miscount::RefusedSaveShown),
        ("outside", tasks, Miscount::Task),
        ("paid", json!(0.25), Miscount::Sum),
        ("hours", json!(4), Miscount::Total),
        ("peak", json!(1), Miscount::Peak),
        ("notes", json!("a b c d e"), Miscount::Word),
    ] {
        let mut wrong = right.clone();
        wrong[field] = value;
        assert_eq!(ledger.judge_all(&[wrong]).map_err(|it| it.0), Err(miscount));
    }
}
