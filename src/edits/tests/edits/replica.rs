//! One copy of a document.
//!
//! Invariant: each step loads and stores it, and checks that the stored form loses nothing.

use rejoin_edits::{
    Document, DocumentEdit, DocumentError, Layout, LostChange, MergeScratch, OrderedEdit, Save,
    SaveActor, SaveDot, Saved, SeenSaves, StoredDocument,
};
use rejoin_json::Json;

/// Whose choices the replicas keep.
pub const RULE: u64 = 7;

#[derive(Debug, Clone)]
pub struct Replica {
    pub actor: SaveActor,
    pub layout: Layout,
    pub stored: StoredDocument,
    pub now_ms: u64,
    /// Otherwise it stores what 0.5.0 reads.
    pub is_renewed: bool,
    pub is_ordered: bool,
}

/// What a writer holds.
#[derive(Debug, Clone, Default)]
pub struct Base {
    pub documents: Vec<String>,
    pub seen: SeenSaves,
}

impl Replica {
    pub fn new(node: u64, layout: &str) -> Self {
        let layout = Layout::parse(layout.as_bytes()).unwrap();
        let stored = store(Document::default(), &layout);
        Self {
            actor: SaveActor(node, 1),
            layout,
            stored,
            now_ms: 1_800_000_000_000,
            is_renewed: true,
            is_ordered: false,
        }
    }

    pub fn of_first_format(node: u64, layout: &str) -> Self {
        Self {
            is_renewed: false,
            ..Self::new(node, layout)
        }
    }

    pub fn load(&self) -> Document<'_> {
        let mut document = load(&self.stored);
        document.follow_rule(Some(RULE));
        if self.is_renewed {
            document.renew(&self.layout);
        }
        document
    }

    /// Why a node would refuse this save, if no rule decides anything.
    pub fn refusal(&self, base: &Base, to: &str) -> Option<DocumentError> {
        let shown = self.read();
        let [from, siblings] =
            [base, &shown].map(|base| Vec::from_iter(base.documents.iter().map(|text| json(text))));
        let save = Save {
            dot: SaveDot {
                actor: SaveActor(9, 9),
                counter: 1,
            },
            at_ms: self.now_ms,
            seen: &base.seen,
            has_rule_changed: false,
            is_ordered: self.is_ordered,
        };
        let edit = DocumentEdit {
            from: &from,
            to: Some(&json(to)),
            siblings: &siblings,
        };
        self.load().save(save, edit, &self.layout).err()
    }

    pub fn read(&self) -> Base {
        let mut document = self.load();
        let documents = variants(&mut document, &self.layout)
            .iter()
            .map(Json::compact)
            .collect();
        Base {
            documents,
            seen: document.clock().clone(),
        }
    }

    /// The writer goes on from `to`.
    pub fn save(&mut self, base: &mut Base, to: Option<&str>) -> Saved {
        self.save_then(base, to, |_, _, _| {})
    }

    pub fn save_then(
        &mut self,
        base: &mut Base,
        to: Option<&str>,
        then: impl FnOnce(&mut Document, Save, &Layout),
    ) -> Saved {
        self.now_ms += 60_000;
        let from = Vec::from_iter(base.documents.iter().map(|text| json(text)));
        let new = to.map(json);
        let mut document = self.load();
        let counter = document.clock().clock.get(&self.actor).unwrap_or(&0) + 1;
        let dot = SaveDot {
            actor: self.actor,
            counter,
        };
        let save = Save {
            dot,
            at_ms: self.now_ms,
            seen: &base.seen,
            has_rule_changed: false,
            is_ordered: self.is_ordered,
        };
        let saved = document
            .save(
                save,
                DocumentEdit {
                    siblings: &[],
                    from: &from,
                    to: new.as_ref(),
                },
                &self.layout,
            )
            .unwrap();
        then(&mut document, save, &self.layout);
        base.seen = document.seen_after(base.seen.clone(), dot);
        self.stored = store(document, &self.layout);
        base.documents = Vec::from_iter(to.map(str::to_owned));
        saved
    }

    /// Makes a three-way save, after which the writer goes on from `to`. `finish` gets the merged document, and its rival if it has one.
    pub fn save_in_order(
        &mut self,
        base: &mut Base,
        to: &str,
        upgrade: impl Fn(&str) -> String,
        finish: impl FnOnce(String, Option<String>) -> String,
    ) -> Result<Saved, DocumentError> {
        self.now_ms += 60_000;
        let stored = self.stored.value.as_deref().map(&upgrade);
        let from = base.documents.first().map(|it| upgrade(it));
        let new = upgrade(to);
        let sides = stored
            .iter()
            .zip(&from)
            .next()
            .map(|(stored, from)| [json(stored), json(from)]);
        let scratch = MergeScratch::default();
        let mut document = self.load();
        let counter = document.clock().clock.get(&self.actor).unwrap_or(&0) + 1;
        let dot = SaveDot {
            actor: self.actor,
            counter,
        };
        let save = Save {
            dot,
            at_ms: self.now_ms,
            seen: &base.seen,
            has_rule_changed: false,
            is_ordered: true,
        };
        let edit = OrderedEdit {
            stored_and_from: sides.as_ref().map(<[_; 2]>::each_ref),
            to: &json(&new),
            is_from_defaults: base.seen == SeenSaves::default(),
            supplied: &[],
        };
        let (saved, rival) = document.save_in_order(save, edit, &self.layout, &scratch)?;
        let seen = document.seen_after(base.seen.clone(), dot);
        let merged = store(document, &self.layout);
        let finished = finish(merged.value.clone().unwrap(), rival.map(|it| it.compact()));
        let mut document = load(&merged);
        document.amend((dot, self.now_ms), &json(&finished), &self.layout)?;
        self.stored = store(document, &self.layout);
        *base = Base {
            documents: vec![to.to_owned()],
            seen,
        };
        Ok(saved)
    }

    /// Saves as a writer who is up to date.
    pub fn update(&mut self, to: &str) -> Saved {
        self.save(&mut self.read(), Some(to))
    }

    pub fn join(&mut self, other: &Self) -> Vec<LostChange> {
        let mut document = self.load();
        let voided = document.join(other.load());
        self.stored = store(document, &self.layout);
        voided
    }

    /// Saves the document unchanged, after ending its conflicts in favour of `winner`.
    pub fn end_conflicts(&mut self, winner: &str, before_ms: u64) -> Vec<LostChange> {
        let mut document = self.load();
        let lost = document.end_old_conflicts(&json(winner), &self.layout, before_ms);
        self.stored = store(document, &self.layout);
        self.update(winner);
        lost
    }
}

pub fn json(text: &str) -> Json<'_> {
    Json::parse(text.as_bytes()).unwrap()
}

pub fn load(stored: &StoredDocument) -> Document<'_> {
    Document::load(stored.value.as_deref().map(str::as_bytes), &stored.stamps).unwrap()
}

pub fn variants<'a>(document: &mut Document<'a>, layout: &Layout) -> Vec<Json<'a>> {
    document.view(layout).map_or_else(Vec::new, |view| {
        (0..view.variants())
            .map(|index| view.variant(index).0)
            .collect()
    })
}

fn store(mut document: Document, layout: &Layout) -> StoredDocument {
    let stored = document.store(layout, usize::MAX);
    assert_eq!(load(&stored), document);
    stored
}
