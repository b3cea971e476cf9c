//! The usual ways to write a time. `plugins/script/rules/instant.js` and the scripts' `Date` read these, and many more.

/// Each `0` stands for a digit, and `T` also for a space.
const DAY: &[u8] = b"0000-00-00";
const CLOCK: &[u8] = b"T00:00:00";
const OFFSET: &[u8] = b"00:00";
const FRACTION_DIGITS_MAX: usize = 9;
const OFFSET_HOURS_MAX: u32 = 14;
/// As seconds this is in the year 5138, and as milliseconds in 1973.
const SECONDS_MAX: f64 = 1e11;

/// A day of the calendar, alone or with a time of day to the second.
pub struct IsoTime<'a> {
    /// All that precedes the zone.
    pub local: &'a [u8],
    pub fraction_digits: usize,
    /// Empty, `Z`, or an offset such as `+01:00`.
    pub zone: &'a [u8],
}

impl<'a> IsoTime<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let text = text.as_bytes();
        let mut zone = after(DAY, text).filter(|_| is_day(text))?;
        let mut fraction_digits = 0;
        if !zone.is_empty() {
            let clock = zone;
            zone = after(CLOCK, clock)?;
            if number(&clock[1..3]) > 23 || number(&clock[4..6]) > 59 || number(&clock[7..9]) > 59 {
                return None;
            }
            if let [b'.', rest @ ..] = zone {
                fraction_digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
                let is_usual = (1..=FRACTION_DIGITS_MAX).contains(&fraction_digits);
                zone = is_usual.then(|| &rest[fraction_digits..])?;
            }
        }
        is_zone(zone).then(|| Self {
            local: &text[..text.len() - zone.len()],
            fraction_digits,
            zone,
        })
    }
}

/// False only for text that no rule reads as a timestamp.
pub fn may_be_timestamp(text: &str) -> bool {
    after(DAY, text.as_bytes()).is_some() || (text.contains(':') && text.contains(' '))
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
