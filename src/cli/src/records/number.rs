//! Numbers as exact decimals, and as people write them.
//!
//! Invariant: no digit is rounded.

use crate::lines::fields::is_json_number;

/// DynamoDB's numbers reach 1E+125. A greater exponent is not written out.
const ZEROS_MAX: u64 = 130;
/// Excel abbreviates a number from this many digits on.
pub const ABBREVIATED_DIGITS_MIN: usize = 12;
const CURRENCIES: &str = "$€£¥₹₩₽₺₪";
const NULL_MARKERS: [&str; 18] = [
    "",
    "-",
    "--",
    "–",
    "—",
    "?",
    "\\n",
    "n/a",
    "n.a.",
    "na",
    "nan",
    "nil",
    "none",
    "null",
    "undefined",
    "inf",
    "infinity",
    "#n/a",
];

/// A number as its significant digits and a power of ten.
pub struct ExactDecimal {
    sign: &'static str,
    digits: String,
    exponent: i64,
}

impl ExactDecimal {
    /// From a number of JSON.
    pub fn parse(number: &str) -> Option<Self> {
        if !is_json_number(number) {
            return None;
        }
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let all = all.trim_start_matches(['-', '0']);
        let digits = all.trim_end_matches('0');
        if digits.is_empty() {
            return Some(Self {
                sign: "",
                digits: "0".to_owned(),
                exponent: 0,
            });
        }
        let shift = (all.len() - digits.len()) as i64 - fraction.len() as i64;
        Some(Self {
            sign: if whole.starts_with('-') { "-" } else { "" },
            digits: digits.to_owned(),
            exponent: exponent.parse::<i64>().ok()?.checked_add(shift)?,
        })
    }

    /// A text that is equal for equal numbers.
    pub fn canonical(&self) -> String {
        format!("{}{}e{}", self.sign, self.digits, self.exponent)
    }
}

/// A number of JSON without an exponent, and without zeros at the end of a fraction.
pub fn written_out(number: &str) -> Option<String> {
    let ExactDecimal {
        sign,
        digits,
        exponent,
    } = ExactDecimal::parse(number)?;
    let places = Some(exponent.unsigned_abs()).filter(|it| *it <= ZEROS_MAX)? as usize;
    if exponent >= 0 {
        return Some(format!("{sign}{digits}{}", "0".repeat(places)));
    }
    let digits = format!("{digits:0>width$}", width = places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    Some(format!("{sign}{whole}.{fraction}"))
}

/// Whether it has the form `1.23E+15`, in which a spreadsheet saves only the first digits of a long number.
pub fn is_abbreviated(text: &str) -> bool {
    (text.contains("E+") || text.contains("e+")) && is_json_number(&text.replace(',', "."))
}

/// The same, or another program's spelling of it, such as `1.23E15`. `1e3` may as well be a code.
pub fn is_scientific(text: &str) -> bool {
    let number = text.replace(',', ".");
    is_abbreviated(text)
        || (number.contains('.') && number.contains(['e', 'E']) && is_json_number(&number))
}

/// The JSON for a number such as `1.200,50 €` or `(12)`, whose decimal mark is known.
pub fn localised(text: &str, mark: char) -> Option<String> {
    let is_trim = |it: char| it.is_whitespace() || CURRENCIES.contains(it);
    let text = text.trim_matches(is_trim);
    let negated = text
        .strip_prefix(['-', '−'])
        .or_else(|| text.strip_suffix('-'))
        .or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
    let sign = if negated.is_some() { "-" } else { "" };
    let text = negated
        .or(text.strip_prefix('+'))
        .unwrap_or(text)
        .trim_matches(is_trim);
    let (whole, fraction) = text.split_once(mark).unwrap_or((text, "0"));
    let groups = Vec::from_iter(whole.split(|it: char| it.is_whitespace() || ".,'’".contains(it)));
    if let [first, middle @ .., last] = &groups[..] {
        // India groups by two above the thousands.
        let is_regular = [2, 3].iter().any(|size| {
            (1..=*size).contains(&first.len()) && middle.iter().all(|it| it.len() == *size)
        });
        if !is_regular || last.len() != 3 || first.starts_with('0') {
            return None;
        }
    }
    let whole = groups.concat();
    if text.is_empty() || !whole.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    written_out(&format!(
        "{sign}{:0>1}.{fraction}",
        whole.trim_start_matches('0')
    ))
}

/// Whether a program writes this where it has no value, or no finite one.
pub fn is_null_marker(text: &str) -> bool {
    let text = text
        .trim()
        .trim_matches(['(', ')', '<', '>'])
        .to_lowercase();
    let is_formula_error = text.starts_with('#') && text.ends_with(['!', '?', '#']);
    is_formula_error || NULL_MARKERS.contains(&text.strip_prefix(['-', '+']).unwrap_or(&text))
}
