//! The rule `sum`: stored + to − from.
//!
//! Invariant: the result is exact, unless all three numbers are doubles and no double has its fraction.

use bigdecimal::{BigDecimal, Signed as _, Zero as _};
use rejoin_json::Json;

/// Enough for every double. It bounds both the digits and the exponent.
const DIGITS_MAX: usize = 400;

/// Each is a number, or none for a missing one. Returns none if the count stays removed.
pub fn add(numbers: [Option<&str>; 3]) -> Result<Option<String>, &'static str> {
    let [Some(stored), Some(from), Some(to)] = numbers.map(|it| parse(it.unwrap_or("0"))) else {
        return Err("has too many digits to add them up");
    };
    let count = stored + to - &from;
    if matches!(numbers, [None, Some(_), _] | [_, Some(_), None]) {
        if count.is_zero() {
            return Ok(None);
        }
        if (&count * from).is_negative() {
            return Err("was removed, and more would be taken from it than it had");
        }
    }
    let exact = count.to_plain_string();
    let is_double = |text: &str| Json::Scalar(text).rounded_number().is_none();
    if !is_double(&exact)
        && numbers.into_iter().flatten().all(is_double)
        && let Some(double) = exact.parse().ok().and_then(serde_json::Number::from_f64)
    {
        return Ok(Some(double.to_string()));
    }
    Ok(Some(exact))
}

fn parse(text: &str) -> Option<BigDecimal> {
    let number: BigDecimal = (text.len() <= DIGITS_MAX).then(|| text.parse().ok())??;
    (number.fractional_digit_count().unsigned_abs() <= DIGITS_MAX as u64).then_some(number)
}
