// A chart of values over time. It is SVG, so the style sheet gives it the colours of the theme.
//
// A `Point` is an array: a time in milliseconds since 1970, and then the values at that time. The oldest comes first.

import { seconds } from "./format.js";
import { html } from "./parts.js";
import { useLayoutEffect, useRef, useState } from "./vendor/hooks.js";

// The height and the margins, in pixels.
const HEIGHT = 168;
const TOP = 10;
const LEFT = 68;
const BOTTOM = 24;

const TWO_DAYS_MS = 172800000;
const SPAN_MS_MIN = 60000;
const TICKS_MS = [15, 30, 60, 120, 300, 600, 900, 1800].map((s) => s * 1000);
/** Tops of an axis of durations, whose halves are round too. */
const DURATIONS_MS = [2, 10, 20, 60, 120, 360, 600, 1200, 3600, 7200, 21600, 43200, 86400].map((s) => s * 1000);

/**
 * A round number for the top of the axis.
 * @param {number} most
 * @param {boolean} isDuration
 */
function axisTop(most, isDuration) {
  const power = 10 ** Math.floor(Math.log10(Math.max(most, 1)));
  if (isDuration) return DURATIONS_MS.find((ms) => ms >= most) ?? Math.ceil(most / TWO_DAYS_MS) * TWO_DAYS_MS;
  return ([2, 3, 4, 6, 8].find((n) => n * power >= most) ?? 10) * power;
}

/**
 * The width of the element that gets `box` as its ref.
 * @param {boolean} [isDrawn] Whether that element exists.
 */
export function useWidth(isDrawn = true) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);

  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry.contentRect.width));
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, [isDrawn]);

  return { box, width };
}

/**
 * @param {object} props
 * @param {Point[]} props.points
 * @param {{ title: string, index: number }[]} props.lines Each line's name, and its index in a point.
 * @param {(n: number | undefined) => string} props.unit
 * @param {boolean} [props.isDuration]
 */
export function Chart({ points, lines, unit, isDuration = false }) {
  const { box, width } = useWidth();
  const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
  const onPointerMove = (/** @type {PointerEvent} */ event) => setPointer(event.offsetX);

  const endMs = points.at(-1)?.[0] ?? Date.now();
  const spanMs = Math.max(endMs - (points[0]?.[0] ?? endMs), SPAN_MS_MIN);
  const values = points.flatMap((point) => lines.map(({ index }) => point[index]));
  const top = axisTop(Math.max(0, ...values), isDuration);
  const x = (/** @type {number} */ ms) => LEFT + (1 - (endMs - ms) / spanMs) * (width - LEFT - 6);
  const y = (/** @type {number} */ value) => TOP + (1 - value / top) * (HEIGHT - TOP - BOTTOM);

  const levels = [0, top / 2, top];
  const gridLine = (/** @type {number} */ value) => html`
    <line x1=${LEFT} x2=${width} y1=${y(value)} y2=${y(value)} />
    <text x=${LEFT - 8} y=${y(value) + 4} text-anchor="end">${unit(value)}</text>`;

  // Ticks are at round times, and over 90 pixels apart so that their labels do not touch.
  const stepMs = TICKS_MS.find((ms) => (ms / spanMs) * (width - LEFT) > 90) ?? 3600000;
  const lastTickMs = endMs - (endMs % stepMs);
  const ticks = Array.from({ length: Math.floor(spanMs / stepMs) + 1 }, (_, n) => lastTickMs - n * stepMs);
  const ticksInside = ticks.filter((ms) => x(ms) >= LEFT && x(ms) < width - 26);
  // `seconds` gives local time as "2026-01-31 14:05:09", so this is "14:05:09" or "14:05".
  const timeOfDay = (/** @type {number} */ ms) => seconds(ms).slice(11, stepMs < 60000 ? 19 : 16);
  const tickLabel = (/** @type {number} */ ms) =>
    html`<text x=${x(ms)} y=${HEIGHT - 5} text-anchor="middle">${timeOfDay(ms)}</text>`;

  // The legend has the values under the pointer, or else the newest.
  const marked = (pointer !== null && points.find((point) => x(point[0]) >= pointer)) || points.at(-1);
  const legend = lines.map(
    ({ title, index }, order) => html`<span class="line${order}">${title} <b>${unit(marked?.[index])}</b></span>`,
  );

  const curves = lines.map(({ index }, order) => {
    if (!marked) return undefined;

    const line = points.map((point) => `${x(point[0]).toFixed(1)},${y(point[index]).toFixed(1)}`).join(" ");
    return html`<g class="line${order}">
      <polygon points="${x(points[0][0])},${y(0)} ${line} ${x(endMs)},${y(0)}" />
      <polyline points=${line} />
      <circle cx=${x(marked[0])} cy=${y(marked[index])} r="3" />
    </g>`;
  });
  const noPoints = html`
    <text x=${(LEFT + width) / 2} y=${y(top * 0.7)} text-anchor="middle">Measuring has just begun</text>`;

  return html`<figure class="chart" ref=${box}>
    <figcaption>
      ${legend}
      <time class="faint">${pointer !== null && marked && seconds(marked[0]).slice(11)}</time>
    </figcaption>
    <svg height=${HEIGHT} aria-hidden="true" onPointerMove=${onPointerMove} onPointerLeave=${() => setPointer(null)}>
      ${width > 0 && html`${levels.map(gridLine)}${ticksInside.map(tickLabel)}${curves}${!marked && noPoints}`}
    </svg>
  </figure>`;
}
