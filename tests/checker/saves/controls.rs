//! A right history of a list, and for each rule one change to it that breaks the rule.

use super::editor::{Editor, Intent};
use super::history::{Entry, Fate, Lifetime, List, ListHistory, Read};
use super::rules::Anomaly;

const REMOVE_FIRST: Intent = Intent::Put {
    adds: false,
    removes: Some(0),
    lifetime: Lifetime::Endless,
    is_conditional: true,
};

fn read(items: &[usize], saves: &[usize]) -> Entry {
    Entry::Read(Read {
        time: 0..0,
        list: List {
            items: items.iter().copied().collect(),
            saves: saves.iter().copied().collect(),
        },
        is_settled: true,
    })
}

fn save(editor: &Editor<()>, intent: Intent, index: usize, fate: Fate) -> Entry {
    let (mut save, ()) = editor.prepare(intent, index).expect("a save");
    save.fate = fate;
    save.is_calm = true;
    Entry::Save(save)
}

/// Two lists become siblings. A client reads both, and removes the item of the first.
fn judge(fate: Fate, later: &[Entry]) -> Result<usize, Anomaly> {
    let mut editor = Editor::default();
    let anew = Intent::PutAnew(Lifetime::Endless);
    let mut entries = vec![
        save(&editor, anew, 0, Fate::Alone),
        save(&editor, anew, 1, Fate::Beside),
        read(&[0, 1], &[0, 1]),
    ];
    let both = List {
        items: [0, 1].into(),
        saves: [0, 1].into(),
    };
    editor.on_read(2, both, ());
    entries.push(save(&editor, REMOVE_FIRST, 3, fate));
    entries.extend_from_slice(later);
    let history = ListHistory {
        entries,
        skew_ms: 0,
    };
    history.judge().map_err(|(anomaly, _)| anomaly)
}

#[test]
fn each_rule_of_a_list_is_broken_by_a_history_made_for_it() {
    let all = [0, 1, 3];
    assert_eq!(judge(Fate::Alone, &[read(&[1], &all)]), Ok(3));
    let revived = [read(&[0, 1], &all)];
    assert_eq!(judge(Fate::Alone, &revived), Err(Anomaly::Revived));
    assert_eq!(judge(Fate::Alone, &[read(&[], &all)]), Err(Anomaly::Lost));
    assert_eq!(judge(Fate::ConditionFailed, &[]), Err(Anomaly::Refused));
    assert_eq!(judge(Fate::NotStored, &[]), Err(Anomaly::Refused));
    let changed = [read(&[1], &all), read(&[1], &[3])];
    assert_eq!(judge(Fate::Alone, &changed), Err(Anomaly::Changed));
}

#[test]
fn merge_with_what_its_client_had_seen_excuses_nothing() {
    let merged = List {
        items: [0, 1].into(),
        saves: [0, 1, 3].into(),
    };
    let revived = [read(&[0, 1], &[0, 1, 3])];
    assert_eq!(judge(Fate::Merged(merged), &revived), Err(Anomaly::Revived));
}
