// What the pages are made of. All text goes into the page as text nodes, because nothing here or there sets HTML.

import { count, sentence, visible } from "./format.js";
import { go, here, linkWith } from "./route.js";
import { useEffect, useState } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { h } from "./vendor/preact.js";

/** htm drops whitespace that contains a line break, so a template must not be broken between two words. */
export const html = htm.bind(h);

/**
 * A name that a user has chosen. Its control characters are made visible, so that it cannot pose as another.
 * @param {string} text
 */
export const name = (text) => (text === "" ? html`<i class="faint">empty name</i>` : html`<bdi>${visible(text)}</bdi>`);

/**
 * @param {"good" | "warn" | "bad" | "plain"} tone
 * @param {View} text
 */
export const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;

/**
 * Sentences of the broker's in a box; nothing if there are none.
 * @param {"info" | "warn" | "bad"} tone
 * @param {(string | null | undefined | false)[]} all
 */
export function notice(tone, all) {
  const lines = all.flatMap((line) => (line ? [html`<p>${sentence(visible(line))}</p>`] : []));
  return lines.length
    ? html`<div class="notice ${tone}" role=${tone === "bad" ? "alert" : "status"}>${lines}</div>`
    : null;
}

/**
 * @param {string} title
 * @param {View} [text]
 */
export const empty = (title, text) =>
  html`<div class="empty"><strong>${title}</strong>${text && html`<p>${text}</p>`}</div>`;

/**
 * The top of a page.
 * @param {{ title: string, above?: { title: string, href: string }, beside?: View, children?: View }} props
 */
export function Head({ title, above, beside, children }) {
  useEffect(() => {
    document.title = `${visible(title).slice(0, 100)} · Lipno`;
  }, [title]);

  return html`<header class="head">
    <div>
      ${above && html`<a class="above" href=${above.href}>${above.title}</a>`}
      <div class="row"><h1>${name(title)}</h1>${beside}</div>
    </div>
    <div class="row">${children}</div>
  </header>`;
}

/**
 * @param {string} title
 * @param {View} body
 * @param {View} [beside]
 */
export const card = (title, body, beside) => html`
  <section class="card">
    <header><h2>${title}</h2><div class="row">${beside}</div></header>
    ${body}
  </section>`;

/**
 * Figures with their names. One that is false is left out.
 * @param {(Fact | false)[]} all
 * @param {string} [kind]
 */
export const facts = (all, kind = "facts") => html`
  <dl class=${kind}>
    ${all.map((fact) => fact && html`<div><dt>${fact.title}</dt><dd>${fact.value}</dd></div>`)}
  </dl>`;

/**
 * The states of a view: loading, failed, and shown. Data that could not be renewed stays, below the error.
 * @template T
 * @param {Loaded<T>} state
 * @param {(data: T) => View} show
 */
export function loaded({ data, error }, show) {
  if (data !== undefined) {
    return html`${notice("bad", [error && `${error}. What you see may be out of date`])}${show(data)}`;
  }
  return error ? notice("bad", [error]) : html`<div class="loading" role="status">Loading</div>`;
}

/**
 * @template T
 * @typedef {{ title: string, cell: (row: T) => View, kind?: string, sort?: string, key?: (row: T) => string }} Column
 * `kind` is a class, such as `number`. The first column's `key` names a row, so that its buttons and the focus move
 * with it.
 */

/**
 * Sorts nothing itself: a heading puts its column's `sort` into the address, and the broker sorts by that. `usualSort`
 * is the broker's default order; without it, no heading is a link.
 * @template T
 * @param {string} label
 * @param {T[]} rows
 * @param {(Column<T> | false)[]} all
 * @param {string} [usualSort]
 */
export function table(label, rows, all, usualSort) {
  const columns = all.flatMap((column) => (column ? [column] : []));
  const sortedBy = here().params.sort ?? usualSort;

  const heads = columns.map(({ title, kind, sort }) => {
    if (!sort || !usualSort) return html`<th scope="col" class=${kind}>${title}</th>`;

    const direction = sort === "name" ? "ascending" : "descending";
    return html`<th scope="col" class=${kind} aria-sort=${sort === sortedBy ? direction : undefined}>
      <a href=${linkWith({ sort, page: null })}>${title}</a>
    </th>`;
  });

  const body = rows.map((row) => {
    const cells = columns.map((column) => html`<td class=${column.kind}>${column.cell(row)}</td>`);
    return html`<tr key=${columns[0].key?.(row)}>${cells}</tr>`;
  });

  return html`<div class="scroll" tabindex="0" role="group" aria-label=${label}>
    <table aria-label=${label}>
      <thead><tr>${heads}</tr></thead>
      <tbody>${body}</tbody>
    </table>
  </div>`;
}

/** @param {Paged<unknown>} list */
export function pager({ page, pages, total }) {
  /**
   * @param {number} to
   * @param {string} text
   */
  const step = (to, text) =>
    html`<button disabled=${to < 1 || to > pages} onClick=${() => go(linkWith({ page: to }))}>${text}</button>`;

  return (
    pages > 1 &&
    html`<footer>
      <span class="faint">Page ${count(page)} of ${count(pages)} · ${count(total)} in all</span>
      <div class="row">${step(page - 1, "Previous")}${step(page + 1, "Next")}</div>
    </footer>`
  );
}

/** @param {Event} event */
export const valueOf = (event) => /** @type {HTMLInputElement} */ (event.currentTarget).value;

/**
 * A box that keeps its text in the address as `search`, by which the broker or the page filters a list. The `true`
 * keeps typing from adding entries to the browser's history.
 * @param {string} label
 */
export const search = (label) => html`
  <input type="search" class="search" aria-label=${label} placeholder=${label} value=${here().params.search ?? ""}
    onInput=${(/** @type {Event} */ event) => go(linkWith({ search: valueOf(event), page: null }), true)} />`;

/**
 * @param {string} label
 * @param {({ title: string, href: string, isShown: boolean } | false)[]} all
 */
export function tabs(label, all) {
  const links = all.map(
    (tab) => tab && html`<a href=${tab.href} aria-current=${tab.isShown ? "page" : undefined}>${tab.title}</a>`,
  );
  return html`<nav class="tabs" aria-label=${label}>${links}</nav>`;
}

/**
 * Text to paste elsewhere.
 * @param {{ label: string, text: string, children?: View }} props `children` is shown in place of the text.
 */
export function Code({ label, text, children }) {
  const [copied, setCopied] = useState("");
  const copy = () =>
    navigator.clipboard.writeText(text).then(
      () => setCopied(text),
      () => setCopied(""),
    );
  const copyText = copied === text ? "Copied" : "Copy";

  // Browsers have a clipboard only for pages over TLS or from this machine.
  return html`<div class="code">
    <pre tabindex="0" role="group" aria-label=${label}>${children ?? visible(text, true)}</pre>
    ${navigator.clipboard && html`<button class="small" type="button" onClick=${copy}>${copyText}</button>`}
  </div>`;
}

/**
 * @param {string} label
 * @param {number} part From 0 to 1.
 * @param {string} [tone]
 */
export const bar = (label, part, tone = "") =>
  html`<progress class=${tone} aria-label=${label} value=${Math.min(Math.max(part, 0), 1) || 0} />`;
