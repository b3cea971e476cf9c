//! Decodes a document.
//!
//! Invariant: whatever the bytes, the result has sorted stamps, distinct names and a bounded depth.

use super::format::{
    ADD, AS_SHOWN, AS_TEXT, Damaged, FIELDS, FIRST_FORMAT, FORMAT, HAS_CHILDREN, HAS_CHOICE,
    HAS_CONFLICT, HAS_FINGERPRINT, HAS_INTENTS, HAS_LINEAGE, HAS_MOVE, HAS_OWN_DOCUMENTS, HAS_RULE,
    INHERITS_ADDITION, INHERITS_VALUE, IS_DECIDED, IS_PLAIN, IS_SHOWN, IS_SPARE, IS_WAITING, KEYED,
    ON_ALL, ON_LISTED_WITH_FLAGS, ON_OWN_SAVE, REMOVE, REPLACE, SET, StampsHeader, Summary,
    shown_members,
};
use crate::deferral::Deferral;
use crate::node::{
    Addition, FieldNode, FieldValue, GROUND, Intent, MemberMove, RuleChoice, Stamp, find,
};
use crate::seen::{SaveActor, SaveDot, SeenSaves};
use crate::split::{Name, Split};
use rejoin_json::{DEPTH_MAX, Json};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

struct Reader<'a> {
    rest: &'a [u8],
    /// Each as a stamp that rests on its own save.
    saves: Vec<Stamp<()>>,
}

pub fn summary(stamps: &[u8]) -> Result<Summary, Damaged> {
    let mut reader = Reader::new(stamps);
    let (header, flags, fingerprint) = reader.header().ok_or(Damaged)?;
    let actors = reader.actors().ok_or(Damaged)?;
    Ok(Summary {
        is_plain: flags & IS_PLAIN != 0,
        has_conflict: flags & HAS_CONFLICT != 0,
        decided_by: header.rule.filter(|_| flags & IS_DECIDED != 0),
        fingerprint,
        lineage: header.lineage,
        actors: actors
            .iter()
            .filter(|(_, saves)| *saves > 0)
            .map(|(last, _)| last.actor)
            .collect(),
    })
}

pub fn decode<'a>(
    value: Option<&'a [u8]>,
    stamps: &'a [u8],
) -> Result<
    (
        StampsHeader,
        SeenSaves,
        BTreeMap<SaveDot, Deferral>,
        FieldNode<'a>,
    ),
    Damaged,
> {
    let shown = value.map(Json::parse).transpose().map_err(|_| Damaged)?;
    let mut reader = Reader::new(stamps);
    let (header, flags, _) = reader.header().ok_or(Damaged)?;
    let clock = reader.saves().ok_or(Damaged)?;
    let deferred = reader.list(|reader| reader.deferral(flags & HAS_OWN_DOCUMENTS != 0));
    let deferred = deferred.ok_or(Damaged)?;
    let root = reader.node(
        &[GROUND].into(),
        &mut shown.iter().map(|json| (Name::default(), json)),
        0,
    );
    Ok((
        header,
        clock,
        deferred.into_iter().collect(),
        root.filter(|_| reader.rest.is_empty()).ok_or(Damaged)?,
    ))
}

impl<'a> Reader<'a> {
    fn new(rest: &'a [u8]) -> Self {
        Self {
            rest,
            saves: Vec::new(),
        }
    }

    /// Also returns the flags and the fingerprint.
    fn header(&mut self) -> Option<(StampsHeader, u8, Option<u64>)> {
        let format = self
            .byte()
            .filter(|format| [FIRST_FORMAT, FORMAT].contains(format))?;
        let flags = self.byte()?;
        let mut number_if = |flag| match flags & flag {
            0 => Some(None),
            _ => self.number().map(Some),
        };
        let rule = number_if(HAS_RULE)?;
        let fingerprint = number_if(HAS_FINGERPRINT)?;
        let header = StampsHeader {
            is_renewed: format == FORMAT,
            rule,
            lineage: number_if(HAS_LINEAGE)?,
        };
        Some((header, flags, fingerprint))
    }

    /// Each actor's last dot, with the number of its saves that follow.
    fn actors(&mut self) -> Option<Vec<(SaveDot, u64)>> {
        let actors = self.list(|reader| Some((reader.counted()?, reader.number()?)))?;
        actors
            .is_sorted_by(|a, b| a.0.actor < b.0.actor)
            .then_some(actors)
    }

    /// Returns the clock.
    fn saves(&mut self) -> Option<SeenSaves> {
        let save = |dot, at_ms| Stamp {
            dot,
            at_ms,
            rests_on: [dot].into(),
            is_waiting: false,
            ceded: None,
            content: (),
        };
        let mut clock = SeenSaves::default();
        let mut at_ms = 0u64;
        self.saves.push(save(GROUND, 0));
        for (last, count) in self.actors()? {
            clock.advance(last);
            let mut dot = SaveDot { counter: 0, ..last };
            for _ in 0..count {
                dot.counter = dot
                    .counter
                    .checked_add(self.number().filter(|distance| *distance > 0)?)?;
                let later_ms = self.number()?;
                at_ms = at_ms.wrapping_add((later_ms >> 1) ^ (later_ms & 1).wrapping_neg());
                self.saves.push(save(dot, at_ms));
            }
        }
        Some(clock)
    }

    fn deferral(&mut self, has_own: bool) -> Option<(SaveDot, Deferral)> {
        let &Stamp { dot, at_ms, .. } = self.save()?;
        let seen = SeenSaves {
            clock: self
                .list(Self::counted)?
                .iter()
                .map(|last| (last.actor, last.counter))
                .collect(),
            dots: self.list(Self::counted)?.into_iter().collect(),
        };
        let own = if has_own { self.text()? } else { "" };
        let own = (!own.is_empty()).then(|| own.into());
        Some((dot, Deferral { at_ms, seen, own }))
    }

    fn node<'j>(
        &mut self,
        containers: &Rc<[SaveDot]>,
        members: &mut dyn Iterator<Item = (Name<'a>, &'j Json<'a>)>,
        depth: usize,
    ) -> Option<FieldNode<'a>>
    where
        'a: 'j,
    {
        let flags = self.byte().filter(|_| depth <= DEPTH_MAX)?;
        let (name, shown) = match flags & IS_SHOWN {
            0 => (self.text()?.into(), None),
            _ => members.next().map(|(name, json)| (name, Some(json)))?,
        };
        let mut node = FieldNode {
            name,
            ..FieldNode::default()
        };
        node.additions = match flags & INHERITS_ADDITION {
            0 => self.stamps(containers, |reader| {
                [Addition::Written, Addition::Implied]
                    .get(usize::from(reader.byte()?))
                    .copied()
            })?,
            _ => self.inherited(*containers.first()?, Addition::Written)?,
        };
        let mut unused = shown;
        node.values = match flags & INHERITS_VALUE {
            0 => self.stamps(
                &node.additions.iter().map(|stamp| stamp.dot).collect(),
                |reader| match reader.byte()? {
                    AS_SHOWN => unused.take().cloned().map(FieldValue::Whole),
                    AS_TEXT => Json::parse(reader.text()?.as_bytes())
                        .ok()
                        .map(FieldValue::Whole),
                    tag => reader.split(tag).map(FieldValue::Parts),
                },
            )?,
            _ => self.inherited(
                node.additions.first()?.dot,
                FieldValue::Whole(shown?.clone()),
            )?,
        };
        if flags & HAS_MOVE != 0 {
            let &Stamp { dot, at_ms, .. } = self.save()?;
            node.moved = Some(MemberMove { at_ms, dot });
        }
        if flags & HAS_CHOICE != 0 {
            let among = self.dots()?;
            let value = match self.byte()? {
                AS_SHOWN => shown?.clone(),
                AS_TEXT => Json::parse(self.text()?.as_bytes()).ok()?,
                _ => return None,
            };
            node.choice = Some(Box::new(RuleChoice { value, among }));
        }
        if flags & HAS_INTENTS != 0 {
            node.intents
                .extend(self.list(|reader| Some((reader.save()?.dot, reader.intent()?)))?);
        }
        if flags & HAS_CHILDREN != 0 {
            let values = node.values.iter().map(|stamp| stamp.dot).collect();
            let members = shown_members(&node, shown);
            let shown_count = members.len();
            let mut members = members.into_iter();
            node.children = self.list(|reader| reader.node(&values, &mut members, depth + 1))?;
            let count = node.children.len();
            let has_own_names = shown_count - members.len() < count;
            if has_own_names
                && BTreeSet::from_iter(node.children.iter().map(|child| &child.name)).len() < count
            {
                return None;
            }
        }
        Some(node)
    }

    fn inherited<T>(&self, dot: SaveDot, content: T) -> Option<Vec<Stamp<T>>> {
        let save = find(&self.saves, dot)?;
        Some(vec![Stamp {
            dot,
            at_ms: save.at_ms,
            rests_on: Rc::clone(&save.rests_on),
            is_waiting: false,
            ceded: None,
            content,
        }])
    }

    fn stamps<T>(
        &mut self,
        all: &Rc<[SaveDot]>,
        mut content: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<Stamp<T>>> {
        let stamps = self.list(|reader| {
            let number = reader.number()?;
            let save = reader
                .saves
                .get(usize::try_from(number >> 2).ok()?)?
                .clone();
            let flags = if number & 3 == ON_LISTED_WITH_FLAGS {
                reader.byte()?
            } else {
                0
            };
            let rests_on = match number & 3 {
                ON_OWN_SAVE => save.rests_on,
                ON_ALL => Rc::clone(all),
                _ => reader.dots()?.into(),
            };
            Some(Stamp {
                dot: save.dot,
                at_ms: save.at_ms,
                rests_on,
                is_waiting: flags & IS_WAITING != 0,
                ceded: match flags & IS_SPARE {
                    0 => None,
                    _ => Some(reader.dots()?.into()),
                },
                content: content(reader)?,
            })
        })?;
        stamps.is_sorted_by(|a, b| a.dot < b.dot).then_some(stamps)
    }

    fn intent(&mut self) -> Option<Intent> {
        match self.byte()? {
            ADD => Some(Intent::Add),
            REMOVE => Some(Intent::Remove),
            REPLACE => Some(Intent::Replace),
            tag => self.split(tag).map(Intent::Enter),
        }
    }

    fn split(&mut self, tag: u8) -> Option<Split> {
        match tag {
            FIELDS => Some(Split::Fields),
            SET => Some(Split::Set),
            KEYED => Some(Split::Keyed(self.text()?.into())),
            _ => None,
        }
    }

    fn dots(&mut self) -> Option<Vec<SaveDot>> {
        self.list(|reader| Some(reader.save()?.dot))
            .filter(|dots| dots.is_sorted_by(|a, b| a < b))
    }

    fn save(&mut self) -> Option<&Stamp<()>> {
        let index = usize::try_from(self.number()?).ok()?;
        self.saves.get(index)
    }

    fn counted(&mut self) -> Option<SaveDot> {
        Some(SaveDot {
            actor: SaveActor(self.number()?, self.number()?),
            counter: self.number()?,
        })
    }

    /// Each item takes a byte at least, so a false count ends with the input.
    fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = self.number()?;
        let mut items = Vec::with_capacity(count.min(u8::MAX.into()) as usize);
        for _ in 0..count {
            items.push(read(self)?);
        }
        Some(items)
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = usize::try_from(self.number()?).ok()?;
        str::from_utf8(self.rest.split_off(..length)?).ok()
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn byte(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }
}
