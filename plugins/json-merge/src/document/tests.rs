//! Claims about merged documents, and the laws over random schemas and random documents of them.

use super::*;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn merged(params: &str, values: &[&str]) -> String {
    let values: Vec<&[u8]> = values.iter().map(|value| value.as_bytes()).collect();
    let schema = Schema::parse(params.as_bytes()).unwrap();
    let merged = merge(&schema, &values).unwrap_or_else(|unfit| panic!("{unfit}"));
    String::from_utf8(merged).unwrap()
}

fn refused(params: &str, value: &str) -> String {
    kept(params, &["{}", value])
}

/// Why the siblings stay.
fn kept(params: &str, values: &[&str]) -> String {
    let values: Vec<&[u8]> = values.iter().map(|value| value.as_bytes()).collect();
    let schema = Schema::parse(params.as_bytes()).unwrap();
    merge(&schema, &values).unwrap_err()
}

const ARTICLE: &str = r#"{"fields":{"tags":"union","views":"max","born":"min","votes":"counter","readers":"observed-remove-set","meta":{"default":"max"}}}"#;

#[test]
fn each_field_is_merged_by_its_own_rule() {
    let one = r#"{"title":"Old","tags":["a","b"],"views":9,"born":"2024","votes":{"x":[1,0]},"meta":{"size":1},"$at":{"title":1}}"#;
    let other = r#"{"title":"New","tags":["b","c"],"views":10,"born":"2023","votes":{"y":[0,1]},"meta":{"size":0,"rank":2},"$at":{"title":2}}"#;
    assert_eq!(
        merged(ARTICLE, &[one, other]),
        r#"{"$at":{"title":2},"born":"2023","meta":{"rank":2,"size":1},"tags":["a","b","c"],"title":"New","views":10,"votes":{"x":[1,0],"y":[0,1]}}"#
    );
}

#[test]
fn a_number_and_a_string_stay_siblings() {
    let reason = kept(ARTICLE, &[r#"{"views":10}"#, r#"{"views":"9"}"#]);
    assert!(reason.contains("cannot be compared"), "{reason}");
}

#[test]
fn each_field_keeps_its_own_write_time_through_merges() {
    // By one time for the whole document, c would win both fields or none.
    let a = r#"{"$at":{"x":5},"x":"a"}"#;
    let b = r#"{"$at":{"y":9},"y":"b"}"#;
    let c = r#"{"$at":{"x":7,"y":7},"x":"c","y":"c"}"#;
    let expected = r#"{"$at":{"x":7,"y":9},"x":"c","y":"b"}"#;
    assert_eq!(merged("", &[a, b, c]), expected);
    assert_eq!(merged("", &[&merged("", &[a, b]), c]), expected);
    assert_eq!(merged("", &[a, &merged("", &[b, c])]), expected);
}

#[test]
fn a_deleted_field_stays_deleted_until_it_is_written_later() {
    let old = r#"{"$at":{"x":5},"x":1}"#;
    let deleted = r#"{"$at":{"x":6}}"#;
    assert_eq!(merged("", &[old, deleted]), deleted);
    let written = r#"{"$at":{"x":7},"x":2}"#;
    assert_eq!(merged("", &[deleted, written]), written);
}

#[test]
fn a_tie_of_write_times_goes_to_the_greater_value_and_never_to_a_delete() {
    let one = r#"{"$at":{"x":5},"x":1}"#;
    let ten = r#"{"$at":{"x":5},"x":10}"#;
    assert_eq!(merged("", &[one, ten]), ten);
    assert_eq!(merged("", &[one, r#"{"$at":{"x":5}}"#]), one);
}

#[test]
fn a_field_without_write_time_loses_to_any_that_has_one() {
    let plain = r#"{"x":"z"}"#;
    let stamped = r#"{"$at":{"x":1},"x":"a"}"#;
    assert_eq!(merged("", &[plain, stamped]), stamped);
}

#[test]
fn plain_objects_are_merged_by_their_fields_and_lose_nothing() {
    let one = r#"{"a":1,"deep":{"x":{"y":[1]}}}"#;
    let other = r#"{"b":2,"deep":{"x":{"z":null}}}"#;
    assert_eq!(
        merged("", &[one, other]),
        r#"{"a":1,"b":2,"deep":{"x":{"y":[1],"z":null}}}"#
    );
    assert_eq!(merged("", &[one, one, other]), merged("", &[other, one]));
}

#[test]
fn values_that_differ_without_a_write_time_keep_the_siblings() {
    for (one, other, part) in [
        (
            r#"{"x":1}"#,
            r#"{"x":2}"#,
            r#"field "x": the siblings differ"#,
        ),
        (
            r#"{"deep":{"x":1}}"#,
            r#"{"deep":{"x":"1"}}"#,
            r#"field "deep": field "x": the siblings differ"#,
        ),
        (r#"{"x":{}}"#, r#"{"x":[]}"#, r#"field "x": "#),
        (r#"{"x":[1]}"#, r#"{"x":[1,2]}"#, r#"field "x": "#),
        (r#"{"x":null}"#, r#"{"x":0}"#, r#"field "x": "#),
    ] {
        let why = kept("", &[one, other]);
        assert!(why.contains(part), "{why}");
        assert_eq!(kept("", &[other, one]), why);
        assert_eq!(kept("", &[other, one, other]), why);
    }
    let inside = r#"{"fields":{"meta":{}}}"#;
    let why = kept(inside, &[r#"{"meta":{"x":1}}"#, r#"{"meta":{"x":2}}"#]);
    assert!(why.contains(r#"field "meta": field "x": "#), "{why}");
}

#[test]
fn a_write_time_decides_over_values_that_differ_without_one() {
    let values = [r#"{"x":1}"#, r#"{"x":2}"#, r#"{"$at":{"x":1},"x":0}"#];
    assert_eq!(merged("", &values), values[2]);
    let [a, b, c] = values;
    assert_eq!(merged("", &[c, b, a]), values[2]);
}

#[test]
fn what_does_not_fit_its_rule_is_named_with_its_field() {
    for (value, part) in [
        ("[]", "an array, expected an object"),
        (
            r#"{"tags":"a"}"#,
            r#"field "tags": a string, expected an array"#,
        ),
        (
            r#"{"views":null}"#,
            r#"field "views": null, expected a number"#,
        ),
        (r#"{"votes":{"x":1}}"#, r#"field "votes": actor "x""#),
        (r#"{"readers":{}}"#, "`items` is missing"),
        (
            r#"{"meta":{"size":{}}}"#,
            r#"field "meta": field "size": an object"#,
        ),
        (r#"{"$at":{"views":1},"views":1}"#, "knows no times"),
        (r#"{"$at":{"title":-1}}"#, "needs an integer"),
        (r#"{"$at":1}"#, "`$at` is a number"),
    ] {
        let refused = refused(ARTICLE, value);
        assert!(
            refused.starts_with("sibling 2 of 2 is not a document of this schema: "),
            "{refused}"
        );
        assert!(refused.contains(part), "{value}: {refused}");
    }
}

// ---- With a common ancestor ----

const NESTED: &str = r#"{"fields":{"a":{"fields":{"d":{},"m":"max"}}}}"#;

fn merged_since(params: &str, ancestor: &str, values: [&str; 2]) -> Result<String, String> {
    let schema = Schema::parse(params.as_bytes()).unwrap();
    let merged = merge_three_way(&schema, ancestor.as_bytes(), &values.map(str::as_bytes))?;
    Ok(String::from_utf8(merged).unwrap())
}

#[test]
fn unchanged_gives_way_to_removed_and_removed_to_changed() {
    let merged = merged_since(
        "",
        r#"{"x":1,"y":1,"z":1}"#,
        [r#"{"x":2}"#, r#"{"x":1,"y":1,"z":2}"#],
    );
    assert_eq!(merged.unwrap(), r#"{"x":2,"z":2}"#);
}

#[test]
fn the_ancestor_counts_inside_objects_and_nested_documents() {
    let merged = merged_since(
        "",
        r#"{"a":{"x":1,"y":1}}"#,
        [r#"{"a":{"x":2,"y":1}}"#, r#"{"a":{"x":1}}"#],
    );
    assert_eq!(merged.unwrap(), r#"{"a":{"x":2}}"#);
    let merged = merged_since(
        NESTED,
        r#"{"a":{"x":1,"y":1}}"#,
        [r#"{"a":{"x":2,"y":1}}"#, r#"{"a":{"x":1}}"#],
    );
    assert_eq!(merged.unwrap(), r#"{"a":{"x":2}}"#);
}

#[test]
fn two_different_changes_keep_the_siblings() {
    let merged = merged_since("", r#"{"x":1}"#, [r#"{"x":2}"#, r#"{"x":3}"#]);
    assert!(merged.unwrap_err().contains("the siblings differ"));
}

#[test]
fn a_changed_object_outlasts_its_removal_as_a_whole() {
    let merged = merged_since("", r#"{"a":{"x":1}}"#, ["{}", r#"{"a":{"x":1,"y":1}}"#]);
    assert_eq!(merged.unwrap(), r#"{"a":{"x":1,"y":1}}"#);
}

#[test]
fn a_nested_document_is_removed_field_by_field() {
    let merged = merged_since(NESTED, r#"{"a":{"x":1}}"#, ["{}", r#"{"a":{"x":1}}"#]);
    assert_eq!(merged.unwrap(), "{}");
    let merged = merged_since(
        NESTED,
        r#"{"a":{"m":1,"x":1}}"#,
        ["{}", r#"{"a":{"m":1,"x":1,"y":1}}"#],
    );
    assert_eq!(merged.unwrap(), r#"{"a":{"m":1,"y":1}}"#);
}

#[test]
fn the_ancestor_plays_no_part_where_there_is_a_write_time() {
    let merged = merged_since("", r#"{"$at":{"x":1},"x":1}"#, ["{}", r#"{"x":1}"#]);
    assert_eq!(merged.unwrap(), r#"{"x":1}"#);
    let merged = merged_since("", r#"{"x":1}"#, [r#"{"x":2}"#, r#"{"$at":{"x":1},"x":1}"#]);
    assert_eq!(merged.unwrap(), r#"{"$at":{"x":1},"x":1}"#);
}

#[test]
fn an_ancestor_that_is_not_a_document_is_ignored() {
    let merged = merged_since("", "milk", ["{}", r#"{"x":1}"#]);
    assert_eq!(merged.unwrap(), r#"{"x":1}"#);
    let merged = merged_since("", r#"{"$at":1,"x":1}"#, ["{}", r#"{"x":1}"#]);
    assert_eq!(merged.unwrap(), r#"{"x":1}"#);
}

// ---- The laws, over random schemas ----

fn any_rule() -> impl Strategy<Value = Rule> {
    let leaf = prop_oneof![
        Just(Rule::LastWriteWins),
        Just(Rule::Max),
        Just(Rule::Min),
        Just(Rule::Union),
        Just(Rule::Counter),
        Just(Rule::ObservedRemoveSet),
    ];
    leaf.prop_recursive(2, 8, 3, |inner| schema_of(inner).prop_map(Rule::Document))
}

fn schema_of(rule: impl Strategy<Value = Rule> + Clone) -> impl Strategy<Value = Schema> {
    (btree_map("[ab]", rule.clone(), 0..3), rule)
        .prop_map(|(fields, default)| Schema::new(fields, default))
}

fn any_scalar() -> BoxedStrategy<Json<'static>> {
    prop_oneof![
        (0u64..3).prop_map(Json::integer),
        "[xy\"]{0,2}".prop_map(Json::string),
    ]
    .boxed()
}

fn any_json() -> BoxedStrategy<Json<'static>> {
    let leaf = prop_oneof![
        any_scalar(),
        Just(Json::Null),
        any::<bool>().prop_map(Json::Bool)
    ];
    let tree = leaf.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Json::Array),
            btree_map("[pq]", inner, 0..3).prop_map(object),
        ]
    });
    tree.boxed()
}

fn object(members: BTreeMap<String, Json<'static>>) -> Json<'static> {
    Json::Object(
        members
            .into_iter()
            .map(|(name, value)| (name.into(), value))
            .collect(),
    )
}

fn any_counts() -> BoxedStrategy<BTreeMap<String, Vec<u64>>> {
    btree_map("[mn]", vec(1u64..5, 1..4), 0..3).boxed()
}

fn counts_json(counts: &BTreeMap<String, Vec<u64>>) -> Json<'static> {
    let list = |counts: &Vec<u64>| Json::Array(counts.iter().copied().map(Json::integer).collect());
    object(
        counts
            .iter()
            .map(|(actor, counts)| (actor.clone(), list(counts)))
            .collect(),
    )
}

fn any_observed_remove_set() -> BoxedStrategy<Json<'static>> {
    (btree_map("[st]", any_counts(), 0..3), any_counts())
        .prop_map(|(items, mut seen)| {
            for (actor, counts) in items.values().flatten() {
                seen.entry(actor.clone()).or_default().extend(counts);
            }
            let items = items
                .iter()
                .map(|(name, dots)| (name.clone(), counts_json(dots)))
                .collect();
            object(BTreeMap::from([
                ("items".to_owned(), object(items)),
                ("seen".to_owned(), counts_json(&seen)),
            ]))
        })
        .boxed()
}

fn any_counter() -> BoxedStrategy<Json<'static>> {
    let totals =
        (0u64..4, 0u64..4).prop_map(|(p, n)| Json::Array(vec![Json::integer(p), Json::integer(n)]));
    btree_map("[mn]", totals, 0..3).prop_map(object).boxed()
}

/// A document that fits the schema, with fields missing and, of `lww` fields, some without time and some deleted.
fn any_document(schema: &Schema) -> BoxedStrategy<Json<'static>> {
    let fields: Vec<_> = ["a", "b", "c"]
        .map(|name| any_field(name, schema.rule(name)))
        .into();
    fields
        .prop_map(|fields| {
            let (mut members, mut stamps) = (BTreeMap::new(), BTreeMap::new());
            for (name, value, stamp) in fields {
                members.extend(value.map(|value| (name.to_owned(), value)));
                stamps.extend(stamp.map(|stamp| (name.to_owned(), Json::integer(stamp))));
            }
            if !stamps.is_empty() {
                members.insert(STAMPS.to_owned(), object(stamps));
            }
            object(members)
        })
        .boxed()
}

type AnyField = BoxedStrategy<(&'static str, Option<Json<'static>>, Option<u64>)>;

fn any_field(name: &'static str, rule: &Rule) -> AnyField {
    let value = match rule {
        Rule::LastWriteWins => any_json(),
        Rule::Max | Rule::Min => any_scalar(),
        Rule::Union => vec(any_json(), 0..4).prop_map(Json::Array).boxed(),
        Rule::Counter => any_counter(),
        Rule::ObservedRemoveSet => any_observed_remove_set(),
        Rule::Document(schema) => any_document(schema),
    };
    let stamp = match rule {
        Rule::LastWriteWins => proptest::option::of(0u64..4).boxed(),
        _ => Just(None).boxed(),
    };
    (Just(name), proptest::option::of(value), stamp).boxed()
}

/// The text as a client may have written it: the same value with spaces.
fn spaced(text: &[u8]) -> Vec<u8> {
    [b" ", text, b"\n"].concat()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(600) })]

    #[test]
    fn documents_of_random_schemas_inherit_the_laws(
        (schema, documents) in schema_of(any_rule().boxed())
            .prop_flat_map(|schema| {
                let documents = vec(any_document(&schema), 3);
                (Just(schema), documents)
            })
    ) {
        let texts: Vec<Vec<u8>> = documents.iter().map(Json::to_bytes).collect();
        let [a, b, c] = &texts[..] else { unreachable!() };
        check_laws(|values| merge(&schema, values), [a, b, c])?;
    }

    #[test]
    fn the_laws_hold_for_a_fixed_ancestor_of_a_random_schema(
        (schema, documents) in schema_of(any_rule().boxed())
            .prop_flat_map(|schema| {
                let documents = vec(any_document(&schema), 4);
                (Just(schema), documents)
            })
    ) {
        let texts: Vec<Vec<u8>> = documents.iter().map(Json::to_bytes).collect();
        let [a, b, c, _] = &texts[..] else { unreachable!() };
        for ancestor in &texts {
            check_laws(|values| merge_three_way(&schema, ancestor, values), [a, b, c])?;
        }
    }
}

/// Random documents seldom share a part with the ancestor; these often do.
#[test]
fn the_laws_hold_for_every_fixed_ancestor_among_similar_documents() {
    let texts = [
        r#"{}"#,
        r#"{"a":{}}"#,
        r#"{"a":{"x":1}}"#,
        r#"{"a":{"x":2}}"#,
        r#"{"a":{"m":1}}"#,
        r#"{"a":{"m":2,"x":1}}"#,
        r#"{"a":{"d":{}}}"#,
        r#"{"a":{"d":{"x":1}}}"#,
        r#"{"a":{"d":{"x":1},"x":1}}"#,
        r#"{"a":{"d":{"x":2},"x":1}}"#,
        r#"{"a":{"x":{"y":1}}}"#,
        r#"{"a":{"$at":{"x":1}}}"#,
    ]
    .map(|text| text.as_bytes().to_vec());
    for params in ["", NESTED] {
        let schema = Schema::parse(params.as_bytes()).unwrap();
        for ancestor in &texts {
            let merged = |values: &[&[u8]]| merge_three_way(&schema, ancestor, values);
            for (i, a) in texts.iter().enumerate() {
                for (j, b) in texts.iter().enumerate().skip(i) {
                    for c in &texts[j..] {
                        check_laws(merged, [a, b, c]).unwrap();
                    }
                }
            }
        }
    }
}

fn check_laws(
    merged: impl Fn(&[&[u8]]) -> Result<Vec<u8>, String>,
    [a, b, c]: [&Vec<u8>; 3],
) -> Result<(), TestCaseError> {
    // Where siblings are kept there is no value to merge on, and the reason is the same in any order.
    let all = merged(&[a, b, c]);
    for order in [[a, c, b], [b, a, c], [b, c, a], [c, a, b], [c, b, a]] {
        prop_assert_eq!(&merged(&order.map(Vec::as_slice)), &all);
    }
    for (one, other, third) in [(a, b, c), (b, c, a), (a, c, b)] {
        if let Ok(two) = merged(&[one, other]) {
            prop_assert_eq!(&merged(&[&two, third]), &all);
        }
    }
    for one in [a, &spaced(a)] {
        prop_assert_eq!(&merged(&[one, one]), &Ok(one.clone()));
    }
    if let Ok(all) = &all {
        for one in [&all[..], a, &spaced(b)] {
            prop_assert_eq!(&merged(&[all, one]), &Ok(all.clone()));
        }
    }
    Ok(())
}
