// Reads a timestamp as an instant. Unlike `Date`, it keeps every digit of the fraction, and never uses the local time zone.

/** ISO 8601, also with the spaces and zone names that SQL, Python, Ruby, Go and Java print. */
const NUMERIC =
  /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:(?:Z|UTC|GMT|([+-])(\d\d)(?::?(\d\d))?(?: [A-Z]{3,5}| [+-]\d+)?)(?:\[[\w/+-]+\])?)?)?$/i;
/** As in mail and HTTP headers, and as `String(date)` prints it. */
const WORDED = /^(?:\w{3},? )?(?:\d\d? [A-Z][a-z]{2}|[A-Z][a-z]{2} \d\d?) \d{4} \d\d:\d\d:\d\d (?:GMT|UTC|(?:GMT)?[+-]\d{4})(?: \([^()]*\))?$/;
/** The calendar repeats after 400 years. Adding them keeps `Date.UTC` from reading the year 1 as 1901. */
const CYCLE_YEARS = 400;
const CYCLE_MS = 146_097 * 86_400_000;
/** As seconds this is in the year 5138, and as milliseconds in 1973. */
const SECONDS_MAX = 1e11;
/** A number looks like a Unix time if it falls between the years 2001 and 2096. */
export const RECENT_SECONDS_MIN = 1e9;
const RECENT_SECONDS_MAX = 4e9;

/**
 * @param {string} text
 * @returns {[number, number] | undefined} The whole second, in milliseconds since 1970, and the fraction of a second.
 */
export function instant(text) {
  const parts = NUMERIC.exec(text);
  if (!parts) {
    const time = WORDED.test(text) ? Date.parse(text) : Number.NaN;
    return Number.isNaN(time) ? undefined : [time, 0];
  }
  const year = Number(parts[1]) + CYCLE_YEARS;
  const month = Number(parts[2]) - 1;
  const day = Number(parts[3]);
  const hour = Number(parts[4] ?? 0);
  const minute = Number(parts[5] ?? 0);
  const second = Number(parts[6] ?? 0);
  const zoneHours = Number(parts[9] ?? 0);
  const zoneMinutes = Number(parts[10] ?? 0);
  const isDay = month >= 0 && month < 12 && day >= 1 && (day <= 28 || Date.UTC(year, month, day) < Date.UTC(year, month + 1, 1));
  if (!isDay || hour > 23 || minute > 59 || second > 60 || zoneHours > 23 || zoneMinutes > 59) return undefined;
  const offset = (parts[8] === "-" ? -1 : 1) * (zoneHours * 60 + zoneMinutes);
  return [Date.UTC(year, month, day, hour, minute - offset, second) - CYCLE_MS, parts[7] ? Number(`.${parts[7]}`) : 0];
}

/**
 * The same for a timestamp or a Unix time, which may be a string of digits.
 * @param {unknown} value
 * @returns {[number, number] | undefined}
 */
export function anyInstant(value) {
  if (typeof value === "string" && !/^\d{1,20}(\.\d{1,9})?$/.test(value)) return instant(value);
  if (typeof value !== "string" && typeof value !== "number" && typeof value !== "bigint") return undefined;
  const number = Number(value);
  const ticks = ticksPerSecond(number);
  if (!ticks) return undefined;
  const whole = /^\d+$/.test(String(value)) ? BigInt(value) : BigInt(Math.floor(number));
  return [Number(whole / BigInt(ticks)) * 1000, (Number(whole % BigInt(ticks)) + (number % 1)) / ticks];
}

/**
 * The unit of a Unix time, from seconds to nanoseconds, as its size shows it.
 * @param {number} time
 * @returns {number | undefined}
 */
function ticksPerSecond(time) {
  return time < 0 ? undefined : [1, 1e3, 1e6, 1e9].find((ticks) => time < SECONDS_MAX * ticks);
}

/**
 * The seconds that a number stands for, if it may be a Unix time up to 2096 in a smaller unit. Otherwise the number itself.
 * @param {number | bigint} value
 * @returns {number}
 */
export function inSeconds(value) {
  const number = Number(value);
  if (number < SECONDS_MAX) return number;
  const ticks = ticksPerSecond(number) ?? 1;
  const seconds = number / ticks;
  // What would be an early time in microseconds is more often the year 9999 in milliseconds.
  return seconds < RECENT_SECONDS_MAX && (ticks === 1e3 || seconds >= RECENT_SECONDS_MIN) ? seconds : number;
}

/**
 * Whether a number looks like a Unix time, in any unit.
 * @param {number | bigint} value
 * @returns {boolean}
 */
export function isRecent(value) {
  const seconds = inSeconds(value);
  return seconds >= RECENT_SECONDS_MIN && seconds < RECENT_SECONDS_MAX;
}

/**
 * A timestamp in one fixed form, whose order as text is that of time. Any other text stays as it is.
 * @param {string} text
 * @returns {string}
 */
export function sortable(text) {
  const time = text.length >= 10 && (text[4] === "-" || text.includes(":")) && instant(text);
  return time ? new Date(time[0]).toISOString().slice(0, -5) + time[1].toFixed(17).slice(1) : text;
}
