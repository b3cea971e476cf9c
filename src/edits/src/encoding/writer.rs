//! Encodes a document that has been pruned.

use super::format::{
    ADD, AS_SHOWN, AS_TEXT, FIELDS, FIRST_FORMAT, FORMAT, HAS_CHILDREN, HAS_CHOICE, HAS_CONFLICT,
    HAS_FINGERPRINT, HAS_INTENTS, HAS_LINEAGE, HAS_MOVE, HAS_OWN_DOCUMENTS, HAS_RULE,
    INHERITS_ADDITION, INHERITS_VALUE, IS_DECIDED, IS_PLAIN, IS_SHOWN, IS_SPARE, IS_WAITING, KEYED,
    ON_ALL, ON_LISTED, ON_LISTED_WITH_FLAGS, ON_OWN_SAVE, REMOVE, REPLACE, SET, StampsHeader,
    StoredDocument, saves, shown_members,
};
use crate::deferral::Deferral;
use crate::node::{Addition, FieldNode, FieldValue, GROUND, Intent, Stamp, dots};
use crate::seen::{SaveActor, SaveDot, SeenSaves};
use crate::split::Split;
use crate::view::View;
use rejoin_json::Json;
use std::collections::BTreeMap;

struct Writer {
    bytes: Vec<u8>,
    /// A dot is written as its index here.
    saves: Vec<SaveDot>,
}

/// `decided` is what a reader has got, if the resolver was asked.
pub fn encode<'a>(
    header: StampsHeader,
    (clock, deferred, root): (&SeenSaves, &BTreeMap<SaveDot, Deferral>, &FieldNode),
    view: Option<&View<'_, 'a>>,
    decided: Option<&Json<'a>>,
    value_bytes_max: usize,
) -> StoredDocument {
    let mut shown = view.map(|view| decided.cloned().unwrap_or_else(|| view.variant(0).0));
    let mut value = shown.as_ref().map(Json::compact);
    let document_bytes = value.as_ref().map_or(0, String::len);
    let fits = document_bytes <= value_bytes_max;
    if !fits {
        shown = None;
        value = Some("{}".to_owned());
    }
    let variants = view.map_or(0, View::variants);
    let is_plain = fits && view.is_none_or(|view| !view.has_rivals);
    let rule = header.rule.filter(|_| header.is_renewed && !is_plain);
    let is_decided = rule.is_some()
        && fits
        && view.is_some_and(|view| decided.is_some() || variants == 1 && !view.has_rival_parts);
    let has_conflict = variants > 1 || view.is_some_and(View::has_choices);
    let fingerprint = shown
        .iter()
        .find(|_| header.is_renewed)
        .map(Json::fingerprint);
    let saves = saves(deferred, root);
    let has_own = deferred.values().any(|it| it.own.is_some());
    let mut writer = Writer {
        bytes: vec![
            if header.is_renewed {
                FORMAT
            } else {
                FIRST_FORMAT
            },
            flag(is_plain, IS_PLAIN)
                | flag(has_conflict, HAS_CONFLICT)
                | flag(rule.is_some(), HAS_RULE)
                | flag(is_decided, IS_DECIDED)
                | flag(fingerprint.is_some(), HAS_FINGERPRINT)
                | flag(header.lineage.is_some(), HAS_LINEAGE)
                | flag(has_own, HAS_OWN_DOCUMENTS),
        ],
        saves: [GROUND].into_iter().chain(saves.keys().copied()).collect(),
    };
    for number in rule.into_iter().chain(fingerprint).chain(header.lineage) {
        writer.number(number);
    }
    writer.saves(clock, &saves);
    writer.list(deferred.iter(), |writer, (dot, deferral)| {
        writer.dot(dot);
        writer.list(deferral.seen.clock.iter(), |writer, (actor, count)| {
            writer.counted(*actor, *count)
        });
        writer.list(deferral.seen.dots.iter(), |writer, dot| {
            writer.counted(dot.actor, dot.counter)
        });
        if has_own {
            writer.text(deferral.own.as_deref().unwrap_or_default());
        }
    });
    writer.node(root, &[GROUND], shown.as_ref());
    StoredDocument {
        value,
        stamps: writer.bytes,
        document_bytes,
        variants,
        unchosen_variants: variants + view.map_or(0, |view| view.chosen_away),
    }
}

impl Writer {
    /// The clock with the number of each actor's saves, and then those saves, each as its distance from the one before.
    fn saves(&mut self, clock: &SeenSaves, saves: &BTreeMap<SaveDot, u64>) {
        let mut named = BTreeMap::from_iter(clock.clock.keys().map(|actor| (*actor, 0)));
        saves
            .keys()
            .for_each(|dot| *named.entry(dot.actor).or_default() += 1);
        self.list(named.into_iter(), |writer, (actor, saves)| {
            writer.counted(actor, clock.count_of(actor));
            writer.number(saves);
        });
        let mut last = GROUND;
        let mut last_ms = 0;
        for (dot, at_ms) in saves {
            self.number(
                dot.counter
                    - if dot.actor == last.actor {
                        last.counter
                    } else {
                        0
                    },
            );
            let later_ms = at_ms.wrapping_sub(last_ms).cast_signed();
            self.number(((later_ms << 1) ^ (later_ms >> 63)).cast_unsigned());
            last = *dot;
            last_ms = *at_ms;
        }
    }

    fn node(&mut self, node: &FieldNode, containers: &[SaveDot], shown: Option<&Json>) {
        let additions = dots(&node.additions);
        let is_shown = |value: &&Stamp<FieldValue>| matches!((&value.content, shown), (FieldValue::Whole(own), Some(shown)) if own.is_identical(shown));
        let shown_value = node.values.iter().find(is_shown).map(|value| value.dot);
        let flags = flag(shown.is_some(), IS_SHOWN)
            | flag(
                inherits(&node.additions, containers)
                    && node.additions[0].content == Addition::Written,
                INHERITS_ADDITION,
            )
            | flag(
                inherits(&node.values, &additions) && shown_value.is_some(),
                INHERITS_VALUE,
            )
            | flag(!node.intents.is_empty(), HAS_INTENTS)
            | flag(!node.children.is_empty(), HAS_CHILDREN)
            | flag(node.moved.is_some(), HAS_MOVE)
            | flag(node.choice.is_some(), HAS_CHOICE);
        self.bytes.push(flags);
        if flags & IS_SHOWN == 0 {
            self.text(&node.name);
        }
        if flags & INHERITS_ADDITION == 0 {
            self.list(node.additions.iter(), |writer, addition| {
                writer.stamp(addition, containers);
                writer
                    .bytes
                    .push(u8::from(addition.content == Addition::Implied));
            });
        }
        if flags & INHERITS_VALUE == 0 {
            self.list(node.values.iter(), |writer, value| {
                writer.stamp(value, &additions);
                match &value.content {
                    FieldValue::Parts(split) => writer.split(split),
                    FieldValue::Whole(_) if shown_value == Some(value.dot) => {
                        writer.bytes.push(AS_SHOWN)
                    }
                    FieldValue::Whole(json) => {
                        writer.bytes.push(AS_TEXT);
                        writer.text(&json.compact());
                    }
                }
            });
        }
        if let Some(moved) = node.moved {
            self.dot(&moved.dot);
        }
        if let Some(choice) = &node.choice {
            self.list(choice.among.iter(), Self::dot);
            if shown.is_some_and(|shown| shown.is_identical(&choice.value)) {
                self.bytes.push(AS_SHOWN);
            } else {
                self.bytes.push(AS_TEXT);
                self.text(&choice.value.compact());
            }
        }
        if flags & HAS_INTENTS != 0 {
            self.list(node.intents.iter(), |writer, (dot, intent)| {
                writer.dot(dot);
                match intent {
                    Intent::Add => writer.bytes.push(ADD),
                    Intent::Remove => writer.bytes.push(REMOVE),
                    Intent::Replace => writer.bytes.push(REPLACE),
                    Intent::Enter(split) => writer.split(split),
                }
            });
        }
        if flags & HAS_CHILDREN != 0 {
            let values = dots(&node.values);
            let mut members = shown_members(node, shown).into_iter().peekable();
            self.list(node.children.iter(), |writer, child| {
                let member = members.next_if(|(name, _)| *name == child.name);
                writer.node(child, &values, member.map(|(_, member)| member));
            });
        }
    }

    fn stamp<T>(&mut self, stamp: &Stamp<T>, all: &[SaveDot]) {
        let number = self.index(stamp.dot) << 2;
        let flags = flag(stamp.is_waiting, IS_WAITING) | flag(stamp.is_spare(), IS_SPARE);
        if flags != 0 {
            self.number(number | ON_LISTED_WITH_FLAGS);
            self.bytes.push(flags);
            self.list(stamp.rests_on.iter(), Self::dot);
            if let Some(ceded) = &stamp.ceded {
                self.list(ceded.iter(), Self::dot);
            }
        } else if *stamp.rests_on == *all {
            self.number(number | ON_ALL);
        } else if *stamp.rests_on == [stamp.dot] {
            self.number(number | ON_OWN_SAVE);
        } else {
            self.number(number | ON_LISTED);
            self.list(stamp.rests_on.iter(), Self::dot);
        }
    }

    fn split(&mut self, split: &Split) {
        match split {
            Split::Fields => self.bytes.push(FIELDS),
            Split::Set => self.bytes.push(SET),
            Split::Keyed(id) => {
                self.bytes.push(KEYED);
                self.text(id);
            }
        }
    }

    fn index(&self, dot: SaveDot) -> u64 {
        self.saves.partition_point(|save| *save < dot) as u64
    }

    fn dot(&mut self, dot: &SaveDot) {
        self.number(self.index(*dot));
    }

    fn counted(&mut self, actor: SaveActor, count: u64) {
        [actor.0, actor.1, count]
            .into_iter()
            .for_each(|number| self.number(number));
    }

    fn list<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        self.number(items.len() as u64);
        items.for_each(|item| write(self, item));
    }

    fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.bytes.extend(text.as_bytes());
    }

    fn number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.bytes.push(number as u8);
    }
}

fn inherits<T>(stamps: &[Stamp<T>], above: &[SaveDot]) -> bool {
    matches!(stamps, [only] if above.first() == Some(&only.dot) && *only.rests_on == [only.dot] && !only.is_waiting && !only.is_spare())
}

fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}
