//! Fixtures: calls that the author of a plugin wrote down, with the answers that they expect.
//!
//! One JSON object each: `key`, `params`, and `siblings`, `saves`, `incoming` or `operations`; `expect` says what comes of it. Judges
//! answers only; no law is tried here.
//!
//! Invariant: a fixture that says nothing of what it expects is an error, not a success. Nor does one pass
//! with parts of a write that a node would not show the validator.

use crate::call_log::CallLog;
use crate::laws::outcome::{first_difference, shown};
use crate::laws::written::{JsonBytes, WrittenSibling};
use crate::library::{Admitted, Library};
use crate::played_saves::{PlayedEnd, PlayedKey};
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::causality::ancestry::assume_ancestor;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::escape::printable_bytes;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::update::{Update, UpdateOutcome, UpdateWriter};
use rejoin_system::by_name::ByName;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Two values of this length fit into the message of a refused push.
const JSON_SHOWN_BYTES_MAX: usize = 300;

/// A fixture that is ready to run.
pub struct PreparedFixture {
    pub(crate) name: String,
    pub(crate) question: Question,
    listed: Vec<Version>,
    /// The parts of a write that it supplies, each with the lowest level that sees it.
    parts: Vec<&'static str>,
    has_ancestor: bool,
    /// `from`, and then each `to`. With these, the question only names the key and the plugin.
    pub(crate) saves: Vec<Bytes>,
    expect: Expect,
}

/// What became of one fixture.
#[derive(Debug, Default, Serialize)]
pub struct FixtureResult {
    pub name: String,
    /// Units of fuel; none if the call failed.
    pub fuel: Option<u64>,
    /// What was expected and what came instead.
    pub failure: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<String>,
    /// A failure that another machine might not have.
    #[serde(skip)]
    pub(crate) host_failure: Option<GuestFailure>,
}

/// What is wrong with the fixture itself.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MalformedFixture(String);

impl PreparedFixture {
    /// The fixture's own name and params replace the given ones.
    pub fn parse(json: &str, name: &str, plugin: &Binding) -> Result<Self, MalformedFixture> {
        let ByName::<Fixture>(fixture) = serde_json::from_str(json).map_err(malformed)?;
        let (question, listed) = question(&fixture, plugin)?;
        Ok(Self {
            parts: fixture.parts(),
            saves: (fixture.from.iter().chain(fixture.saves.iter().flatten()))
                .map(Document::bytes)
                .collect::<Result<_, _>>()?,
            has_ancestor: fixture.ancestor.is_some(),
            name: fixture.name.unwrap_or_else(|| name.to_owned()),
            question,
            listed,
            expect: fixture.expect,
        })
    }

    /// Calls the plugin and compares. Blocks.
    pub fn run(
        &self,
        library: &Library,
        admitted: &Admitted,
    ) -> Result<FixtureResult, MalformedFixture> {
        if let Some(why) = self.difference_from_node(admitted) {
            return Ok(FixtureResult::not_run(self.name.clone(), why));
        }
        if let [from, saves @ ..] = &self.saves[..] {
            return self.play(library, admitted, from, saves);
        }
        let mut log = CallLog::default();
        let answer = library.answer_logged(&self.question, |lines| log.add(lines));
        let is_json = admitted.description.script.is_some();
        let mut failure = compare(&self.expect, &self.question, &self.listed, &answer, is_json)?;
        if let Some(failure) = &mut failure
            && self.has_ancestor
            && !admitted.description.is_three_way
            && !is_json
        {
            failure.push_str("; the resolver was not given the `ancestor`, because its description lacks the extra `three-way`");
        }
        Ok(FixtureResult {
            name: self.name.clone(),
            fuel: answer.fuel(),
            failure,
            log: log.into_lines(),
            host_failure: host_failure(&answer).cloned(),
        })
    }

    fn play(
        &self,
        library: &Library,
        admitted: &Admitted,
        from: &Bytes,
        saves: &[Bytes],
    ) -> Result<FixtureResult, MalformedFixture> {
        let (mut log, mut fuel, mut trouble) = (CallLog::default(), 0, None);
        let ask = |question: &Question| {
            let answer = library.answer_logged(question, |lines| log.add(lines));
            fuel += answer.fuel().unwrap_or_else(|| question.allowance().fuel);
            trouble = trouble.take().or_else(|| host_failure(&answer).cloned());
            answer
        };
        let mut key = PlayedKey::new(&self.question, admitted, ask).map_err(malformed)?;
        let failure = match (key.play(from, saves), &self.expect) {
            (PlayedEnd::Unsteady(documents), _) => {
                let [once, twice] = documents.map(|it| json_excerpt(&it));
                Some(format!(
                    "`finish` must leave a finished document unchanged, but it turns {once} into {twice}"
                ))
            }
            (PlayedEnd::Merged(got), Expect::Merged(wanted))
                if rejoin_json::read_alike(&got, &wanted.bytes()?) =>
            {
                None
            }
            (PlayedEnd::Siblings, Expect::KeepSiblings(true)) => None,
            (PlayedEnd::Refused { number, why }, Expect::Refused(wanted))
                if number == saves.len() && wanted.is_in(&why) =>
            {
                None
            }
            (end, expect) => Some(format!(
                "expected {}, got {}",
                wanted(expect, true),
                match end {
                    PlayedEnd::Merged(got) => format!("merged {}", json_excerpt(&got)),
                    PlayedEnd::Refused { number: 0, why } =>
                        format!("a refusal to store `from`: {why}"),
                    PlayedEnd::Refused { number, why } =>
                        format!("a refusal of save {number}: {why}"),
                    PlayedEnd::Siblings | PlayedEnd::Unsteady(_) => "siblings".to_owned(),
                }
            )),
        };
        Ok(FixtureResult {
            name: self.name.clone(),
            fuel: Some(fuel),
            failure,
            log: log.into_lines(),
            host_failure: trouble,
        })
    }

    /// Why no node would make this call of a validator.
    fn difference_from_node(&self, admitted: &Admitted) -> Option<String> {
        let Ask::Review(write) = &self.question.ask else {
            return None;
        };
        if !admitted.roles.validator {
            return None;
        }
        let level = admitted.description.sight;
        let is_script = admitted.description.script.is_some();
        if !level.sees_writes() && !self.parts.is_empty() {
            let remedy = if is_script {
                "write `export const validates = \"stored\"`"
            } else {
                "give its description the extra `validates` with the value `stored`"
            };
            return Some(format!(
                "a node never shows {} to this validator, whose level is `{}`; {remedy}",
                self.parts.join(" or "),
                level.name()
            ));
        }
        let has_caller = write.caller.as_ref().is_some_and(|name| !name.is_empty());
        (has_caller && !is_from_client(write.action)).then(|| {
            format!(
                "on a node, the action `{}` has no `caller`; remove it from the fixture",
                write.action.name()
            )
        })
    }
}

impl FixtureResult {
    pub(crate) fn not_run(name: String, why: String) -> Self {
        Self {
            name,
            failure: Some(why),
            ..Self::default()
        }
    }
}

/// The failure in an answer that is this machine's, not the plugin's.
pub fn host_failure(answer: &Answer) -> Option<&GuestFailure> {
    match answer {
        Answer::Failed(failure) if !failure.is_deterministic() => Some(failure),
        Answer::Applied { outcomes, .. } => outcomes.iter().find_map(|outcome| match outcome {
            UpdateOutcome::Failed(failure) if !failure.is_deterministic() => Some(failure),
            _ => None,
        }),
        _ => None,
    }
}

/// Operations of one writer, a second apart.
pub fn updates(operations: Vec<Bytes>) -> Vec<Update> {
    let update = |(operation, counter): (Bytes, u64)| {
        let by = UpdateWriter {
            actor: "fixture".to_owned(),
            counter,
            now_ms: 1_700_000_000_000 + 1_000 * counter,
        };
        Update::new(operation, by)
    };
    operations.into_iter().zip(1..).map(update).collect()
}

/// JSON text without quotes around it, shortened if it is long.
pub fn json_excerpt(bytes: &[u8]) -> String {
    let text = printable_bytes(bytes);
    match text.floor_char_boundary(JSON_SHOWN_BYTES_MAX) {
        end if end < text.len() => format!("{}… ({} bytes)", &text[..end], bytes.len()),
        _ => text,
    }
}

fn malformed(why: impl ToString) -> MalformedFixture {
    MalformedFixture(why.to_string())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fixture {
    name: Option<String>,
    key: Option<JsonBytes>,
    params: Option<Document>,
    ancestor: Option<Document>,
    siblings: Option<Vec<WrittenSibling<Document>>>,
    incoming: Option<WrittenSibling<Document>>,
    /// With it, `incoming` is a write for a validator that sees whole writes, and so is what follows, up to `document`.
    action: Option<String>,
    caller: Option<String>,
    previous: Option<Document>,
    operation: Option<Document>,
    expires_at_ms: Option<u64>,
    previous_expires_at_ms: Option<u64>,
    previous_content_type: Option<String>,
    previous_metadata: Option<BTreeMap<String, String>>,
    #[serde(default, rename = "document")]
    is_document: bool,
    /// Applied in order by one actor, to the merged `siblings` if there are any.
    operations: Option<Vec<Document>>,
    /// A document of a bucket that merges edits, and what several writers save who all start from it.
    from: Option<Document>,
    saves: Option<Vec<Document>>,
    expect: Expect,
}

impl Fixture {
    fn is_delete(&self) -> bool {
        self.action.as_deref() == Some(WriteAction::Delete.name())
    }

    fn parts(&self) -> Vec<&'static str> {
        let parts = [
            (self.is_delete(), "a delete"),
            (self.caller.is_some(), "`caller`"),
            (self.previous.is_some(), "`previous`"),
            (self.operation.is_some(), "`operation`"),
            (self.expires_at_ms.is_some(), "`expires_at_ms`"),
            (
                self.previous_expires_at_ms.is_some(),
                "`previous_expires_at_ms`",
            ),
            (
                self.previous_content_type.is_some(),
                "`previous_content_type`",
            ),
            (self.previous_metadata.is_some(), "`previous_metadata`"),
            (self.is_document, "`document`"),
        ];
        parts
            .into_iter()
            .filter_map(|(is_given, part)| is_given.then_some(part))
            .collect()
    }
}

/// A value, an operation or a view: a string is its text and `{"base64": ".."}` its bytes; any other JSON stands for itself.
#[derive(Debug, Deserialize)]
#[serde(from = "Value")]
enum Document {
    Bytes(JsonBytes),
    Json(Value),
}

impl From<Value> for Document {
    fn from(json: Value) -> Self {
        match JsonBytes::deserialize(&json) {
            // Serde would take an array of one string for the struct `{"base64": ".."}`.
            Ok(bytes) if !json.is_array() => Self::Bytes(bytes),
            _ => Self::Json(json),
        }
    }
}

impl Document {
    fn bytes(&self) -> Result<Bytes, MalformedFixture> {
        match self {
            Self::Bytes(bytes) => bytes.bytes().map_err(malformed),
            Self::Json(json) => Ok(json.to_string().into()),
        }
    }

    fn matches(&self, bytes: &[u8]) -> Result<bool, MalformedFixture> {
        Ok(match self {
            Self::Bytes(_) => self.bytes()? == bytes,
            Self::Json(json) => {
                serde_json::from_slice::<Value>(bytes).is_ok_and(|got| got == *json)
            }
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Expect {
    Merged(Document),
    Deleted(bool),
    /// The place in the file's own list of siblings.
    Pick(usize),
    KeepSiblings(bool),
    Ok(bool),
    /// The code with which the validator refuses, or with which the last operation is refused.
    Refused(ExpectedCode),
    View(Document),
}

/// A code, or `true` for any.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "`refused` must be a code or true")]
enum ExpectedCode {
    Exactly(String),
    Any(bool),
}

impl ExpectedCode {
    /// A refused save has no code of the plugin's, so the text is looked for in its message.
    fn is_in(&self, message: &str) -> bool {
        match self {
            Self::Exactly(wanted) => message.contains(wanted),
            Self::Any(is_refused) => *is_refused,
        }
    }

    fn matches(&self, code: &str) -> bool {
        match self {
            Self::Exactly(wanted) => wanted == code,
            Self::Any(is_refused) => *is_refused,
        }
    }
}

/// What is asked, and the siblings as the file lists them.
fn question(
    fixture: &Fixture,
    plugin: &Binding,
) -> Result<(Question, Vec<Version>), MalformedFixture> {
    let bytes = |written: &JsonBytes| written.bytes().map_err(malformed);
    let version = |written: &WrittenSibling<Document>| {
        written
            .value
            .bytes()
            .map(|value| written.version_with(value))
    };
    let mut binding = plugin.clone();
    if let Some(params) = &fixture.params {
        binding.params = params.bytes()?;
    }
    let key = match &fixture.key {
        Some(key) => bytes(key)?,
        None => Bytes::from_static(b"key"),
    };
    let (ask, listed) = match (&fixture.siblings, &fixture.incoming, &fixture.operations) {
        (None, None, None) if fixture.from.is_some() && fixture.saves.is_some() => {
            (Ask::View(Bytes::new()), Vec::new())
        }
        _ if fixture.from.is_some() || fixture.saves.is_some() => {
            return Err(malformed(
                "give `from` and `saves` together, and no other input",
            ));
        }
        (siblings, None, Some(operations)) => {
            let siblings = siblings.iter().flatten().map(version);
            let ask = Ask::Apply {
                siblings: canonical(siblings.collect::<Result<_, _>>()?),
                operations: updates(
                    operations
                        .iter()
                        .map(Document::bytes)
                        .collect::<Result<_, _>>()?,
                ),
            };
            (ask, Vec::new())
        }
        (Some(siblings), None, None) => {
            let mut listed: Vec<Version> =
                siblings.iter().map(version).collect::<Result<_, _>>()?;
            assume_ancestor(
                &mut listed,
                fixture
                    .ancestor
                    .as_ref()
                    .map(Document::bytes)
                    .transpose()?
                    .as_ref(),
            );
            let siblings = Siblings::new(canonical(listed.clone()))
                .ok_or_else(|| malformed("a resolver needs at least two siblings"))?;
            (Ask::Resolve(siblings), listed)
        }
        (None, None, None) if fixture.is_delete() => {
            (validation(fixture, Version::value("", 0))?, Vec::new())
        }
        (None, Some(incoming), None) => (validation(fixture, version(incoming)?)?, Vec::new()),
        _ => {
            return Err(malformed(
                "give either `from` and `saves`, or `siblings` (for a resolver), `incoming` (for a validator) or `operations` (for a data type)",
            ));
        }
    };
    let key = Key::new(BucketName::new("fixture").map_err(malformed)?, key).map_err(malformed)?;
    Ok((Question { key, binding, ask }, listed))
}

fn validation(fixture: &Fixture, mut next: Version) -> Result<Ask, MalformedFixture> {
    let previous = previous_version(fixture)?;
    let Some(action) = &fixture.action else {
        let has_parts = fixture.caller.is_some()
            || previous.is_some()
            || fixture.operation.is_some()
            || fixture.expires_at_ms.is_some()
            || fixture.is_document;
        if has_parts {
            return Err(malformed(
                "`caller`, `previous`, `operation`, `expires_at_ms` and `document` need an `action`, such as \"put\"",
            ));
        }
        return Ok(Ask::Validate(next));
    };
    let found = WriteAction::ALL
        .into_iter()
        .find(|known| known.name() == action);
    let names = WriteAction::ALL.map(WriteAction::name).join(", ");
    let action = found.ok_or_else(|| malformed(format!("`action` must be one of {names}")))?;
    // As on a node, a delete has no value, and a client without a name is an empty caller.
    if action == WriteAction::Delete {
        next.content = Content::Value(Bytes::new());
    }
    let anonymous = is_from_client(action).then_some("");
    Ok(Ask::Review(Box::new(ReviewedWrite {
        checks_unseen: true,
        action,
        caller: fixture.caller.as_deref().or(anonymous).map(Into::into),
        operation: fixture
            .operation
            .as_ref()
            .map(Document::bytes)
            .transpose()?,
        previous,
        next: Version {
            expires_at_ms: fixture.expires_at_ms,
            ..next
        },
        is_document: fixture.is_document,
    })))
}

fn is_from_client(action: WriteAction) -> bool {
    !matches!(action, WriteAction::Merge | WriteAction::Check)
}

fn previous_version(fixture: &Fixture) -> Result<Option<Version>, MalformedFixture> {
    let Some(previous) = &fixture.previous else {
        let has_parts = fixture.previous_expires_at_ms.is_some()
            || fixture.previous_content_type.is_some()
            || fixture.previous_metadata.is_some();
        if has_parts {
            return Err(malformed(
                "a previous expiry, content type or metadata needs a `previous` value",
            ));
        }
        return Ok(None);
    };
    Ok(Some(Version {
        expires_at_ms: fixture.previous_expires_at_ms,
        content_type: fixture.previous_content_type.clone().unwrap_or_default(),
        metadata: fixture.previous_metadata.clone().unwrap_or_default(),
        ..Version::value(previous.bytes()?, 0)
    }))
}

/// The first operation that was not accepted, with its index.
fn first_unaccepted(outcomes: &[UpdateOutcome]) -> Option<(usize, &UpdateOutcome)> {
    let mut outcomes = outcomes.iter().enumerate();
    outcomes.find(|(_, outcome)| !matches!(outcome, UpdateOutcome::Accepted { .. }))
}

fn compare(
    expect: &Expect,
    question: &Question,
    listed: &[Version],
    answer: &Answer,
    is_json: bool,
) -> Result<Option<String>, MalformedFixture> {
    let is_as_expected = match (expect, answer) {
        (
            Expect::Deleted(false)
            | Expect::KeepSiblings(false)
            | Expect::Ok(false)
            | Expect::Refused(ExpectedCode::Any(false)),
            _,
        ) => {
            return Err(malformed(
                "`expect` cannot be false; name the expected result",
            ));
        }
        (
            Expect::Merged(wanted),
            Answer::Resolved {
                resolution: Resolution::Merged(merged),
                ..
            },
        ) => wanted.matches(merged)?,
        (Expect::Deleted(true), Answer::Resolved { resolution, .. }) => {
            *resolution == Resolution::Deleted
        }
        (Expect::Pick(place), Answer::Resolved { resolution, .. }) => {
            let wanted = listed.get(*place).ok_or_else(|| {
                malformed(format!(
                    "it expects sibling {place}, and lists {}, counted from 0",
                    listed.len()
                ))
            })?;
            picked(question, resolution) == Some(wanted)
        }
        (Expect::KeepSiblings(true), Answer::Resolved { resolution, .. }) => {
            matches!(resolution, Resolution::KeepSiblings(_))
        }
        (Expect::Ok(true), Answer::Judged { judgement, .. }) => *judgement == Judgement::Accepted,
        (Expect::Refused(wanted), Answer::Judged { judgement, .. }) => {
            matches!(judgement, Judgement::Refused { code, .. } if wanted.matches(code))
        }
        (
            Expect::View(wanted),
            Answer::Applied {
                view: Some(view),
                outcomes,
                ..
            },
        ) => first_unaccepted(outcomes).is_none() && wanted.matches(&view.value)?,
        (Expect::Refused(wanted), Answer::Applied { outcomes, .. }) => {
            match first_unaccepted(outcomes) {
                Some((index, UpdateOutcome::Refused(refusal))) => {
                    index + 1 == outcomes.len() && wanted.matches(&refusal.code)
                }
                _ => false,
            }
        }
        _ => false,
    };
    let mut got = got(question, answer, is_json);
    if let (
        Expect::Merged(wanted),
        Answer::Resolved {
            resolution: Resolution::Merged(merged),
            ..
        },
    ) = (expect, answer)
        && (!is_json || merged.len() > JSON_SHOWN_BYTES_MAX)
        && let Some(difference) = first_difference(&wanted.bytes()?, merged)
    {
        got += &format!("; {difference}");
    }
    Ok((!is_as_expected).then(|| format!("expected {}, got {got}", wanted(expect, is_json))))
}

fn picked<'a>(question: &'a Question, resolution: &Resolution) -> Option<&'a Version> {
    match (&question.ask, resolution) {
        (Ask::Resolve(siblings), Resolution::Pick(place)) => siblings.get(*place as usize),
        _ => None,
    }
}

fn shown_value(bytes: Bytes, is_json: bool) -> String {
    if is_json {
        json_excerpt(&bytes)
    } else {
        shown(&Version::value(bytes, 0))
    }
}

fn wanted(expect: &Expect, is_json: bool) -> String {
    let text = |written: &Document| match written.bytes() {
        Ok(bytes) => shown_value(bytes, is_json),
        Err(error) => error.to_string(),
    };
    match expect {
        Expect::Merged(value) => format!("merged {}", text(value)),
        Expect::Deleted(_) => "deleted".to_owned(),
        Expect::Pick(place) => format!("sibling {place} of the file"),
        Expect::KeepSiblings(_) => "the siblings to be kept".to_owned(),
        Expect::Ok(_) => "acceptance".to_owned(),
        Expect::View(view @ Document::Bytes(_)) => format!("the view {}", text(view)),
        Expect::View(Document::Json(view)) => format!("the view {view}"),
        Expect::Refused(ExpectedCode::Any(_)) => "a refusal".to_owned(),
        Expect::Refused(ExpectedCode::Exactly(code)) => format!("a refusal with the code {code:?}"),
    }
}

fn got(question: &Question, answer: &Answer, is_json: bool) -> String {
    match answer {
        Answer::Failed(failure) => failure.to_string(),
        Answer::Applied { view, outcomes, .. } => match (first_unaccepted(outcomes), view) {
            (Some((index, UpdateOutcome::Refused(refusal))), _) => {
                format!("a refusal of operation {}, {refusal}", index + 1)
            }
            (Some((index, UpdateOutcome::Failed(failure))), _) => {
                format!("a failure of operation {}: {failure}", index + 1)
            }
            (Some((index, _)), _) => format!("a full key at operation {}", index + 1),
            (None, Some(view)) => format!("the view {}", printable_bytes(&view.value)),
            (None, None) => "no value".to_owned(),
        },
        Answer::Viewed { .. } => "a view".to_owned(),
        Answer::Judged { judgement, .. } => match judgement {
            Judgement::Accepted => "acceptance".to_owned(),
            Judgement::Refused { code, message } => format!("a refusal, {code}: {message}"),
        },
        Answer::Resolved { resolution, .. } => match resolution {
            Resolution::Merged(bytes) => {
                format!("merged {}", shown_value(bytes.clone(), is_json))
            }
            Resolution::Deleted => "deleted".to_owned(),
            Resolution::KeepSiblings(reason) => format!("the siblings kept: {reason}"),
            Resolution::Pick(place) => match picked(question, resolution) {
                Some(version) => shown(version),
                None => format!("an index out of range: {place}"),
            },
        },
    }
}
