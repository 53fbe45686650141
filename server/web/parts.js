// What the pages are made of. All text goes into the page as text nodes, because nothing here or there sets HTML.

import { count, sentence, visible } from "./format.js";
import { go, here, linkWith } from "./route.js";
import { useEffect, useState } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { h } from "./vendor/preact.js";

export const html = htm.bind(h);

/** A name that a user has chosen. @param {string} text */
export const name = (text) => (text === "" ? html`<i class="faint">empty name</i>` : html`<bdi>${visible(text)}</bdi>`);

/** @param {"good" | "warn" | "bad" | "plain"} tone @param {View} text */
export const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;

/** Sentences of the broker's in a box; nothing if there are none. @param {"info" | "warn" | "bad"} tone @param {(string | null | undefined | false)[]} all */
export function notice(tone, all) {
  const lines = all.flatMap((line) => (line ? [html`<p>${sentence(visible(line))}</p>`] : []));
  return lines.length ? html`<div class="notice ${tone}" role=${tone === "bad" ? "alert" : "status"}>${lines}</div>` : null;
}

/** @param {string} title @param {View} [text] */
export const empty = (title, text) => html`<div class="empty"><strong>${title}</strong>${text && html`<p>${text}</p>`}</div>`;

/** The top of a page. @param {{ title: string, above?: [string, string], beside?: View, children?: View }} props */
export function Head({ title, above, beside, children }) {
  useEffect(() => {
    document.title = `${visible(title).slice(0, 100)} · Lipno`;
  }, [title]);
  return html`<header class="head">
    <div>${above && html`<a class="above" href=${above[1]}>${above[0]}</a>`}<div class="row"><h1>${name(title)}</h1>${beside}</div></div>
    <div class="row">${children}</div>
  </header>`;
}

/** @param {string} title @param {View} body @param {View} [beside] */
export const card = (title, body, beside) => html`<section class="card"><header><h2>${title}</h2><div class="row">${beside}</div></header>${body}</section>`;

/** Figures with their names. One that is false is left out. @param {([string, View] | false)[]} all @param {string} [kind] */
export const facts = (all, kind = "facts") => html`<dl class=${kind}>${all.map((one) => one && html`<div><dt>${one[0]}</dt><dd>${one[1]}</dd></div>`)}</dl>`;

/**
 * The states of a view: loading, failed, and shown. Data that could not be renewed stays, below the error.
 * @template T @param {Loaded<T>} state @param {(data: T) => View} show
 */
export function loaded({ data, error }, show) {
  if (data !== undefined) return html`${notice("bad", [error && `${error}. What you see may be out of date`])}${show(data)}`;
  return error ? notice("bad", [error]) : html`<div class="loading" role="status">Loading</div>`;
}

/**
 * @template T
 * @typedef {{ title: string, cell: (row: T) => View, kind?: string, sort?: string, key?: (row: T) => string }} Column
 * `kind` is a class, such as `number`. The first column's `key` names a row, so that its buttons and the focus move with it.
 */

/** @template T @param {string} label @param {T[]} rows @param {(Column<T> | false)[]} all @param {string} [usualSort] */
export function table(label, rows, all, usualSort) {
  const columns = all.flatMap((c) => (c ? [c] : []));
  const sorted = here().params.sort ?? usualSort;
  const heads = columns.map(({ title, kind, sort }) => {
    if (!sort || !usualSort) return html`<th scope="col" class=${kind}>${title}</th>`;
    const order = sort !== sorted ? undefined : sort === "name" ? "ascending" : "descending";
    return html`<th scope="col" class=${kind} aria-sort=${order}><a href=${linkWith({ sort, page: null })}>${title}</a></th>`;
  });
  return html`<div class="scroll" tabindex="0" role="group" aria-label=${label}><table aria-label=${label}>
    <thead><tr>${heads}</tr></thead>
    <tbody>${rows.map((row) => html`<tr key=${columns[0].key?.(row)}>${columns.map((c) => html`<td class=${c.kind}>${c.cell(row)}</td>`)}</tr>`)}</tbody>
  </table></div>`;
}

/** @param {Paged<unknown>} list */
export function pager({ page, pages, total }) {
  /** @param {number} to @param {string} text */
  const step = (to, text) => html`<button disabled=${to < 1 || to > pages} onClick=${() => go(linkWith({ page: to }))}>${text}</button>`;
  return pages > 1 && html`<footer><span class="faint">Page ${count(page)} of ${count(pages)} · ${count(total)} in all</span>
    <div class="row">${step(page - 1, "Previous")}${step(page + 1, "Next")}</div></footer>`;
}

/** @param {Event} event */
export const valueOf = (event) => /** @type {HTMLInputElement} */ (event.currentTarget).value;

/** Filters a list, which the broker does. @param {string} label */
export const search = (label) => html`<input type="search" class="search" aria-label=${label} placeholder=${label} value=${here().params.search ?? ""}
  onInput=${(/** @type {Event} */ e) => go(linkWith({ search: valueOf(e), page: null }), true)} />`;

/** @param {string} label @param {([string, string, boolean] | false)[]} all Title, address, and whether it is the one shown. */
export const tabs = (label, all) =>
  html`<nav class="tabs" aria-label=${label}>${all.map((tab) => tab && html`<a href=${tab[1]} aria-current=${tab[2] ? "page" : undefined}>${tab[0]}</a>`)}</nav>`;

/** Text to paste elsewhere. @param {{ label: string, text: string, children?: View }} props `children` is shown in place of the text. */
export function Code({ label, text, children }) {
  const [copied, setCopied] = useState("");
  // Browsers have a clipboard only for pages over TLS or from this machine.
  const copy = navigator.clipboard && (() => navigator.clipboard.writeText(text).then(() => setCopied(text), () => setCopied("")));
  return html`<div class="code"><pre tabindex="0" role="group" aria-label=${label}>${children ?? visible(text, true)}</pre>
    ${copy && html`<button class="small" type="button" onClick=${copy}>${copied === text ? "Copied" : "Copy"}</button>`}</div>`;
}

/** @param {string} label @param {number} part From 0 to 1. @param {string} [tone] */
export const bar = (label, part, tone = "") => html`<progress class=${tone} aria-label=${label} value=${Math.min(Math.max(part, 0), 1) || 0} />`;
