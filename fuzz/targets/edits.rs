//! A resolver's layout, the two documents of a save, and a stored value with its stamps, each after a line feed.

use rejoin_core::limits::VALUE_BYTES_MAX;
use rejoin_edits::{Document, DocumentEdit, Layout, Save, SaveActor, SaveDot, Summary};
use rejoin_json::Json;

const LAYOUT: &str = r#"{"fields":{"i":{"by":"k","items":"latest"},"t":"set"},"others":"auto"}"#;
const FROM: &str = r#"{"i":[{"k":1,"n":1},{"k":2}],"t":[1,2],"o":{"a":null}}"#;
const TO: &str = r#"{"i":[{"k":3},{"k":1,"n":2}],"t":[2,3],"o":{"a":{"b":1}}}"#;

pub fn run(bytes: &[u8]) {
    let parts = Vec::from_iter(bytes.splitn(5, |byte| *byte == b'\n'));
    let [layout, from, to, value, stamps] = parts[..] else {
        return;
    };
    let layout = Layout::parse(layout).unwrap_or_default();
    assert_eq!(
        Layout::parse(layout.to_string().as_bytes()).as_ref(),
        Ok(&layout)
    );
    let from = Vec::from_iter(Json::parse(from));
    let to = Json::parse(to).ok();
    let edit = || DocumentEdit {
        siblings: &[],
        from: &from,
        to: to.as_ref(),
    };

    if let Some(created) = saved(
        Document::default(),
        1,
        DocumentEdit {
            siblings: &[],
            from: &[],
            to: from.first(),
        },
        &layout,
    ) && let Some(mut edited) = saved(created, 2, edit(), &layout)
    {
        let stored = edited.store(&layout, VALUE_BYTES_MAX);
        let mut loaded = Document::load(stored.value.as_deref().map(str::as_bytes), &stored.stamps)
            .expect("what a save stores can be read");
        assert_eq!(loaded.store(&layout, VALUE_BYTES_MAX), stored);
    }

    let summary = Summary::read(stamps);
    if let Ok(mut document) = Document::load((!value.is_empty()).then_some(value), stamps) {
        summary.expect("whole stamps have a summary");
        if let Some(edited) = saved(document.clone(), u64::MAX, edit(), &layout) {
            document.join(edited);
        }
        document.store(&layout, VALUE_BYTES_MAX);
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let layout = Layout::parse(LAYOUT.as_bytes()).expect("a layout");
    let from = [Json::parse(FROM.as_bytes()).expect("JSON")];
    let to = Json::parse(TO.as_bytes()).expect("JSON");
    let save = |document, actor, from, to| {
        saved(
            document,
            actor,
            DocumentEdit {
                siblings: &[],
                from,
                to,
            },
            &layout,
        )
        .expect("a save")
    };
    let created = save(Document::default(), 1, &[], from.first());
    let edited = save(created.clone(), 2, &from, Some(&to));
    let deleted = save(created.clone(), 2, &[], None);
    let mut rivals = save(Document::default(), 3, &[], from.first());
    rivals.join(edited.clone());
    Vec::from([created, edited, deleted, rivals].map(|mut document| {
        let stored = document.store(&layout, VALUE_BYTES_MAX);
        let value = stored.value.unwrap_or_default();
        [
            format!("{LAYOUT}\n{FROM}\n{TO}\n{value}\n").into_bytes(),
            stored.stamps,
        ]
        .concat()
    }))
}

fn saved<'a>(
    mut document: Document<'a>,
    actor: u64,
    edit: DocumentEdit<'_, 'a>,
    layout: &Layout,
) -> Option<Document<'a>> {
    document.renew(layout);
    let seen = document.clock().clone();
    let dot = SaveDot {
        actor: SaveActor(actor, 1),
        counter: 1,
    };
    document
        .save(
            Save {
                dot,
                at_ms: 7,
                seen: &seen,
                has_rule_changed: true,
                is_ordered: false,
            },
            edit,
            layout,
        )
        .ok()?;
    Some(document)
}
