//! The exact value of a JSON number.

use std::fmt;

/// Scripts read an integer exactly up to this length.
const INTEGER_BYTES_MAX: usize = 400;
/// An integer with more trailing zeros is shown with an exponent.
const ZEROS_MAX: i64 = 20;

/// `digits` times ten to the power of `exponent`.
#[derive(Debug, PartialEq, Eq, Default)]
pub struct Decimal {
    is_negative: bool,
    /// Without zeros at either end.
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// None if the exponent does not fit into 64 bits.
    pub fn parse(number: &str) -> Option<Self> {
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let all = all.trim_start_matches(['-', '0']);
        let digits = all.trim_end_matches('0');
        if digits.is_empty() {
            return Some(Self::default());
        }
        let shift = (all.len() - digits.len()) as i64 - fraction.len() as i64;
        Some(Self {
            is_negative: number.starts_with('-'),
            digits: digits.to_owned(),
            exponent: exponent.parse::<i64>().ok()?.checked_add(shift)?,
        })
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        match self.exponent {
            _ if self.digits.is_empty() => f.write_str("0"),
            zeros @ 0..=ZEROS_MAX => {
                write!(f, "{sign}{}{}", self.digits, "0".repeat(zeros as usize))
            }
            exponent => write!(f, "{sign}{}e{exponent}", self.digits),
        }
    }
}

pub fn is_rounded(number: &str) -> bool {
    if !number.contains(['.', 'e', 'E']) {
        return number.len() > INTEGER_BYTES_MAX;
    }
    // `serde_json` breaks a tie between two shortest forms as JavaScript, Python and Go do.
    let double = number.parse().ok().and_then(serde_json::Number::from_f64);
    double.is_none_or(|double| Decimal::parse(&double.to_string()) != Decimal::parse(number))
}
