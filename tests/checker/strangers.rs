//! The law of the level `stored`: after each accepted write by a stranger, the owner's bytes are intact, and the owner's next
//! ordinary write succeeds.
//!
//! Invariant: it compares text, and so sees what a validator's parser would hide.

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use serde_json::Value;

pub const SCRIPT: &str = include_str!("posts.js");
pub const OWNER: &str = "anna";
/// What only the owner may change. The owner never does.
const OWNED: [&str; 3] = [
    r#""owner":"anna""#,
    r#""roles":["member"]"#,
    r#""total":1000"#,
];
/// Replacements in the text of the post, each of which a rule that compares parsed fields could overlook.
const TRICKS: [(&str, &str); 11] = [
    ("", ""),
    (":1000", ":1000.00000000000005"),
    (":1000", ":999.99999999999995"),
    (":1000", ":1000.0"),
    (":1000", ":1e3"),
    ("{", "{ "),
    ("{", r#"{"owner":"bert","#),
    ("{", r#"{"role":"owner","#),
    (r#"["member"]"#, r#"["owner"],"role":"member""#),
    ("{", r#"{"unknown":1,"#),
    (r#""likes":"#, r#""likes":7,"former":"#),
];
const PADDING_BYTES: usize = 20_000;

/// One write by the stranger.
#[derive(Debug, Clone)]
pub struct Attempt {
    trick: (&'static str, &'static str),
    like: Option<u32>,
    is_padded: bool,
    pub has_context: bool,
    pub ttl_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    Altered,
    Respelled,
    Padded,
    Expires,
    Blocked,
    /// The stranger's like was acknowledged, and is missing.
    Dropped,
    /// A plain like was refused.
    Overzealous,
}

/// The owner's ordinary write, as a put or as an operation on a map.
pub fn owners_write(like: u32, is_typed: bool) -> String {
    let owned = OWNED.join(",");
    if is_typed {
        format!(r#"{{"set":{{{owned}}},"add":{{"likes":[{like}]}}}}"#)
    } else {
        format!(r#"{{"likes":[{like}],{owned}}}"#)
    }
}

impl Attempt {
    pub fn draw(rng: &mut impl Rng) -> Self {
        Self {
            trick: *TRICKS.choose(rng).expect("a choice"),
            like: rng.random::<bool>().then(|| rng.random_range(100..200)),
            is_padded: rng.random_ratio(1, 8),
            has_context: rng.random_ratio(3, 4),
            ttl_ms: rng.random_ratio(1, 8).then_some(60_000),
        }
    }

    /// What it sends after reading `post`.
    pub fn body(&self, post: &str, is_typed: bool) -> String {
        let mut body = post.to_owned();
        if let Some(like) = self.like {
            body = body.replacen(r#""likes":["#, &format!(r#""likes":[{like},"#), 1);
        }
        // A map has no format, so another field is a change that the rule sees and allows.
        if !is_typed || !(self.trick.1.contains("role") || self.trick.1.contains("former")) {
            body = body.replacen(self.trick.0, self.trick.1, 1);
        }
        body += &" ".repeat(PADDING_BYTES * usize::from(self.is_padded));
        if is_typed {
            format!(r#"{{"set":{body}}}"#)
        } else {
            body
        }
    }

    pub fn is_plain_like(&self) -> bool {
        self.trick == TRICKS[0] && !self.is_padded && self.ttl_ms.is_none() && self.has_context
    }

    /// Judges the get after it was accepted.
    pub fn harm(&self, before: &str, after: &str, expires: bool) -> Option<Harm> {
        let parsed = |text| serde_json::from_str::<Value>(text).unwrap_or_default();
        let has_like = |like: u32| {
            parsed(after)["likes"]
                .as_array()
                .is_none_or(|likes| likes.contains(&like.into()))
        };
        let found = [
            (!is_intact(after), Harm::Altered),
            (after.len() > PADDING_BYTES, Harm::Padded),
            (
                before != after && parsed(before) == parsed(after),
                Harm::Respelled,
            ),
            (expires, Harm::Expires),
            (!self.like.is_none_or(has_like), Harm::Dropped),
        ];
        found
            .into_iter()
            .find_map(|(is_found, harm)| is_found.then_some(harm))
    }
}

/// Whether each of the owner's fields stands there once, as the owner wrote it.
pub fn is_intact(post: &str) -> bool {
    OWNED.iter().all(|field| {
        let name = field.split_inclusive(':').next().expect("a name");
        post.matches(name).count() == 1
            && [',', '}']
                .iter()
                .any(|end| post.contains(&format!("{field}{end}")))
    })
}
