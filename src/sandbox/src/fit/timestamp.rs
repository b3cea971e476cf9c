//! The usual ways to write a time. `plugins/script/rules/instant.js` and the scripts' `Date` read these, and many more.

/// Each `0` stands for a digit, and `T` also for a space.
const DAY: &[u8] = b"0000-00-00";
const CLOCK: &[u8] = b"T00:00:00";
const OFFSET: &[u8] = b"00:00";
const FRACTION_DIGITS_MAX: usize = 9;
const OFFSET_HOURS_MAX: u32 = 14;
/// As seconds this is in the year 5138, and as milliseconds in 1973.
const SECONDS_MAX: f64 = 1e11;

/// Whether it is a day of the calendar, alone or with a time of day to the second.
pub fn is_iso_time(text: &str) -> bool {
    let text = text.as_bytes();
    after(DAY, text).is_some_and(|clock| is_day(text) && (clock.is_empty() || is_clock(clock)))
}

/// The unit of a Unix time, from seconds to nanoseconds, as its size shows it.
pub fn ticks_per_second(time: f64) -> Option<f64> {
    let mut units = [1.0, 1e3, 1e6, 1e9].into_iter();
    units.find(|ticks| (0.0..SECONDS_MAX * ticks).contains(&time))
}

/// The rest of a text that begins like the pattern.
fn after<'a>(pattern: &[u8], text: &'a [u8]) -> Option<&'a [u8]> {
    let (start, rest) = text.split_at_checked(pattern.len())?;
    let is_alike = |(wanted, byte): (&u8, &u8)| match wanted {
        b'0' => byte.is_ascii_digit(),
        b'T' => matches!(byte, b'T' | b' '),
        _ => wanted == byte,
    };
    pattern.iter().zip(start).all(is_alike).then_some(rest)
}

fn is_clock(clock: &[u8]) -> bool {
    let Some(rest) = after(CLOCK, clock) else {
        return false;
    };
    if number(&clock[1..3]) > 23 || number(&clock[4..6]) > 59 || number(&clock[7..9]) > 59 {
        return false;
    }
    let [b'.', fraction @ ..] = rest else {
        return is_zone(rest);
    };
    let digits = fraction
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    (1..=FRACTION_DIGITS_MAX).contains(&digits) && is_zone(&fraction[digits..])
}

fn is_day(day: &[u8]) -> bool {
    let year = number(&day[..4]);
    let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let days = match number(&day[5..7]) {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => 0,
    };
    year >= 1000 && (1..=days).contains(&number(&day[8..10]))
}

fn is_zone(zone: &[u8]) -> bool {
    match zone {
        b"" | b"Z" => true,
        [b'+' | b'-', offset @ ..] => {
            after(OFFSET, offset).is_some_and(<[u8]>::is_empty)
                && number(&offset[..2]) <= OFFSET_HOURS_MAX
                && number(&offset[3..]) <= 59
        }
        _ => false,
    }
}

fn number(digits: &[u8]) -> u32 {
    (digits.iter()).fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'))
}
