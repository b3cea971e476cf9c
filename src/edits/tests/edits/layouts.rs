//! Saves of a list that an earlier layout has split in another way.

use crate::replica::{Base, Replica, json, load, variants};
use rejoin_edits::{
    Document, DocumentEdit, DocumentError, Layout, Save, SaveActor, SaveDot, StoredDocument,
};
use rejoin_json::Json;

const BY_NAME: &str = r#"{"by": "name"}"#;
const BY_ID: &str = r#"{"by": "id"}"#;
const SET: &str = r#""set""#;
const LATEST: &str = r#""latest""#;
const SINGLE: &str = r#""single""#;

/// The versions of a key. As on a node, only a save stores their join.
#[derive(Clone, Default)]
struct Key {
    node: u64,
    layout: Layout,
    versions: Vec<StoredDocument>,
}

impl Key {
    /// Its list has the items 1 to 3, and is split by this rule.
    fn split(rule: &str) -> Self {
        let mut key = Self::unsplit(&[1, 2]);
        key.declare(rule);
        key.update(&list(&[1, 2, 3]));
        key
    }

    fn unsplit(ids: &[u32]) -> Self {
        let mut key = Self::default().at(1);
        key.update(&list(ids));
        key
    }

    fn at(&self, node: u64) -> Self {
        Self {
            node,
            ..self.clone()
        }
    }

    fn declare(&mut self, rule: &str) {
        let layout = format!(r#"{{"fields": {{"items": {rule}}}}}"#);
        self.layout = Layout::parse(layout.as_bytes()).unwrap();
    }

    fn joined(&self) -> Document<'_> {
        let mut versions = self.versions.iter().map(load);
        let mut joined = versions.next().unwrap_or_default();
        versions.for_each(|version| drop(joined.join(version)));
        joined
    }

    fn read(&self) -> Base {
        let mut document = self.joined();
        let shown = variants(&mut document, &self.layout);
        Base {
            documents: shown.iter().map(Json::compact).collect(),
            seen: document.clock().clone(),
        }
    }

    fn save(&mut self, base: &Base, to: &str) -> Result<(), DocumentError> {
        let mut document = self.joined();
        document.renew(&self.layout);
        let actor = SaveActor(self.node, 1);
        let counter = document.clock().clock.get(&actor).unwrap_or(&0) + 1;
        let save = Save {
            dot: SaveDot { actor, counter },
            at_ms: self.node * 1_000 + counter,
            seen: &base.seen,
            has_rule_changed: true,
            is_ordered: false,
        };
        let from = Vec::from_iter(base.documents.iter().map(|text| json(text)));
        let edit = DocumentEdit {
            siblings: &[],
            from: &from,
            to: Some(&json(to)),
        };
        document.save(save, edit, &self.layout)?;
        let stored = document.store(&self.layout, usize::MAX);
        assert_eq!(load(&stored), document);
        self.versions = vec![stored];
        Ok(())
    }

    fn update(&mut self, to: &str) {
        self.save(&self.read(), to).unwrap();
    }

    /// Both orders of the two sides' versions.
    fn healed(&self, other: &Self) -> [Self; 2] {
        [[self, other], [other, self]].map(|sides| Self {
            versions: sides.map(|side| side.versions[0].clone()).into(),
            ..self.at(9)
        })
    }

    /// The ids in each sibling, sorted.
    fn ids(&self) -> Vec<Vec<u64>> {
        let ids = |text: &String| {
            let document: serde_json::Value = serde_json::from_str(text).unwrap();
            let items = document["items"].as_array().unwrap().iter();
            let mut ids = Vec::from_iter(items.map(|item| item["id"].as_u64().unwrap()));
            ids.sort_unstable();
            ids
        };
        self.read().documents.iter().map(ids).collect()
    }
}

fn list(ids: &[u32]) -> String {
    let items = ids
        .iter()
        .map(|id| format!(r#"{{"id":{id},"name":"n{id}"}}"#));
    format!(r#"{{"items":[{}]}}"#, Vec::from_iter(items).join(","))
}

fn titled(ids: &[u32]) -> String {
    list(ids).replacen('{', r#"{"title":1,"#, 1)
}

fn refusal() -> Result<(), DocumentError> {
    Err(DocumentError::Resplit {
        path: "/items".to_owned(),
    })
}

/// An old rule that splits the list, and each other rule.
fn changes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let news = [BY_NAME, BY_ID, SET, LATEST, SINGLE];
    let pairs = [BY_NAME, SET].map(|old| news.map(|new| (old, new)));
    pairs.into_iter().flatten().filter(|(old, new)| old != new)
}

#[test]
fn writer_who_has_seen_the_whole_list_converts_it() {
    for (old, new) in changes() {
        let mut key = Key::split(old);
        key.declare(new);
        let base = key.read();
        key.update(&titled(&[1, 2, 3]));
        key.save(&base, &list(&[1, 3, 4])).unwrap();
        assert_eq!(key.ids(), [[1, 3, 4]], "{old} to {new}");
    }
}

#[test]
fn writer_who_has_missed_an_addition_or_a_removal_is_refused() {
    for (old, new) in changes() {
        for missed in [&[1, 2, 3, 5][..], &[1, 3]] {
            let mut key = Key::split(old);
            let base = key.read();
            key.update(&list(missed));
            key.declare(new);
            let outcome = key.save(&base, &list(&[1, 2, 3, 4]));
            assert_eq!(outcome, refusal(), "{old} to {new}");
            key.save(&base, &titled(&[1, 2, 3])).unwrap();
        }
    }
}

#[test]
fn writer_who_has_missed_the_conversion_can_add_but_not_remove() {
    let mut key = Key::split(BY_NAME);
    key.declare(BY_ID);
    let base = key.read();
    key.update(&list(&[1, 2, 3, 4]));
    assert_eq!(key.save(&base, &list(&[1, 3])), refusal());
    key.save(&base, &list(&[1, 2, 3, 5])).unwrap();
    assert_eq!(key.ids(), [[1, 2, 3, 4, 5]]);
    assert_eq!(key.save(&base, &list(&[1, 3])), refusal());
}

#[test]
fn member_added_beyond_a_partition_joins_the_converted_list() {
    for (old, new) in changes() {
        let mut converted = Key::split(old);
        let mut other = converted.at(2);
        converted.declare(new);
        converted.update(&list(&[1, 3, 4]));
        other.update(&list(&[1, 2, 3, 5]));
        for mut healed in converted.healed(&other) {
            assert_eq!(healed.ids(), [[1, 3, 4, 5]], "{old} to {new}");
            healed.update(&list(&[3, 4, 5, 6]));
            assert_eq!(healed.ids(), [[3, 4, 5, 6]], "{old} to {new}");
        }
    }
}

#[test]
fn sides_that_split_one_list_differently_keep_each_others_edits() {
    for (old, new) in [(BY_NAME, BY_ID), (SET, BY_ID), (BY_ID, SET)] {
        let mut one = Key::unsplit(&[1, 2, 3]);
        let mut other = one.at(2);
        one.declare(new);
        one.update(&list(&[2, 3, 4]));
        other.declare(old);
        other.update(&list(&[1, 3, 5]));
        for mut healed in one.healed(&other) {
            assert_eq!(healed.ids(), [[3, 4, 5]], "{old} to {new}");
            healed.save(&one.read(), &titled(&[2, 3, 4])).unwrap();
            assert_eq!(healed.ids(), [[3, 4, 5]], "{old} to {new}");
            healed.update(&list(&[4, 5]));
            assert_eq!(healed.ids(), [[4, 5]], "{old} to {new}");
        }
    }
}

#[test]
fn winner_beside_a_differently_split_list_is_kept_whole() {
    let mut converted = Key::split(BY_NAME);
    let mut other = converted.at(2);
    converted.declare(BY_ID);
    converted.update(&list(&[1, 2, 3, 4]));
    other.update(&list(&[1, 2, 3, 5]));
    let winner = list(&[1, 2, 3, 4, 5]);
    for mut healed in converted.healed(&other) {
        healed.save(&healed.read(), &winner).unwrap();
        let mut document = healed.joined();
        let dot = SaveDot {
            actor: SaveActor(healed.node, 1),
            counter: 1,
        };
        document.keep_only(&json(&winner), dot, 0);
        assert_eq!(variants(&mut document, &healed.layout), [json(&winner)]);
    }
}

#[test]
fn field_added_beyond_a_partition_joins_an_object_that_became_one_value() {
    let mut whole = Key::default().at(1);
    whole.declare(r#"{"each": "auto"}"#);
    whole.update(r#"{"items":{"a":1}}"#);
    whole.update(r#"{"items":{"a":1,"b":1}}"#);
    let mut other = whole.at(2);
    whole.declare(SINGLE);
    whole.update(r#"{"items":{"a":2,"b":1}}"#);
    other.update(r#"{"items":{"a":1,"b":1,"c":1}}"#);
    for healed in whole.healed(&other) {
        let shown = healed.read().documents;
        assert_eq!(shown.len(), 1, "{shown:?}");
        assert_eq!(json(&shown[0]), json(r#"{"items":{"a":2,"b":1,"c":1}}"#));
    }
}

#[test]
fn writer_who_has_missed_the_replacement_of_a_lists_object_is_refused() {
    let mut key = Key::default().at(1);
    key.declare(SINGLE);
    key.update(r#"{"items":{"tags":[1,2,3]}}"#);
    let base = key.read();
    key.update(r#"{"items":{"tags":[2,3,4]}}"#);
    for rule in [r#"{"fields": {"tags": "set"}}"#, r#"{"each": "set"}"#] {
        key.declare(rule);
        for to in [
            r#"{"items":{"tags":[1,3]}}"#,
            r#"{"items":{"tags":[1,2,3,5]}}"#,
        ] {
            assert_eq!(key.save(&base, to), refusal(), "{rule} {to}");
        }
    }
    key.update(r#"{"items":{"tags":[2,4]}}"#);
    assert_eq!(key.read().documents, [r#"{"items":{"tags":[2,4]}}"#]);
}

/// A node of one side of a partition, whose list is split by this rule.
fn follow(replica: &mut Replica, list: &str) {
    let layout = format!(r#"{{"fields": {{"items": {list}}}}}"#);
    replica.layout = Layout::parse(layout.as_bytes()).unwrap();
}

fn named(names: &str) -> String {
    let items = names.chars().map(|name| format!(r#"{{"name":"{name}"}}"#));
    format!(r#"{{"items":[{}]}}"#, Vec::from_iter(items).join(","))
}

#[test]
fn list_that_waits_for_its_document_is_not_taken_for_empty_when_two_splits_meet() {
    let [mut home, mut fallback] = [1, 2].map(|node| Replica::new(node, r#""auto""#));
    home.update(&named("ab"));
    let mut one = home.read();
    fallback.save(&mut one, Some(&named("abc")));
    let mut two = one.clone();
    home.join(&fallback);
    follow(&mut home, r#""set""#);
    home.save(&mut one, Some(&named("abcd")));
    follow(&mut fallback, r#"{"by": "name"}"#);
    fallback.save(&mut two, Some(&named("abce")));
    let mut joined = home.load();
    joined.join(fallback.load());
    assert_eq!(variants(&mut joined, &home.layout), [json(&named("abcde"))]);
}

#[test]
fn deferred_change_that_a_conversion_has_taken_in_empties_no_other_list() {
    let [mut here, mut there] = [1, 2].map(|node| Replica::new(node, r#""auto""#));
    here.update(&named("ab"));
    there.join(&here);
    here.update(&named("abc"));
    follow(&mut there, r#""set""#);
    there.save(&mut here.read(), Some(&named("aBc")));
    follow(&mut there, r#""single""#);
    there.update(&named("aBd"));
    there.join(&here);
    assert_eq!(there.read().documents, [named("aBd"), named("abc")]);
}
