// Numbers, times and users' text as people read them. An unknown value is a dash.

/** @typedef {number | null | undefined} Amount */

export const UNKNOWN = "–";
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const rough = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {(n: number) => string} show @returns {(n: Amount) => string} */
const known = (show) => (n) => (n === null || n === undefined ? UNKNOWN : show(n));

export const count = known((n) => whole.format(n));
export const short = known((n) => rough.format(Math.round(n * 100) / 100));
export const rate = known((n) => `${short(n)}/s`);

export const bytes = known((n) => {
  const step = Math.min(Math.floor(Math.log10(Math.max(n, 1) / 0.9995) / 3), 5);
  return `${Number((n / 1000 ** step).toPrecision(3))} ${["B", "kB", "MB", "GB", "TB", "PB"][step]}`;
});
export const byteRate = known((n) => `${bytes(n < 1000 ? Math.round(n) : n)}/s`);

export const duration = known((ms) => {
  const s = Math.round(ms / 1000);
  if (ms < 10000) return `${Math.round(ms / 100) / 10} s`;
  /** @param {number} large @param {string} unit @param {number} small @param {string} next */
  const two = (large, unit, small, next) => `${Math.floor(large)} ${unit}${Math.floor(small) ? ` ${Math.floor(small)} ${next}` : ""}`;
  if (s < 60) return `${s} s`;
  if (s < 3600) return two(s / 60, "min", s % 60, "s");
  return s < 86400 ? two(s / 3600, "h", (s % 3600) / 60, "min") : two(s / 86400, "d", (s % 86400) / 3600, "h");
});

/** In the reader's time zone, as 2026-01-31 14:05:09.120. A producer can set any number, so one that is no date stays a number. */
export const time = known((ms) => {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60000);
  if (ms < 0) return UNKNOWN;
  return Number.isNaN(local.getTime()) ? String(ms) : local.toISOString().replace("T", " ").replace("Z", "");
});
export const seconds = known((ms) => time(ms).replace(/\.\d+$/, ""));

/** "1 topic", "2 topics" @param {number} n @param {string} noun */
export const some = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/** A message of the broker's, which begins in lower case. @param {string} text */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? "" : ".");

/**
 * Makes control characters visible, and those that change the direction of text, with which a name could pose as another.
 * @param {string} text @param {boolean} [hasLines] Line breaks and tabs stay.
 */
export const visible = (text, hasLines = false) =>
  text.replace(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (c) => {
    const code = c.charCodeAt(0);
    if (hasLines && "\n\t".includes(c)) return c;
    return code < 32 ? String.fromCharCode(0x2400 + code) : `\\u${code.toString(16).padStart(4, "0")}`;
  });
