// A chart of values over time. It is SVG, so the style sheet gives it the colours of the theme.

import { seconds } from "./format.js";
import { html } from "./parts.js";
import { useLayoutEffect, useRef, useState } from "./vendor/hooks.js";

const [HEIGHT, TOP, LEFT, BOTTOM] = [168, 10, 68, 24];
const SPAN_MS_MIN = 60000;
const TICKS_MS = [15, 30, 60, 120, 300, 600, 900, 1800].map((s) => s * 1000);
/** Tops of an axis of durations, whose halves are round too. */
const DURATIONS_MS = [2, 10, 20, 60, 120, 360, 600, 1200, 3600, 7200, 21600, 43200, 86400].map((s) => s * 1000);

/** A round number for the top of the axis. @param {number} most @param {boolean} isDuration */
function ceiling(most, isDuration) {
  const power = 10 ** Math.floor(Math.log10(Math.max(most, 1)));
  if (isDuration) return DURATIONS_MS.find((ms) => ms >= most) ?? Math.ceil(most / 172800000) * 172800000;
  return ([2, 3, 4, 6, 8].find((n) => n * power >= most) ?? 10) * power;
}

/**
 * @param {object} props
 * @param {Point[]} props.points
 * @param {[string, number][]} props.lines Each line's name, and its index in a point.
 * @param {(n: number | undefined) => string} props.unit
 * @param {boolean} [props.isDuration]
 */
export function Chart({ points, lines, unit, isDuration = false }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);
  const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry.contentRect.width));
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);
  const end = points.at(-1)?.[0] ?? Date.now();
  const span = Math.max(end - (points[0]?.[0] ?? end), SPAN_MS_MIN);
  const top = ceiling(Math.max(0, ...points.flatMap((p) => lines.map(([, n]) => p[n]))), isDuration);
  const x = (/** @type {number} */ ms) => LEFT + (1 - (end - ms) / span) * (width - LEFT - 6);
  const y = (/** @type {number} */ value) => TOP + (1 - value / top) * (HEIGHT - TOP - BOTTOM);
  const step = TICKS_MS.find((ms) => (ms / span) * (width - LEFT) > 90) ?? 3600000;
  const ticks = Array.from({ length: Math.floor(span / step) + 1 }, (_, n) => end - (end % step) - n * step).filter((ms) => x(ms) >= LEFT && x(ms) < width - 26);
  const shown = (pointer !== null && points.find((p) => x(p[0]) >= pointer)) || points.at(-1);
  const drawn = lines.map(([, n], order) => {
    const line = points.map((p) => `${x(p[0]).toFixed(1)},${y(p[n]).toFixed(1)}`).join(" ");
    return shown && html`<g class="line${order}"><polygon points="${x(points[0][0])},${y(0)} ${line} ${x(end)},${y(0)}" /><polyline points=${line} />
      <circle cx=${x(shown[0])} cy=${y(shown[n])} r="3" /></g>`;
  });
  return html`<figure class="chart" ref=${box}>
    <figcaption>${lines.map(([title, n], order) => html`<span class="line${order}">${title} <b>${unit(shown?.[n])}</b></span>`)}
      <time class="faint">${pointer !== null && shown && seconds(shown[0]).slice(11)}</time></figcaption>
    <svg height=${HEIGHT} aria-hidden="true" onPointerMove=${(/** @type {PointerEvent} */ e) => setPointer(e.offsetX)} onPointerLeave=${() => setPointer(null)}>
      ${width > 0 && html`
        ${[0, top / 2, top].map((v) => html`<line x1=${LEFT} x2=${width} y1=${y(v)} y2=${y(v)} /><text x=${LEFT - 8} y=${y(v) + 4} text-anchor="end">${unit(v)}</text>`)}
        ${ticks.map((ms) => html`<text x=${x(ms)} y=${HEIGHT - 5} text-anchor="middle">${seconds(ms).slice(11, step < 60000 ? 19 : 16)}</text>`)}
        ${drawn}
        ${!shown && html`<text x=${(LEFT + width) / 2} y=${y(top * 0.7)} text-anchor="middle">Measuring has just begun</text>`}`}
    </svg>
  </figure>`;
}
