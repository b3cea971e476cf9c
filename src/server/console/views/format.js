// Numbers, sizes and times as short text. The API sends 64-bit numbers as strings; a figure that is not known is a dash.

const UNKNOWN = "–";
const whole = new Intl.NumberFormat("en");
const rounded = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const list = new Intl.ListFormat("en-GB");

export function count(value) {
  return value === undefined ? UNKNOWN : whole.format(Number(value));
}

export function compact(value) {
  return value === undefined ? UNKNOWN : rounded.format(Math.round(value * 100) / 100);
}

export function plural(value, noun) {
  return `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;
}

export function size(bytes) {
  if (bytes === undefined) return UNKNOWN;
  return scaled(
    Number(bytes),
    [
      ["TiB", 2 ** 40],
      ["GiB", 2 ** 30],
      ["MiB", 2 ** 20],
      ["KiB", 2 ** 10],
      ["B", 1],
    ],
    precise,
  );
}

export function latency(seconds) {
  return seconds === undefined
    ? UNKNOWN
    : scaled(
        seconds,
        [
          ["s", 1],
          ["ms", 1e-3],
          ["µs", 1e-6],
        ],
        precise,
      );
}

export function duration(ms) {
  const units = [
    ["d", 86_400_000],
    ["h", 3_600_000],
    ["min", 60_000],
    ["s", 1000],
  ];
  return scaled(Math.max(0, Number(ms)), units, { format: Math.floor });
}

/** A wall-clock time in the browser's zone, with the date unless it is today. */
export function time(ms) {
  const date = new Date(Number(ms));
  const isToday = date.toDateString() === new Date().toDateString();
  return date.toLocaleString("en-GB", { timeStyle: "medium", dateStyle: isToday ? undefined : "medium" });
}

export function names(all) {
  return list.format(all);
}

/** A digest as the command line shows it. */
export function short(digest) {
  return digest.slice(0, 12);
}

/** `ROLE_WANTS_TO_JOIN` after the prefix `ROLE_` is `wants to join`. */
export function enumText(name, prefix) {
  return String(name).replace(prefix, "").replaceAll("_", " ").toLowerCase();
}

function scaled(value, units, { format }) {
  const [unit, factor] = units.find(([, factor]) => value >= factor) ?? units.at(-1);
  return `${format(value / factor)}\u00a0${unit}`;
}
