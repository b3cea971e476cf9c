//! Fixtures: calls that the author of a plugin wrote down, with the answers that he expects.
//!
//! One JSON file each: `key`, `params`, and `siblings`, `incoming` or `operations`; `expect` says what comes of it. Judges
//! answers only; no law is tried here.
//!
//! Invariant: a fixture that says nothing of what it expects is an error, not a success.

use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::causality::ancestry::assume_ancestor;
use rejoin_core::causality::version::Version;
use rejoin_core::escape::printable_bytes;
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_core::reconcile::update::{Update, UpdateOutcome, UpdateWriter};
use rejoin_sandbox::laws::outcome::{first_difference, shown};
use rejoin_sandbox::laws::written::{JsonBytes, WrittenSibling};
use rejoin_sandbox::library::Library;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::{Path, PathBuf};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fixture {
    name: Option<String>,
    key: Option<JsonBytes>,
    params: Option<Document>,
    ancestor: Option<Document>,
    siblings: Option<Vec<WrittenSibling<Document>>>,
    incoming: Option<WrittenSibling<Document>>,
    /// With it, `incoming` is a write for a validator that sees whole writes, and so are the next three.
    action: Option<String>,
    caller: Option<String>,
    previous: Option<Document>,
    operation: Option<Document>,
    /// Applied in order by one actor, to the merged `siblings` if there are any.
    operations: Option<Vec<Document>>,
    expect: Expect,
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
    fn bytes(&self) -> anyhow::Result<Bytes> {
        match self {
            Self::Bytes(bytes) => bytes.bytes().map_err(anyhow::Error::msg),
            Self::Json(json) => Ok(json.to_string().into()),
        }
    }

    fn matches(&self, bytes: &[u8]) -> anyhow::Result<bool> {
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
    Refused(String),
    View(Document),
}

/// What became of one fixture.
#[derive(Serialize)]
pub struct FixtureResult {
    pub name: String,
    /// Units of fuel; none if the call failed.
    pub fuel: Option<u64>,
    /// What was expected and what came instead.
    pub failure: Option<String>,
}

/// The files of a folder, by name; none if there is no such folder.
pub fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let context = || format!("reading {}", folder.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(context)? {
        let path = entry.with_context(context)?.path();
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        let is_hidden = path
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        if extension == "json" && !is_hidden {
            files.push(path);
        } else if extension != "md" && !is_hidden {
            errln!(
                "warning: {} is skipped, because it is no .json file",
                path.display()
            );
        }
    }
    files.sort();
    Ok(files)
}

/// Asks what the file asks and compares.
pub fn try_file(library: &Library, plugin: &Binding, file: &Path) -> anyhow::Result<FixtureResult> {
    let context = || format!("the fixture {}", file.display());
    let text = rejoin_system::text::read(file).with_context(context)?;
    let fixture: Fixture = serde_json::from_str(&text).with_context(context)?;
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let name = fixture.name.clone().unwrap_or_else(|| stem.into_owned());
    let (question, listed) = question(&fixture, plugin).with_context(context)?;
    let answer = library.answer_in_full(&question);
    let fuel = answer.fuel();
    let failure = compare(&fixture.expect, &question, &listed, &answer).with_context(context)?;
    Ok(FixtureResult {
        name,
        fuel,
        failure,
    })
}

/// What is asked, and the siblings as the file lists them.
fn question(fixture: &Fixture, plugin: &Binding) -> anyhow::Result<(Question, Vec<Version>)> {
    let bytes = |written: &JsonBytes| written.bytes().map_err(anyhow::Error::msg);
    let version = |written: &WrittenSibling<Document>| {
        anyhow::Ok(written.version_with(written.value.bytes()?))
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
        (siblings, None, Some(operations)) => {
            let siblings = siblings.iter().flatten().map(version);
            let ask = Ask::Apply {
                siblings: canonical(siblings.collect::<Result<_, _>>()?),
                operations: updates(operations)?,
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
            anyhow::ensure!(listed.len() >= 2, "a resolver needs at least two siblings");
            (Ask::Resolve(canonical(listed.clone())), listed)
        }
        (None, Some(incoming), None) => (validation(fixture, version(incoming)?)?, Vec::new()),
        _ => {
            anyhow::bail!(
                "give either `siblings` (for a resolver), `incoming` (for a validator) or `operations` (for a data type)"
            )
        }
    };
    let key = Key::new(BucketName::new("fixture")?, key)?;
    Ok((Question { key, binding, ask }, listed))
}

fn validation(fixture: &Fixture, next: Version) -> anyhow::Result<Ask> {
    let Some(action) = &fixture.action else {
        let has_parts =
            fixture.caller.is_some() || fixture.previous.is_some() || fixture.operation.is_some();
        anyhow::ensure!(
            !has_parts,
            "`caller`, `previous` and `operation` need an `action`, such as \"put\""
        );
        return Ok(Ask::Validate(next));
    };
    let found = WriteAction::ALL
        .into_iter()
        .find(|known| known.name() == action);
    let names = WriteAction::ALL.map(WriteAction::name).join(", ");
    Ok(Ask::Review(Box::new(ReviewedWrite {
        action: found.with_context(|| format!("`action` must be one of {names}"))?,
        caller: fixture.caller.as_deref().map(Into::into),
        operation: fixture
            .operation
            .as_ref()
            .map(Document::bytes)
            .transpose()?,
        previous: fixture.previous.as_ref().map(Document::bytes).transpose()?,
        next,
    })))
}

fn updates(operations: &[Document]) -> anyhow::Result<Vec<Update>> {
    let update = |(operation, counter): (&Document, u64)| {
        let by = UpdateWriter {
            actor: "fixture".to_owned(),
            counter,
            now_ms: 1_700_000_000_000 + 1_000 * counter,
        };
        Ok(Update::new(operation.bytes()?, by))
    };
    operations.iter().zip(1..).map(update).collect()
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
) -> anyhow::Result<Option<String>> {
    let is_as_expected = match (expect, answer) {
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
            let wanted = listed.get(*place).with_context(|| {
                format!(
                    "it expects sibling {place}, and lists {}, counted from 0",
                    listed.len()
                )
            })?;
            picked(question, resolution) == Some(wanted)
        }
        (Expect::KeepSiblings(true), Answer::Resolved { resolution, .. }) => {
            matches!(resolution, Resolution::KeepSiblings(_))
        }
        (Expect::Ok(true), Answer::Judged { judgement, .. }) => *judgement == Judgement::Accepted,
        (Expect::Refused(wanted), Answer::Judged { judgement, .. }) => {
            matches!(judgement, Judgement::Refused { code, .. } if code == wanted)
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
                    index + 1 == outcomes.len() && refusal.code == *wanted
                }
                _ => false,
            }
        }
        (Expect::Deleted(false) | Expect::KeepSiblings(false) | Expect::Ok(false), _) => {
            anyhow::bail!("`expect` cannot be false; name the expected result")
        }
        _ => false,
    };
    let mut got = got(question, answer);
    if let (
        Expect::Merged(wanted),
        Answer::Resolved {
            resolution: Resolution::Merged(merged),
            ..
        },
    ) = (expect, answer)
        && let Some(difference) = first_difference(&wanted.bytes()?, merged)
    {
        got += &format!("; {difference}");
    }
    Ok((!is_as_expected).then(|| format!("expected {}, got {got}", wanted(expect))))
}

fn picked<'a>(question: &'a Question, resolution: &Resolution) -> Option<&'a Version> {
    match (&question.ask, resolution) {
        (Ask::Resolve(siblings), Resolution::Pick(place)) => siblings.get(*place as usize),
        _ => None,
    }
}

fn wanted(expect: &Expect) -> String {
    let text = |written: &Document| match written.bytes() {
        Ok(bytes) => shown(&Version::value(bytes, 0)),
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
        Expect::Refused(code) => format!("a refusal with the code {code:?}"),
    }
}

fn got(question: &Question, answer: &Answer) -> String {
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
                format!("merged {}", shown(&Version::value(bytes.clone(), 0)))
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

/// The plugin with these params and this fuel.
pub fn binding(plugin: Digest, params: Bytes, fuel: Option<u64>) -> Binding {
    let plain = Binding::new(plugin);
    Binding {
        params,
        fuel: fuel.unwrap_or(plain.fuel),
        ..plain
    }
}
