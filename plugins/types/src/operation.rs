//! Reads the JSON of an operation or a query, and says what is wrong with it.
//!
//! Invariant: a message quotes a bounded part of what the client sent.

use crate::Refusal;
use mergeable::json::{Json, Members};

const QUOTE_CHARS_MAX: usize = 40;

/// The members of an operation that have these names, in their order.
pub fn read<'a, const N: usize>(
    text: &'a [u8],
    names: [&str; N],
) -> Result<[Option<Json<'a>>; N], Refusal> {
    parts(parse("the operation", text)?, names)
}

/// The same for a query.
pub fn read_query<'a, const N: usize>(
    text: &'a [u8],
    names: [&str; N],
) -> Result<[Option<Json<'a>>; N], Refusal> {
    named_members("the query", parse("the query", text)?, names)
}

/// The same for an operation that is parsed already.
pub fn parts<'a, const N: usize>(
    operation: Json<'a>,
    names: [&str; N],
) -> Result<[Option<Json<'a>>; N], Refusal> {
    named_members("the operation", operation, names)
}

fn parse<'a>(what: &str, text: &'a [u8]) -> Result<Json<'a>, Refusal> {
    Json::parse(text)
        .map_err(|fault| Refusal::Malformed([what, " is not JSON: ", &fault.to_string()].concat()))
}

fn named_members<'a, const N: usize>(
    what: &str,
    object: Json<'a>,
    names: [&str; N],
) -> Result<[Option<Json<'a>>; N], Refusal> {
    let Json::Object(members) = object else {
        return Err(Refusal::Malformed(
            [what, " is ", object.kind(), ", not an object"].concat(),
        ));
    };
    if members.is_empty() {
        return Err(Refusal::Malformed([what, " is empty"].concat()));
    }
    let mut parts = [const { None }; N];
    for (name, value) in members {
        match names.iter().position(|known| *known == name) {
            Some(index) => parts[index] = Some(value),
            None => return Err(Refusal::Unknown(quoted(&name))),
        }
    }
    Ok(parts)
}

/// The elements of the part `name`; none if it is left out.
pub fn elements<'a>(name: &str, part: Option<Json<'a>>) -> Result<Vec<Json<'a>>, Refusal> {
    match part {
        None => Ok(Vec::new()),
        Some(Json::Array(elements)) => Ok(elements),
        Some(_) => Err(needs(name, "an array")),
    }
}

/// The members of the part `name`; none if it is left out.
pub fn members<'a>(name: &str, part: Option<Json<'a>>) -> Result<Members<'a>, Refusal> {
    match part {
        None => Ok(Vec::new()),
        Some(Json::Object(members)) => Ok(members),
        Some(_) => Err(needs(name, "an object")),
    }
}

/// Whether the operation has the part `name`, whose only value is `true`.
pub fn flag(name: &str, part: Option<Json>) -> Result<bool, Refusal> {
    match part {
        None => Ok(false),
        Some(Json::Bool(true)) => Ok(true),
        Some(_) => Err(needs(name, "the value true")),
    }
}

/// The value of `name` as an integer of 64 bits.
pub fn integer(name: &str, value: Option<&Json>) -> Result<i64, Refusal> {
    let integer = match value {
        Some(Json::Number(number)) => number.text().parse().ok(),
        _ => None,
    };
    integer.ok_or_else(|| {
        needs(
            name,
            "an integer from -9223372036854775808 to 9223372036854775807",
        )
    })
}

/// The canonical text of a value, which `stored` reads back.
pub fn canonical(value: &Json) -> Result<Vec<u8>, Refusal> {
    let text = value.to_bytes();
    // Moving the decimal point can give a number an exponent that is too long to read.
    stored(&text)
        .map_err(|_| Refusal::TooLarge("a number has an exponent of more than nine digits"))?;
    Ok(text)
}

/// A JSON value inside a state, which must be in its canonical form.
pub fn stored(text: &[u8]) -> Result<Json<'_>, Refusal> {
    let mut written = Vec::with_capacity(text.len());
    let value = Json::parse(text).map_err(|_| Refusal::InvalidState)?;
    value.write(&mut written);
    if written == text {
        Ok(value)
    } else {
        Err(Refusal::InvalidState)
    }
}

/// Refuses an operation that changes one name in two of these parts.
pub fn check_distinct(parts: &[&Members]) -> Result<(), Refusal> {
    for (index, part) in parts.iter().enumerate() {
        for (name, _) in *part {
            let has_it =
                |other: &&Members| other.binary_search_by(|(known, _)| known.cmp(name)).is_ok();
            if parts[..index].iter().any(has_it) {
                return Err(Refusal::Malformed(
                    [&quoted(name), " is changed in two ways at once"].concat(),
                ));
            }
        }
    }
    Ok(())
}

pub fn needs(name: &str, what: &str) -> Refusal {
    Refusal::Malformed([&quoted(name), " needs ", what].concat())
}

pub fn quoted(name: &str) -> String {
    match name.char_indices().nth(QUOTE_CHARS_MAX) {
        Some((end, _)) => ["`", name.get(..end).unwrap_or(name), "...`"].concat(),
        None => ["`", name, "`"].concat(),
    }
}
