// Numbers, times and commands as text. A missing value is a dash.

/** @typedef {(value: number | null | undefined) => string} Format */

export const MISSING = "–";
export const ENGINES = { postgresql: "PostgreSQL", mariadb: "MariaDB", mysql: "MySQL" };

const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const FRACTION = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const SECONDS = { d: 86_400, h: 3600, m: 60, s: 1 };

/** What users call an instance. Other daemons keep their names. @type {(status: import("./types").Status, name: string) => string} */
export function instanceName(status, name) {
  return status.instances.find((instance) => instance.name === name)?.identifier ?? name;
}

/** @type {Format} */
export function number(value) {
  return value == null ? MISSING : (Math.abs(value) < 10 ? FRACTION : COMPACT).format(value);
}

/** @type {Format} */
export function bytes(value) {
  if (value == null) return MISSING;
  const power = Math.max(
    0,
    BYTE_UNITS.findLastIndex((_, index) => 1024 ** index * 0.976 <= value),
  );
  return `${number(value / 1024 ** power)} ${BYTE_UNITS[power]}`;
}

/** @type {(suffix: string, format?: Format) => Format} */
export function withUnit(suffix, format = number) {
  return (value) => (value == null ? MISSING : format(value) + suffix);
}

/** @type {Format} */
export function milliseconds(value) {
  return value && value >= 1000 ? `${number(value / 1000)} s` : withUnit(" ms")(value);
}

/** A capacity, which is not rounded. @param {number} units */
export function acu(units) {
  return `${units} ACU`;
}

/** A period in the largest unit that divides it, as the command line accepts it. @param {number} seconds */
export function period(seconds) {
  const [unit, size] = Object.entries(SECONDS).find(([, size]) => size <= seconds && seconds % size === 0) ?? ["s", 1];
  return `${seconds / size}${unit}`;
}

/** @type {(amount: number, noun: string) => string} */
export function count(amount, noun) {
  return `${amount} ${noun}${amount === 1 ? "" : "s"}`;
}

/** Seconds since 1970 of a time in RFC 3339. @param {string} time */
export function unix(time) {
  return Date.parse(time) / 1000;
}

/** The inverse of `unix`. @param {number} seconds */
export function rfc3339(seconds) {
  return new Date(seconds * 1000).toISOString().replace(".000", "");
}

/** A time in the browser's zone, as `2026-12-16 09:00:00`. @param {string | number} time In RFC 3339, or in seconds since 1970. */
export function local(time) {
  const seconds = typeof time === "string" ? unix(time) : time;
  return rfc3339(seconds - new Date(seconds * 1000).getTimezoneOffset() * 60)
    .slice(0, 19)
    .replace("T", " ");
}

/** Converts the times in a message from the server's zone to the browser's. @param {string} text */
export function withLocalTimes(text) {
  return text.replaceAll(/\d{4}-\d\d-\d\d \d\d:\d\d:\d\d[+-]\d\d:\d\d/g, (time) => {
    const seconds = unix(time.replace(" ", "T"));
    return Number.isNaN(seconds) ? time : local(seconds);
  });
}

/** @param {string} text */
export function capitalized(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** A word of the API, such as `catching-up`, as a label. @param {string} word */
export function label(word) {
  return capitalized(word.replaceAll(/[-_]/g, " "));
}

/** Quotes the arguments of a command for a POSIX shell. @param {string[]} words */
export function shell(words) {
  return words.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" ");
}
