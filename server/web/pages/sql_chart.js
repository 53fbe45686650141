// A chart of a query's result. The first column is the horizontal axis, and each later column of numbers is a series.
// With three columns of which only the last has numbers, each value of the second is a series. Times get lines, and all
// else bars.

import { useWidth } from "../chart.js";
import { short, visible } from "../format.js";
import { empty, html } from "../parts.js";
import { useState } from "../vendor/hooks.js";

// The height and the margins, in pixels.
const HEIGHT = 300;
const TOP = 10;
const LEFT = 56;
const BOTTOM = 24;

const SERIES_MAX = 6;
const BARS_MAX = 60;

/** @param {SqlColumn} column */
export const isNumber = ({ type }) => /^(smallint|integer|bigint|numeric|real|double precision)$/.test(type);

/**
 * A time without a zone is drawn as if it were in UTC.
 * @param {string} text
 */
function parseTime(text) {
  const isDate = text.length === 10;
  if (isDate) return Date.parse(text);

  // PostgreSQL writes "2026-01-31 14:05:09+01", and browsers expect "2026-01-31T14:05:09+01:00".
  const iso = text
    .replace(" ", "T")
    .replace(/(:[\d.]+)([+-]\d\d)?$/, (_, rest, zone) => `${rest}${zone ? `${zone}:00` : "Z"}`);
  return Date.parse(iso);
}

/**
 * The labels of the axis, and each series with its value at each.
 * @param {SqlRows} result
 */
function toSeries({ columns, rows }) {
  const number = (/** @type {string | null} */ text) => (text === null ? NaN : Number(text));

  if (columns.length !== 3 || isNumber(columns[1]) || !isNumber(columns[2])) {
    const series = columns.flatMap((column, n) =>
      n > 0 && isNumber(column) ? [{ title: column.name, values: rows.map((row) => number(row[n])) }] : [],
    );
    return { labels: rows.map(([label]) => label ?? "null"), series };
  }

  // A pivot: each row is a label, the title of a series, and a value.
  const labels = [...new Set(rows.map(([label]) => label ?? "null"))];
  const titles = [...new Set(rows.map(([, title]) => title ?? "null"))];
  const values = new Map(
    rows.map(([label, title, value]) => [JSON.stringify([label ?? "null", title ?? "null"]), number(value)]),
  );
  return {
    labels,
    series: titles.map((title) => ({
      title,
      values: labels.map((label) => values.get(JSON.stringify([label, title])) ?? NaN),
    })),
  };
}

/**
 * Round values from the least to the most, with zero among them.
 * @param {number[]} values
 */
function ticks(values) {
  const least = Math.min(0, ...values);
  const most = Math.max(0, ...values);

  // The smallest round step of which four cover the range.
  const power = 10 ** Math.floor(Math.log10((most - least || 1) / 4));
  const step = ([1, 2, 5].find((n) => n * power * 4 >= most - least) ?? 10) * power;

  const first = Math.floor(least / step);
  return Array.from({ length: Math.max(Math.ceil(most / step) - first, 1) + 1 }, (_, n) => (first + n) * step);
}

/**
 * The horizontal axis. Its `places` are the indexes of the labels that are drawn, from left to right, `x` gives the
 * pixel of each, and `band` is the width for the bars of one.
 * @param {string[]} labels
 * @param {SqlColumn} column
 * @param {number} width
 */
function horizontalAxis(labels, column, width) {
  const times = labels.map(parseTime);
  const isTime = /^(date|timestamp)[^[]*$/.test(column.type) && times.filter(Number.isFinite).length > 1;
  const places = isTime
    ? [...times.keys()].filter((n) => Number.isFinite(times[n])).toSorted((a, b) => times[a] - times[b])
    : [...labels.keys()].slice(0, BARS_MAX);

  const inner = width - LEFT - 6;
  const band = inner / places.length;
  const start = times[places[0]];
  const end = times[places.at(-1) ?? 0];
  const x = (/** @type {number} */ n) =>
    LEFT + (isTime ? ((times[n] - start) / (end - start || 1)) * inner : (n + 0.5) * band);

  return { isTime, places, band, x };
}

/** @typedef {ReturnType<typeof horizontalAxis>} HorizontalAxis */

/**
 * As many labels as fit without touching.
 * @param {string[]} labels
 * @param {HorizontalAxis} axis
 * @param {number} width
 */
function axisLabels(labels, { isTime, places, x }, width) {
  const isDaily = isTime && places.every((n) => /^\S+( 00:00:00\S*)?$/.test(labels[n]));
  const label = (/** @type {number} */ n) => visible(labels[n].slice(0, isDaily ? 10 : 16));
  // Text is not measured: a character is taken to be 6.5 pixels wide.
  const room = Math.max(...places.map((n) => label(n).length)) * 6.5 + 16;

  const texts = [];
  let lastX = -room;
  for (const place of places) {
    if (x(place) - lastX >= room && x(place) + room / 2 < width + 24) {
      texts.push(html`<text x=${x(place)} y=${HEIGHT - 5} text-anchor="middle">${label(place)}</text>`);
      lastX = x(place);
    }
  }
  return texts;
}

/**
 * Each series as a line or as bars.
 * @param {{ values: number[] }[]} series
 * @param {HorizontalAxis} axis
 * @param {(value: number) => number} y
 * @param {number | null} marked The place under the pointer.
 */
function shapes(series, { isTime, places, band, x }, y, marked) {
  const barWidth = Math.min(band * 0.8, 90) / series.length;

  return series.map(({ values }, order) => {
    const filled = places.filter((n) => Number.isFinite(values[n]));
    if (!isTime) {
      const bar = (/** @type {number} */ n) => html`
        <rect class="bar" x=${x(n) + (order - series.length / 2) * barWidth} width=${barWidth * 0.92}
          y=${y(Math.max(values[n], 0))} height=${Math.abs(y(values[n]) - y(0))} />`;
      return html`<g class="line${order}">${filled.map(bar)}</g>`;
    }

    const points = filled.map((n) => `${x(n).toFixed(1)},${y(values[n]).toFixed(1)}`).join(" ");
    const dot = (/** @type {number} */ n) =>
      (n === marked || filled.length < 40) && html`<circle cx=${x(n)} cy=${y(values[n])} r="3" />`;
    const line = html`<polyline points=${points} />${filled.map(dot)}`;
    return html`<g class="line${order}">${line}</g>`;
  });
}

/** @param {{ result: SqlRows }} props */
export function SqlChart({ result }) {
  const { labels, series: allSeries } = toSeries(result);
  // `width` follows the element whose ref is `box`, and is 0 until measured. The argument says whether it is drawn.
  const { box, width } = useWidth(allSeries.length > 0);
  const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
  const onPointerMove = (/** @type {PointerEvent} */ event) => setPointer(event.offsetX);
  if (!allSeries.length) {
    return empty("Nothing to draw", "A chart needs a column of labels or times, and then one of numbers.");
  }

  const series = allSeries.slice(0, SERIES_MAX);
  const axis = horizontalAxis(labels, result.columns[0], width);
  const { places, x } = axis;

  const levels = ticks(series.flatMap(({ values }) => places.map((n) => values[n])).filter(Number.isFinite));
  const low = levels[0];
  const high = levels.at(-1) ?? 1;
  const y = (/** @type {number} */ value) => TOP + ((high - value) / (high - low)) * (HEIGHT - TOP - BOTTOM);
  const gridLine = (/** @type {number} */ value) => html`
    <line x1=${LEFT} x2=${width} y1=${y(value)} y2=${y(value)} />
    <text x=${LEFT - 8} y=${y(value) + 4} text-anchor="end">
      ${high - low < 1 ? Number(value.toPrecision(2)) : short(value)}
    </text>`;

  // The legend has the values nearest to the pointer. Without one, it says how much of the result is drawn.
  const marked =
    pointer === null
      ? null
      : places.reduce((best, n) => (Math.abs(x(n) - pointer) < Math.abs(x(best) - pointer) ? n : best));
  const legend = series.map(({ title, values }, order) => {
    const value = marked !== null && Number.isFinite(values[marked]) && values[marked].toLocaleString("en");
    return html`<span class="line${order}">${visible(title)} <b>${value}</b></span>`;
  });
  const limits = [
    allSeries.length > SERIES_MAX && `${SERIES_MAX} of ${allSeries.length} series`,
    places.length < labels.length && `${places.length} of ${labels.length} values`,
  ].filter(Boolean);

  return html`<figure class="chart" ref=${box}>
    <figcaption>
      ${legend}
      <time class="faint">${marked === null ? limits.join(", ") : visible(labels[marked].slice(0, 60))}</time>
    </figcaption>
    <svg height=${HEIGHT} aria-hidden="true" onPointerMove=${onPointerMove} onPointerLeave=${() => setPointer(null)}>
      ${width > 0 && html`${levels.map(gridLine)}${axisLabels(labels, axis, width)}${shapes(series, axis, y, marked)}`}
    </svg>
  </figure>`;
}
