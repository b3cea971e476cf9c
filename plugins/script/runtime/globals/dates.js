// Reads dates by the rules of V8, the engine of Node.js. The standard defines only the ISO form, and QuickJS reads others differently.
//
// Invariant: every text that Node.js reads gives the instant that it has there in UTC. Any other is NaN, unless `respelled` knows it.

const { parse: parseIso, UTC } = Date;

/** What both engines read alike, once it has a T. */
const COMMON = /^[1-9]\d{3}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])(?:[T ](?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{1,9})?(?:Z|[+-][01]\d:[0-5]\d)?)?$/;
const ISO_DAY = /^(\d{4}|\+\d{6}|-(?!0{6})\d{6})(?!\d)(?:-(?:(0[1-9]|1[0-2])(?!\d)(?:-(?:(0[1-9]|[12]\d|3[01])(?!\d))?)?)?)?/;
const ISO_TIME = /^t(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:z|([+-])([01]\d|2[0-3]):?([0-5]\d))?$/;
const TOKEN = /\d+|[^\0-@\s]+|[\s\S]/g;
const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const ZONE_HOURS = new Map(Object.entries({ z: 0, ut: 0, utc: 0, gmt: 0, edt: -4, est: -5, cdt: -5, cst: -6, mdt: -6, mst: -7, pdt: -7, pst: -8 }));
const EUROPEAN_HOURS = new Map(Object.entries({ WET: 0, WEST: 1, CET: 1, CEST: 2, EET: 2, EEST: 3 }));

/**
 * @param {unknown} value
 * @returns {number}
 */
export function parseDate(value) {
  const given = `${value}`;
  if (COMMON.test(given)) return parseIso(given.replace(" ", "T"));
  const time = parseAsV8(given);
  return Number.isNaN(time) && respelled(given) !== given ? parseAsV8(respelled(given)) : time;
}

/**
 * Scripts of 0.3.0 may rely on three forms that Node.js lacks: a decimal comma, an offset without minutes, and European zones.
 * @type {(text: string) => string}
 */
function respelled(text) {
  return text
    .replace(/(T\d\d:\d\d:\d\d),/, "$1.")
    .replace(/T[\d:.]+[+-]\d\d$/, "$&:00")
    .replace(/ ([CEW]ES?T)(?= |$)/, (_, zone) => ` GMT+0${EUROPEAN_HOURS.get(zone)}00`);
}

/** @type {(given: string) => number} */
function parseAsV8(given) {
  const [text = ""] = given.toLowerCase().split("\0", 1);
  const [head = "", ...parts] = ISO_DAY.exec(text) ?? [];
  const day = parts.filter(Boolean).map(Number);
  const rest = text.slice(head.length);
  if (head && !head.endsWith("-")) {
    if (!rest) return instant(day, [], 0);
    const [time, hour, minute, second = 0, fraction = "0", sign, zoneHour = 0, zoneMinute = 0] = ISO_TIME.exec(rest) ?? [];
    if (hour === "24" && Number(fraction)) return NaN;
    const offset = (sign === "-" ? -1 : 1) * (Number(zoneHour) * 60 + Number(zoneMinute));
    if (time) return instant(day, [hour, minute, second, milliseconds(fraction)].map(Number), offset);
  }
  return new FreeFormDate(head ? rest : rest.replace(/^-0{6}(?!\d)/, ""), day).read();
}

/** Sorts the numbers and words of a text into a day, a time and a zone. Each `take` method returns whether its token may stand there. */
class FreeFormDate {
  /** @type {number[]} From the hour to the millisecond. */
  time = [];
  /** @type {{ sign: number, hours: number, minutes?: number } | undefined} */
  zone;
  /** @type {string | undefined} */
  meridiem;
  namedMonth = 0;

  /**
   * @param {string} text
   * @param {number[]} day The numbers that came before it.
   */
  constructor(text, day) {
    /** @type {string[]} The next one is last. */
    this.tokens = (text.match(TOKEN) ?? []).reverse();
    this.day = day;
    this.hasNumber = day.length > 0;
  }

  /** @returns {number} */
  read() {
    while (this.tokens.length) if (!this.take(this.next())) return NaN;
    const [first, second = 1, third = 1] = this.day;
    const [hour = 0, ...smaller] = this.time;
    if (first === undefined || this.day.length > 3 || this.time.length > 4 || (this.meridiem && hour > 12)) return NaN;
    const isYearFirst = first < 1 || first > 31;
    let [year, month, day] = isYearFirst ? [first, second, third] : [third, first, second];
    if (this.namedMonth) [year, month, day] = isYearFirst ? [first, this.namedMonth, second] : [second, this.namedMonth, first];
    if (year >= 0 && year < 100) year += year < 50 ? 2000 : 1900;
    const hourOfDay = this.meridiem ? (hour % 12) + (this.meridiem === "pm" ? 12 : 0) : hour;
    const { sign = 1, hours = 0, minutes = 0 } = this.zone ?? {};
    return instant([year, month, day], [hourOfDay, ...smaller], sign * (hours * 60 + minutes));
  }

  /** @param {string} token */
  take(token) {
    if (isDigits(token)) return this.takeNumber(numberOf(token));
    if (token >= "A" && token.trim()) return this.takeWord(token);
    const isSign = token === "+" || token === "-";
    if (isSign && (this.time.length || (this.zone?.hours === 0 && this.zone.minutes === 0))) return this.takeOffset(token === "+" ? 1 : -1);
    for (let depth = Number(token === "("); depth && this.tokens.length; ) {
      const inner = this.next();
      depth += Number(inner === "(") - Number(inner === ")");
    }
    return !(this.hasNumber && (isSign || token === ")"));
  }

  /** @param {number} number */
  takeNumber(number) {
    const { time, zone } = this;
    this.hasNumber = true;
    if (this.skip(":")) {
      if (this.skip(":")) return time.push(number, 0) === 2;
      time.push(number);
      this.skip(".");
      return true;
    }
    const continuesTime = number < ([0, 60, 60, 1000][time.length] ?? 0);
    if (this.skip(".") && continuesTime) {
      const fraction = this.next();
      this.time = [...time, number, milliseconds(fraction), 0].slice(0, 4);
      return isDigits(fraction);
    }
    if (zone && zone.minutes === undefined && number < 60) {
      zone.minutes = number;
    } else if (continuesTime) {
      this.time = [...time, number, 0, 0].slice(0, 4);
      return /^[\sz+-]?$/.test(this.peek());
    } else {
      this.day.push(number);
      this.skip("-");
    }
    return true;
  }

  /** @param {string} word */
  takeWord(word) {
    const month = MONTHS.indexOf(word.slice(0, 3)) + 1;
    const hours = ZONE_HOURS.get(word);
    if (month) {
      this.namedMonth = month;
      this.skip("-");
    } else if ((word === "am" || word === "pm") && this.time.length) {
      this.meridiem = word;
    } else if (hours !== undefined && this.hasNumber) {
      this.zone = { sign: 1, hours, minutes: 0 };
    } else {
      return !this.hasNumber && !isDigits(this.peek()); // Such as a weekday.
    }
    return true;
  }

  /** @param {number} sign */
  takeOffset(sign) {
    const digits = isDigits(this.peek()) ? this.next() : "";
    const number = numberOf(digits);
    if (this.peek() === ":") {
      this.zone = { sign, hours: number };
      return true;
    }
    this.zone = digits.length > 2 ? { sign, hours: Math.floor(number / 100), minutes: number % 100 } : { sign, hours: number, minutes: 0 };
    return digits.length > 0 && digits.length <= 4;
  }

  peek() {
    return this.tokens.at(-1) ?? "";
  }

  next() {
    return this.tokens.pop() ?? "";
  }

  /** @param {string} mark */
  skip(mark) {
    return this.peek() === mark && Boolean(this.next());
  }
}

/** @type {(token: string) => boolean} */
function isDigits(token) {
  return token >= "0" && token < ":";
}

/**
 * V8 reads nine significant digits.
 * @type {(digits: string) => number}
 */
function numberOf(digits) {
  return Number(digits.length > 9 ? digits.replace(/^0+/, "").slice(0, 9) : digits);
}

/** @type {(fraction: string) => number} */
function milliseconds(fraction) {
  return Math.floor((numberOf(fraction) * 1000) / 10 ** Math.min(fraction.length, 9));
}

/**
 * A day such as February 30 runs over into the next month.
 * @type {(day: number[], time: number[], offsetMinutes: number) => number}
 */
function instant([year = 0, month = 1, day = 1], [hour = 0, minute = 0, second = 0, millisecond = 0], offsetMinutes) {
  const isTime = hour === 24 ? minute + second + millisecond === 0 : hour < 24 && minute < 60 && second < 60 && millisecond < 1000;
  if (!isTime || month < 1 || month > 12 || day < 1 || day > 31) return NaN;
  // The years are counted as months, because Date.UTC takes the year 99 for 1999.
  return UTC(2000, (year - 2000) * 12 + month - 1, day, hour, minute - offsetMinutes, second, millisecond);
}
