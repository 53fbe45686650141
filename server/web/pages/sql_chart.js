// A chart of a query's result. The first column is the horizontal axis, and each later column of numbers is a series. With three
// columns of which only the last has numbers, each value of the second is a series. Times get lines, and all else bars.

import { short, visible } from "../format.js";
import { empty, html } from "../parts.js";
import { useLayoutEffect, useRef, useState } from "../vendor/hooks.js";

const [HEIGHT, TOP, LEFT, BOTTOM] = [300, 10, 56, 24];
const [SERIES_MAX, BARS_MAX] = [6, 60];

/** @param {SqlColumn} column */
export const isNumber = ({ type }) => /^(smallint|integer|bigint|numeric|real|double precision)$/.test(type);

/** A time without a zone is drawn as if it were in UTC. @param {string} text */
const instant = (text) => Date.parse(text.length === 10 ? text : text.replace(" ", "T").replace(/(:[\d.]+)([+-]\d\d)?$/, (_, rest, zone) => `${rest}${zone ? `${zone}:00` : "Z"}`));

/** The labels of the axis, and each series with its value at each. @param {SqlRows} result */
function arranged({ columns, rows }) {
  const number = (/** @type {string | null} */ text) => (text === null ? NaN : Number(text));
  if (columns.length !== 3 || isNumber(columns[1]) || !isNumber(columns[2])) {
    const series = columns.flatMap((c, n) => (n > 0 && isNumber(c) ? [{ title: c.name, values: rows.map((row) => number(row[n])) }] : []));
    return { labels: rows.map(([label]) => label ?? "null"), series };
  }
  const [labels, titles] = [0, 1].map((n) => [...new Set(rows.map((row) => row[n] ?? "null"))]);
  const values = new Map(rows.map(([label, title, value]) => [JSON.stringify([label ?? "null", title ?? "null"]), number(value)]));
  return { labels, series: titles.map((title) => ({ title, values: labels.map((label) => values.get(JSON.stringify([label, title])) ?? NaN) })) };
}

/** Round values from the least to the most, with zero among them. @param {number[]} values */
function ticks(values) {
  const [least, most] = [Math.min(0, ...values), Math.max(0, ...values)];
  const power = 10 ** Math.floor(Math.log10((most - least || 1) / 4));
  const step = ([1, 2, 5].find((n) => n * power * 4 >= most - least) ?? 10) * power;
  const first = Math.floor(least / step);
  return Array.from({ length: Math.max(Math.ceil(most / step) - first, 1) + 1 }, (_, n) => (first + n) * step);
}

/** @param {{ result: SqlRows }} props */
export function SqlChart({ result }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);
  const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
  const { labels, series: all } = arranged(result);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry.contentRect.width));
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, [all.length > 0]);
  if (!all.length) return empty("Nothing to draw", "A chart needs a column of labels or times, and then one of numbers.");
  const times = labels.map(instant);
  const isTime = /^(date|timestamp)[^[]*$/.test(result.columns[0].type) && times.filter(Number.isFinite).length > 1;
  const places = isTime ? [...times.keys()].filter((n) => Number.isFinite(times[n])).toSorted((a, b) => times[a] - times[b]) : [...labels.keys()].slice(0, BARS_MAX);
  const [series, inner, start, end] = [all.slice(0, SERIES_MAX), width - LEFT - 6, times[places[0]], times[places.at(-1) ?? 0]];
  const levels = ticks(series.flatMap(({ values }) => places.map((n) => values[n])).filter(Number.isFinite));
  const [band, low, high] = [inner / places.length, levels[0], levels.at(-1) ?? 1];
  const x = (/** @type {number} */ n) => LEFT + (isTime ? ((times[n] - start) / (end - start || 1)) * inner : (n + 0.5) * band);
  const y = (/** @type {number} */ value) => TOP + ((high - value) / (high - low)) * (HEIGHT - TOP - BOTTOM);
  const isDaily = isTime && places.every((n) => /^\S+( 00:00:00\S*)?$/.test(labels[n]));
  const label = (/** @type {number} */ n) => visible(labels[n].slice(0, isDaily ? 10 : 16));
  const room = Math.max(...places.map((n) => label(n).length)) * 6.5 + 16;
  const named = places.reduce((kept, n) => (x(n) - (kept.length ? x(kept.at(-1) ?? 0) : -room) >= room && x(n) + room / 2 < width + 24 ? [...kept, n] : kept), /** @type {number[]} */ ([]));
  const shown = pointer === null ? null : places.reduce((best, n) => (Math.abs(x(n) - pointer) < Math.abs(x(best) - pointer) ? n : best));
  const drawn = series.map(({ values }, order) => {
    const [own, thick] = [places.filter((n) => Number.isFinite(values[n])), Math.min(band * 0.8, 90) / series.length];
    const bar = (/** @type {number} */ n) => html`<rect class="bar" x=${x(n) + (order - series.length / 2) * thick} width=${thick * 0.92} y=${y(Math.max(values[n], 0))} height=${Math.abs(y(values[n]) - y(0))} />`;
    const dot = (/** @type {number} */ n) => (n === shown || own.length < 40) && html`<circle cx=${x(n)} cy=${y(values[n])} r="3" />`;
    return html`<g class="line${order}">${isTime ? html`<polyline points=${own.map((n) => `${x(n).toFixed(1)},${y(values[n]).toFixed(1)}`).join(" ")} />${own.map(dot)}` : own.map(bar)}</g>`;
  });
  const left = [all.length > SERIES_MAX && `${SERIES_MAX} of ${all.length} series`, places.length < labels.length && `${places.length} of ${labels.length} values`].filter(Boolean);
  return html`<figure class="chart" ref=${box}>
    <figcaption>${series.map(({ title, values }, order) => html`<span class="line${order}">${visible(title)} <b>${shown !== null && Number.isFinite(values[shown]) && values[shown].toLocaleString("en")}</b></span>`)}
      <time class="faint">${shown === null ? left.join(", ") : visible(labels[shown].slice(0, 60))}</time></figcaption>
    <svg height=${HEIGHT} aria-hidden="true" onPointerMove=${(/** @type {PointerEvent} */ e) => setPointer(e.offsetX)} onPointerLeave=${() => setPointer(null)}>
      ${width > 0 && html`
        ${levels.map((v) => html`<line x1=${LEFT} x2=${width} y1=${y(v)} y2=${y(v)} /><text x=${LEFT - 8} y=${y(v) + 4} text-anchor="end">${high - low < 1 ? Number(v.toPrecision(2)) : short(v)}</text>`)}
        ${named.map((n) => html`<text x=${x(n)} y=${HEIGHT - 5} text-anchor="middle">${label(n)}</text>`)}
        ${drawn}`}
    </svg>
  </figure>`;
}
