//! Makes the key of a plain record from its fields.
//!
//! Invariant: a key depends on its own record and the options alone. Other records only cause warnings. An id
//! that its export has damaged, or that can be read in two ways, is refused unless an option says how to read it.

use super::column::NumberStyle;
use super::number::{
    ABBREVIATED_DIGITS_MIN, is_abbreviated, is_null_marker, is_scientific, localised, written_out,
};
use super::time_form::TimeForm;
use crate::lines::fields::{JsonFields, Scalar, is_json_number};
use crate::lines::options::MEMBER_NAME;
use crate::lines::record::{MISSING_IDS, RecordOrigin, is_padding};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::HashMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// About 2 MiB of hashes.
const REMEMBERED_IDS_MAX: usize = 100_000;
/// Above it, a double no longer holds every integer.
const EXACT_DOUBLE_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
const AS_WRITTEN: &str = "keep it as written with --numbers text";

#[derive(Default)]
pub struct KeyRecipe<'a> {
    /// Of the key's parts.
    pub paths: &'a [String],
    /// Stands between those parts.
    pub separator: &'a str,
    /// The last part is a number, and is padded to this width.
    pub digits: Option<u8>,
    pub trims: Option<bool>,
    pub numbers: NumberStyle,
}

pub struct KeyMaker<'a> {
    recipe: KeyRecipe<'a>,
    /// From the hash of a key to that of the fields that it was first made of.
    ids: HashMap<u64, u64>,
    /// The digits of the first numeric sort key.
    width: Option<usize>,
    /// The form of the first time in each part of the key.
    times: HashMap<usize, TimeForm>,
}

impl<'a> KeyMaker<'a> {
    pub fn new(recipe: KeyRecipe<'a>) -> Self {
        Self {
            recipe,
            ids: HashMap::new(),
            width: None,
            times: HashMap::new(),
        }
    }

    pub fn key(
        &mut self,
        fields: &JsonFields<'_>,
        origin: &RecordOrigin,
        warn: &dyn Fn(&str),
    ) -> Result<String, String> {
        let KeyRecipe {
            paths, separator, ..
        } = self.recipe;
        let mut key = String::new();
        let mut id = 0;
        for (index, path) in paths.iter().enumerate() {
            let json = match origin {
                RecordOrigin::Member { name_json } if path == MEMBER_NAME => name_json.as_str(),
                _ if path == MEMBER_NAME => fields
                    .require(path)
                    .map_err(|error| error + "; name the map with --records")?,
                _ => fields.require(path)?,
            };
            id = xxh3_64_with_seed(json.as_bytes(), id);
            let part = self.part(path, json, origin)?;
            if part.is_empty() {
                return Err(format!("\"{path}\" is empty"));
            }
            if index + 1 == paths.len() {
                let part = self.sortable(path, part, warn)?;
                self.check_time(index, TimeForm::new(json, &part, ""), warn);
                key += &part;
                break;
            }
            // Two records could otherwise get one key.
            let joined = part.clone() + separator;
            if joined.find(separator) != Some(part.len()) {
                return Err(format!(
                    "\"{path}\" contains the separator \"{separator}\", which only the last part of a key may"
                ));
            }
            self.check_time(index, TimeForm::new(json, &part, separator), warn);
            key += &joined;
        }
        let hash = xxh3_64(key.as_bytes());
        if self.ids.get(&hash).is_some_and(|first| *first != id) {
            warn(
                "two ids that differ, as 7 and \"7\" do, give the same key; a further --key-field can keep them apart",
            );
        } else if self.ids.len() < REMEMBERED_IDS_MAX {
            self.ids.insert(hash, id);
        }
        Ok(key)
    }

    fn part(&self, path: &str, json: &str, origin: &RecordOrigin) -> Result<String, String> {
        let is_verbatim = self.recipe.numbers == NumberStyle::Text;
        let Some(Scalar { text, is_number }) = Scalar::parse(json) else {
            let (digits, is_legacy_uuid) = binary(json).ok_or_else(|| no_key_part(path, json))?;
            if is_legacy_uuid && !is_verbatim {
                return Err(format!(
                    "\"{path}\" is a UUID of subtype 3, which the legacy Java and C# drivers show in another byte order; convert it to subtype 4, or keep the stored order with --numbers text"
                ));
            }
            return Ok(digits);
        };
        let trimmed = text.trim_matches(is_padding);
        if !is_verbatim {
            if is_number && let Some(plain) = written_out(&text).filter(|it| *it != text) {
                return self.whole_number(path, json, &text, plain);
            }
            Self::check_text(path, trimmed, origin)?;
        }
        match self.recipe.trims {
            Some(true) => Ok(trimmed.to_owned()),
            None if trimmed != text => Err(format!(
                "\"{path}\" has spaces around it; choose with --spaces trim or --spaces keep"
            )),
            _ => Ok(text),
        }
    }

    /// For an id that is `written` as a floating-point number, and is `plain` without its exponent and final zeros.
    fn whole_number(
        &self,
        path: &str,
        json: &str,
        written: &str,
        plain: String,
    ) -> Result<String, String> {
        // To MongoDB, the double 7.0 is the id 7. Elsewhere 1.10 may be a version.
        let is_double = json.contains("$numberDouble") || (path == "_id" && json == written);
        let is_declared = is_double || self.recipe.numbers != NumberStyle::Unknown;
        let digits = |number: &str, ends: &[char]| {
            let start = number.chars().take_while(|it| !ends.contains(it));
            start.filter(char::is_ascii_digit).count()
        };
        let whole_digits = digits(&plain, &['.']);
        let trusted_digits_max = if is_declared {
            f64::DIGITS as usize
        } else {
            ABBREVIATED_DIGITS_MIN - 1
        };
        let is_filled = whole_digits > digits(written, &['e', 'E']).max(trusted_digits_max);
        let is_exact = plain
            .parse::<f64>()
            .is_ok_and(|it| it.abs() < EXACT_DOUBLE_MAX);
        if is_filled || !is_exact {
            Err(lost_digits(path))
        } else if is_declared || is_abbreviated(written) {
            Ok(plain)
        } else {
            Err(format!(
                "\"{path}\" has a number such as 7.0; make it 7 with --numbers decimal-point, or {AS_WRITTEN}"
            ))
        }
    }

    /// Refuses what a spreadsheet or a database has written in place of an id.
    fn check_text(path: &str, text: &str, origin: &RecordOrigin) -> Result<(), String> {
        let is_cell = matches!(origin, RecordOrigin::Table { .. });
        let is_formula_error = text.starts_with('#') && text.len() > 1 && is_null_marker(text);
        if is_scientific(text) {
            Err(lost_digits(path))
        } else if is_cell && text.ends_with(".0") && is_json_number(text) {
            Err(format!(
                "\"{path}\" has a key such as 7.0, which differs from the key 7; export the column as integers, or {AS_WRITTEN}"
            ))
        } else if text.starts_with("ObjectId(") {
            Err(format!(
                "\"{path}\" has ObjectId(...) around its digits; export JSON instead, or {AS_WRITTEN}"
            ))
        } else if is_formula_error || MISSING_IDS.contains(&text) {
            Err(format!(
                "\"{path}\" has a mark for a missing value, such as NULL or #N/A; give the record an id, or {AS_WRITTEN}"
            ))
        } else {
            Ok(())
        }
    }

    /// Warns if a part is a time that does not sort among the earlier ones of its field.
    fn check_time(&mut self, index: usize, form: Option<TimeForm>, warn: &dyn Fn(&str)) {
        let Some(form) = form else { return };
        if form == TimeForm::Negative || self.times.get(&index).is_some_and(|it| *it != form) {
            let path = &self.recipe.paths[index];
            warn(&format!(
                "\"{path}\" has times that do not sort as text, such as 12:00:01Z and 12:00:01.5Z, so a scan returns them out of order; export them with one time zone and the same number of digits"
            ));
        }
        self.times.entry(index).or_insert(form);
    }

    /// The last part, by which the keys of a collection are ordered.
    fn sortable(
        &mut self,
        path: &str,
        part: String,
        warn: &dyn Fn(&str),
    ) -> Result<String, String> {
        let width_of = |number: &str| number.find('.').unwrap_or(number.len());
        let Some(digits) = self.recipe.digits.map(usize::from) else {
            if self.recipe.paths.len() > 1
                && self.recipe.numbers != NumberStyle::Text
                && is_json_number(&part)
            {
                let width = width_of(&part);
                if *self.width.get_or_insert(width) != width || part.starts_with('-') {
                    warn(&format!(
                        "\"{path}\" is a number, but keys sort as text, so 10 comes before 9; pad it with --key-digits"
                    ));
                }
            }
            return Ok(part);
        };
        let number = match self.recipe.numbers {
            NumberStyle::DecimalMark(',') => localised(&part, ','),
            _ if part.bytes().all(|it| it.is_ascii_digit()) => localised(&part, '.'),
            _ => written_out(&part),
        };
        let number = number.filter(|it| !it.starts_with('-'));
        let number = number.ok_or_else(|| {
            format!(
                "\"{path}\" is negative or not a number, so --key-digits cannot put it in order"
            )
        })?;
        let zeros = digits.checked_sub(width_of(&number));
        let zeros = zeros.ok_or_else(|| {
            format!("\"{path}\" has more than {digits} digits; raise --key-digits")
        })?;
        Ok("0".repeat(zeros) + &number)
    }
}

fn lost_digits(path: &str) -> String {
    format!(
        "\"{path}\" has a number such as 1.23E+15, which may have lost digits; export the column as text, or {AS_WRITTEN}"
    )
}

/// Binary data of MongoDB or DynamoDB, as a UUID or in hexadecimal, which keeps its order and has no separator. Also
/// whether it is a UUID whose byte order depends on the driver that wrote it.
fn binary(json: &str) -> Option<(String, bool)> {
    let fields = JsonFields::parse(json).ok()?;
    let text = |path| serde_json::from_str::<String>(fields.find(path).ok()??).ok();
    let base64 = text("$binary.base64")
        .or_else(|| text("$binary"))
        .or_else(|| fields.only().and(text("B")))?;
    let mut digits = hex::encode(STANDARD.decode(base64).ok()?);
    let subtype = text("$binary.subType").or_else(|| text("$type"));
    let subtype: Option<u8> = subtype.and_then(|it| it.parse().ok());
    let is_uuid = digits.len() == 32 && matches!(subtype, Some(3 | 4));
    if is_uuid {
        for at in [20, 16, 12, 8] {
            digits.insert(at, '-');
        }
    }
    Some((digits, is_uuid && subtype == Some(3)))
}

fn no_key_part(path: &str, json: &str) -> String {
    if json == "null" {
        return format!("\"{path}\" is null, but a key must be a string or a number");
    }
    let error = format!("\"{path}\" must be a string or a number");
    let fields = JsonFields::parse(json).ok();
    match fields.as_ref().and_then(|fields| fields.iter().next()) {
        Some((name, _)) => format!("{error}; name a field inside it, such as \"{path}.{name}\""),
        None => error,
    }
}
