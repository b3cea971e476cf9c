//! Operations for histories: the typical ones of a data type, and the same with other numbers, elements and fields.
//!
//! Understands JSON, and text as words between spaces. Other operations are used unchanged.
//!
//! Invariant: a variation keeps the types of the parts that it changes, so a plugin that traps on one would trap on a user's.

use crate::laws::rng::SplitMix64;
use crate::laws::written::JsonBytes;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// Names that careless encodings lose or confuse.
const ODD_NAMES: [&str; 6] = ["", "é☃", "a\"b\\", "a,b:c=d", "a\nb", "10"];
/// Where 32-bit integers, doubles and 64-bit integers end.
const EXTREME_NUMBERS: [i64; 5] = [i32::MAX as i64, 1 << 32, (1 << 53) + 1, i64::MAX, i64::MIN];

/// One operation of a history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Operation {
    #[serde(serialize_with = "write_bytes", deserialize_with = "read_bytes")]
    pub bytes: Bytes,
    /// It holds a number so large that a correct type may refuse it in one state only, or run out of fuel on it.
    pub is_extreme: bool,
}

impl Operation {
    /// The strings and the inner field names.
    pub fn names(&self) -> Vec<String> {
        Parsed::new(&self.bytes)
            .map(|parsed| parsed.names())
            .unwrap_or_default()
    }

    pub fn renamed(&self, old: &str, new: &str) -> Self {
        self.edited(|parsed| rename(&mut parsed.value, old, new, 0))
    }

    pub fn with_integers(&self, mut change: impl FnMut(i64) -> i64) -> Self {
        self.with_parts(|part| part.as_i64().map(&mut change))
    }

    /// Replaces fractions too.
    pub fn with_numbers(&self, number: i64) -> Self {
        self.with_parts(|part| part.is_number().then_some(number))
    }

    fn with_parts(&self, mut change: impl FnMut(&Value) -> Option<i64>) -> Self {
        self.edited(|parsed| {
            let mut parts = Vec::new();
            collect_parts(&mut parsed.value, false, &mut parts);
            for part in parts {
                if let Some(integer) = change(part) {
                    *part = integer.into();
                }
            }
        })
    }

    /// With so many more elements in each array of strings or numbers.
    pub fn widened(&self, count: usize) -> Self {
        self.edited(|parsed| {
            let mut parts = Vec::new();
            collect_parts(&mut parsed.value, !parsed.is_words, &mut parts);
            for elements in parts.into_iter().filter_map(Value::as_array_mut) {
                match elements.first().cloned() {
                    Some(Value::String(text)) if text.len() < 100 => {
                        elements.extend((0..count).map(|index| format!("{text}{index}").into()))
                    }
                    Some(Value::Number(_)) => elements.extend((0..count).map(Value::from)),
                    _ => {}
                }
            }
        })
    }

    fn edited(&self, edit: impl FnOnce(&mut Parsed)) -> Self {
        let Some(mut parsed) = Parsed::new(&self.bytes) else {
            return self.clone();
        };
        edit(&mut parsed);
        Self {
            bytes: parsed.into_bytes(),
            ..*self
        }
    }
}

/// The source of a check's operations.
pub(super) struct Variations {
    typical: Vec<Operation>,
    /// The strings and the inner field names of the typical operations.
    names: Vec<String>,
}

impl Variations {
    /// `None` without typical operations.
    pub fn new(typical: Vec<Bytes>) -> Option<Self> {
        let parsed = typical.iter().filter_map(|bytes| Parsed::new(bytes));
        let names = parsed.flat_map(|parsed| parsed.names()).collect();
        let typical: Vec<Operation> = typical
            .into_iter()
            .map(|bytes| Operation {
                bytes,
                is_extreme: false,
            })
            .collect();
        (!typical.is_empty()).then_some(Self { typical, names })
    }

    pub fn typical(&self) -> &[Operation] {
        &self.typical
    }

    /// The few operations that one history draws from. Mistakes show when operations meet, so they tend to share one name.
    pub fn pool(&self, index: usize, rng: &mut SplitMix64) -> Vec<Operation> {
        let shared = self.name(rng);
        let mut pool = vec![self.typical[index % self.typical.len()].clone()];
        for _ in 0..1 + rng.below(3) {
            pool.push(rng.pick(&self.typical));
        }
        if index >= self.typical.len() {
            for operation in &mut pool {
                self.vary(operation, &shared, rng);
            }
        }
        pool
    }

    fn name(&self, rng: &mut SplitMix64) -> String {
        match rng.choose(&self.names) {
            Some(name) if !rng.one_in(4) => name.clone(),
            _ => rng.pick(&ODD_NAMES).to_owned(),
        }
    }

    fn vary(&self, operation: &mut Operation, shared: &str, rng: &mut SplitMix64) {
        let Some(mut parsed) = Parsed::new(&operation.bytes) else {
            return;
        };
        if rng.one_in(8)
            && let Some(other) = Parsed::new(&rng.pick(&self.typical).bytes)
        {
            parsed.combine(other);
        }
        if rng.one_in(2)
            && let Some(name) = rng.choose(&parsed.names())
        {
            rename(&mut parsed.value, name, shared, 0);
        }
        if rng.one_in(2) {
            let mut parts = Vec::new();
            collect_parts(
                &mut parsed.value,
                !parsed.is_words && rng.one_in(4),
                &mut parts,
            );
            if !parts.is_empty() {
                let index = rng.below(parts.len());
                operation.is_extreme = self.change(parts[index], rng);
            }
        }
        operation.bytes = parsed.into_bytes();
    }

    /// Returns whether the new value is an extreme number.
    fn change(&self, part: &mut Value, rng: &mut SplitMix64) -> bool {
        match part {
            Value::Number(_) if rng.one_in(4) => {
                *part = rng.pick(&EXTREME_NUMBERS).into();
                return true;
            }
            Value::Number(number) => {
                let old = number.as_i64().unwrap_or(0).clamp(-1_000, 1_000);
                *part = rng.pick(&[0, 1, -1, 2, 9, 10, old + 1, -old]).into();
            }
            Value::Bool(flag) => *flag = !*flag,
            Value::String(text) => *text = self.name(rng),
            Value::Array(elements) => match (rng.below(3), elements.last().cloned()) {
                (0, Some(last)) => elements.push(last),
                (1, Some(Value::String(_))) => elements.push(self.name(rng).into()),
                _ => drop(elements.pop()),
            },
            Value::Null | Value::Object(_) => {}
        }
        false
    }
}

/// An operation as a JSON value. Words are an array whose first element is the verb.
struct Parsed {
    value: Value,
    is_words: bool,
}

impl Parsed {
    fn new(bytes: &[u8]) -> Option<Self> {
        if let Ok(value) = serde_json::from_slice(bytes) {
            return Some(Self {
                value,
                is_words: false,
            });
        }
        let text = std::str::from_utf8(bytes).ok()?;
        if text.contains(|character: char| character.is_control()) {
            return None;
        }
        let word = |word: &str| match word.parse::<i64>() {
            Ok(number) if number.to_string() == word => Value::from(number),
            _ => Value::from(word),
        };
        Some(Self {
            value: text.split(' ').map(word).collect(),
            is_words: true,
        })
    }

    fn into_bytes(self) -> Bytes {
        match self.value {
            Value::Array(words) if self.is_words => {
                let text = |word: &Value| {
                    word.as_str()
                        .map_or_else(|| word.to_string(), str::to_owned)
                };
                words.iter().map(text).collect::<Vec<_>>().join(" ").into()
            }
            value => value.to_string().into(),
        }
    }

    fn names(&self) -> Vec<String> {
        let mut names = Vec::new();
        collect_names(&self.value, 0, &mut names);
        if self.is_words && !names.is_empty() {
            names.remove(0);
        }
        names
    }

    /// Makes one operation of two, if both are objects.
    fn combine(&mut self, other: Self) {
        if let (Value::Object(fields), Value::Object(more)) = (&mut self.value, other.value) {
            fields.extend(more);
        }
    }
}

/// The outermost field names are left out: they say what kind of operation it is.
fn collect_names(value: &Value, depth: usize, names: &mut Vec<String>) {
    match value {
        Value::String(text) => names.push(text.clone()),
        Value::Array(elements) => {
            for element in elements {
                collect_names(element, depth + 1, names);
            }
        }
        Value::Object(fields) => {
            for (name, inner) in fields {
                if depth > 0 {
                    names.push(name.clone());
                }
                collect_names(inner, depth + 1, names);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn rename(value: &mut Value, old: &str, new: &str, depth: usize) {
    match value {
        Value::String(text) if text == old => new.clone_into(text),
        Value::Array(elements) => {
            for element in elements {
                rename(element, old, new, depth + 1);
            }
        }
        Value::Object(fields) => {
            if depth > 0
                && let Some(inner) = fields.remove(old)
            {
                fields.insert(new.to_owned(), inner);
            }
            for inner in fields.values_mut() {
                rename(inner, old, new, depth + 1);
            }
        }
        _ => {}
    }
}

/// The numbers, strings and flags of a value. With `keeps_arrays`, an array is one part.
fn collect_parts<'a>(value: &'a mut Value, keeps_arrays: bool, parts: &mut Vec<&'a mut Value>) {
    if keeps_arrays && value.is_array() {
        parts.push(value);
        return;
    }
    match value {
        Value::Array(elements) => {
            for element in elements {
                collect_parts(element, keeps_arrays, parts);
            }
        }
        Value::Object(fields) => {
            for inner in fields.values_mut() {
                collect_parts(inner, keeps_arrays, parts);
            }
        }
        part => parts.push(part),
    }
}

fn write_bytes<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    JsonBytes::of(bytes).serialize(serializer)
}

fn read_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let written = JsonBytes::deserialize(deserializer)?;
    written.bytes().map_err(serde::de::Error::custom)
}
