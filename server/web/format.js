// Numbers, times and users' text as people read them. An unknown value is a dash.

/** @typedef {number | null | undefined} Amount */

export const UNKNOWN = "–";
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const rough = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/**
 * @param {(n: number) => string} show
 * @returns {(n: Amount) => string}
 */
const orUnknown = (show) => (amount) => (amount === null || amount === undefined ? UNKNOWN : show(amount));

export const count = orUnknown((amount) => whole.format(amount));
export const short = orUnknown((amount) => rough.format(Math.round(amount * 100) / 100));
export const rate = orUnknown((amount) => `${short(amount)}/s`);

export const bytes = orUnknown((amount) => {
  // 0.9995 moves what would be rounded to "1000 kB" up to "1 MB".
  const step = Math.min(Math.floor(Math.log10(Math.max(amount, 1) / 0.9995) / 3), 5);
  return `${Number((amount / 1000 ** step).toPrecision(3))} ${["B", "kB", "MB", "GB", "TB", "PB"][step]}`;
});
export const byteRate = orUnknown((amount) => `${bytes(amount < 1000 ? Math.round(amount) : amount)}/s`);

export const duration = orUnknown((ms) => {
  const totalSeconds = Math.round(ms / 1000);
  if (ms < 10000) return `${Math.round(ms / 100) / 10} s`;

  /**
   * @param {number} large
   * @param {string} unit
   * @param {number} small
   * @param {string} next
   */
  const inTwoUnits = (large, unit, small, next) =>
    `${Math.floor(large)} ${unit}${Math.floor(small) ? ` ${Math.floor(small)} ${next}` : ""}`;

  if (totalSeconds < 60) return `${totalSeconds} s`;
  if (totalSeconds < 3600) return inTwoUnits(totalSeconds / 60, "min", totalSeconds % 60, "s");
  return totalSeconds < 86400
    ? inTwoUnits(totalSeconds / 3600, "h", (totalSeconds % 3600) / 60, "min")
    : inTwoUnits(totalSeconds / 86400, "d", (totalSeconds % 86400) / 3600, "h");
});

/**
 * In the reader's time zone, as 2026-01-31 14:05:09.120. A producer can set any number, so one that is no date stays a
 * number.
 */
export const time = orUnknown((ms) => {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60000);
  if (ms < 0) return UNKNOWN;
  return Number.isNaN(local.getTime()) ? String(ms) : local.toISOString().replace("T", " ").replace("Z", "");
});
export const seconds = orUnknown((ms) => time(ms).replace(/\.\d+$/, ""));

/**
 * "1 topic", "2 topics"
 * @param {number} amount
 * @param {string} noun
 */
export const some = (amount, noun) => `${count(amount)} ${noun}${amount === 1 ? "" : "s"}`;

/**
 * A message of the broker's, which begins in lower case.
 * @param {string} text
 */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? "" : ".");

/**
 * Makes control characters visible, and those that change the direction of text, with which a name could pose as
 * another.
 * @param {string} text
 * @param {boolean} [hasLines] Line breaks and tabs stay.
 */
export const visible = (text, hasLines = false) =>
  text.replace(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, (character) => {
    const code = character.charCodeAt(0);
    if (hasLines && "\n\t".includes(character)) return character;

    // From U+2400 on, Unicode has a picture for each of the first 32 characters.
    return code < 32 ? String.fromCharCode(0x2400 + code) : `\\u${code.toString(16).padStart(4, "0")}`;
  });
