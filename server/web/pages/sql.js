// The SQL page: a box, the tables beside it, and the result as rows, as a chart and as CSV.

import { canChange, current, get, reason, send, useData } from "../api.js";
import { count, some, visible } from "../format.js";
import { Code, Head, card, empty, html, loaded, name, notice, table, tabs, valueOf } from "../parts.js";
import { go, here, linkWith } from "../route.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { cell, save } from "./message.js";
import { SqlChart, isNumber } from "./sql_chart.js";

const DOWNLOAD_ROWS = 100000;
const CELL_CHARS_MAX = 300;
const TABLES_MAX = 200;
const NAMES = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1";
/** The code of a statement that would change a view, when it is sent by GET. */
const READ_ONLY = "25006";

const quoted = (/** @type {string} */ text) => `"${text.replaceAll('"', '""')}"`;

/** A query of the catalog, whose failure is an error. @param {string | null} sql @returns {Loaded<(string | null)[][]>} */
function useRows(sql) {
  /** @type {Loaded<SqlResult>} */
  const { data, error } = useData(sql && "sql", { sql, limit: DOWNLOAD_ROWS }, { everyMs: 10000 });
  return { data: data?.rows, error: error ?? data?.failure?.message };
}

/** @param {{ table: string, show: (sql: string) => void }} props */
function Columns({ table: own, show }) {
  const [isOpen, setOpen] = useState(false);
  const where = `attrelid = '${quoted(own).replaceAll("'", "''")}'::regclass AND attnum > 0`;
  // A record's own columns come last, because people look for the typed ones.
  const columns = useRows(isOpen ? `SELECT attname, atttypid::regtype::text FROM pg_attribute WHERE ${where} ORDER BY attname LIKE 'kafka\\_%', attnum` : null);
  const short = (/** @type {string | null} */ type) => type?.replace("timestamp with time zone", "timestamptz").replace(" without time zone", "").replace(" precision", "");
  return html`<details onToggle=${(/** @type {ToggleEvent} */ e) => setOpen(e.newState === "open")}><summary>${name(own)}</summary>
    ${isOpen && html`<button class="small" onClick=${() => show(`SELECT * FROM ${quoted(own)} LIMIT 100`)}>Show rows</button>
      ${loaded(columns, (all) => all.length > 0 && html`<dl>${all.map(([column, type]) => html`<div><dt>${name(column ?? "")}</dt><dd>${short(type)}</dd></div>`)}</dl>`)}`}
  </details>`;
}

/** @param {{ show: (sql: string) => void }} props */
function Schema({ show }) {
  const [search, setSearch] = useState("");
  const list = (/** @type {(string | null)[][]} */ rows) => {
    const found = rows.map(([own]) => own ?? "").filter((own) => own.includes(search.toLowerCase()));
    if (!rows.length) return empty("No tables yet", "Each topic becomes one.");
    return html`<div class="schema">
      ${rows.length > 15 && html`<input type="search" class="search" aria-label="Search tables" placeholder="Search tables" onInput=${(/** @type {Event} */ e) => setSearch(valueOf(e))} />`}
      ${found.slice(0, TABLES_MAX).map((own) => html`<${Columns} key=${own} table=${own} show=${show} />`)}
      ${found.length > TABLES_MAX && html`<small>and ${count(found.length - TABLES_MAX)} more</small>`}</div>`;
  };
  return card("Tables and views", loaded(useRows(NAMES), list));
}

/** @param {SqlFailure} failure @param {string} sql */
function failed({ message, hint, position }, sql) {
  const lines = [...sql].slice(0, (position ?? 1) - 1).join("").split("\n");
  const [line, at] = [[...sql.split("\n")[lines.length - 1]], [...(lines.at(-1) ?? "")].length];
  const from = Math.max(at - 40, 0);
  const marked = `${line.slice(from, at + 40).join("").replaceAll("\t", " ")}\n${" ".repeat(at - from)}^`;
  return html`${notice("bad", [message, hint])}${position && html`<${Code} label="Where it fails" text=${marked} />`}`;
}

/** Numbers stay numbers, although they may begin with a minus. @param {SqlRows} result */
function csv({ columns, rows }) {
  const field = (/** @type {string | null} */ text, /** @type {number} */ n) => (text === null || isNumber(columns[n]) ? (text ?? "") : cell(text));
  return `\ufeff${[columns.map((c) => cell(c.name)), ...rows.map((row) => row.map(field))].map((row) => `${row.join(",")}\r\n`).join("")}`;
}

/** @param {{ result: SqlRows & { ms: number }, sql: string }} props */
function Result({ result, sql }) {
  const [said, setSaid] = useState("");
  const isChart = here().params.view === "chart";
  const download = async () => {
    const all = result.is_cut ? await get("sql", { sql, limit: DOWNLOAD_ROWS }) : result;
    if (all.failure) throw new Error(all.failure.message);
    save("result.csv", csv(all));
    setSaid(all.is_cut ? `the file has only the first ${some(all.rows.length, "row")}; lipno sql --format csv gives all` : "");
  };
  const text = (/** @type {string | null} */ value) => (value === null ? html`<i class="faint">null</i>` : html`<bdi>${visible(value.slice(0, CELL_CHARS_MAX))}</bdi>${value.length > CELL_CHARS_MAX && "…"}`);
  const columns = result.columns.map((c, n) => ({ title: visible(c.name) || " ", kind: isNumber(c) ? "number" : "clip", cell: (/** @type {(string | null)[]} */ row) => text(row[n]) }));
  return html`${tabs("Views of the result", [["Rows", linkWith({ view: null }), !isChart], ["Chart", linkWith({ view: "chart" }), isChart]])}${notice("warn", [said])}
    <div class="card">
      <header><span role="status">${result.is_cut && "The first "}${some(result.rows.length, "row")} · ${count(result.ms)} ms</span>
        <button class="small" onClick=${() => download().catch((e) => setSaid(reason(e)))}>Download CSV</button></header>
      ${result.rows.length === 0 ? empty("No rows") : isChart ? html`<${SqlChart} result=${result} />` : table("Result", result.rows, columns)}
    </div>`;
}

function Desk() {
  const given = here().params.q ?? "";
  const [text, setText] = useState(given);
  const [state, setState] = useState(/** @type {Loaded<SqlResult> & { sql?: string, stop?: AbortController }} */ ({}));
  const last = useRef({ sql: "", stop: new AbortController() });

  /** An address may come from anybody, so only a click can change a view. @param {string} sql @param {boolean} isClicked */
  async function run(sql, isClicked) {
    last.current.stop.abort();
    const stop = new AbortController();
    last.current = { sql, stop };
    setText(sql);
    setState(sql.trim() ? { stop } : {});
    if (!sql.trim()) return;
    const ask = async () => {
      const read = await get("sql", { sql }, stop.signal);
      return read.failure?.code === READ_ONLY && isClicked && canChange() ? send("POST", "sql", {}, { sql }) : read;
    };
    const news = await ask().then((data) => ({ data }), (error) => ({ error: stop.signal.aborted ? "the query was stopped" : reason(error) }));
    if (last.current.stop === stop) setState({ ...news, sql });
  }

  useEffect(() => void (given !== last.current.sql && run(given, false)), [given]);
  useEffect(() => () => last.current.stop.abort(), []);
  const submit = (/** @type {string} */ sql) => {
    run(sql, true);
    go(linkWith({ q: sql }), sql === given);
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ e) => e.key === "Enter" && (e.ctrlKey || e.metaKey) && submit(text);
  const shown = (/** @type {SqlResult} */ data) => {
    if (data.failure) return failed(data.failure, state.sql ?? "");
    return data.columns ? html`<${Result} result=${data} sql=${state.sql} />` : notice("info", [`done: ${data.tag || "no statement"}`]);
  };
  return html`<div class="desk"><div>
    <label><span>Statement</span><textarea rows="7" spellcheck=${false} placeholder="SELECT count(*) FROM orders" value=${text}
      onInput=${(/** @type {Event} */ e) => setText(valueOf(e))} onKeyDown=${onKeyDown} /></label>
    <div class="row"><button class="primary" onClick=${() => submit(text)}>Run</button>
      ${state.stop ? html`<button onClick=${() => state.stop?.abort()}>Stop</button>` : html`<span class="faint">or Ctrl+Enter</span>`}</div>
    ${state.stop || state.data || state.error ? loaded(state, shown) : html`<div class="card">${empty("Ask the live tables", "They have every record up to this moment. The SQL is PostgreSQL's.")}</div>`}
  </div><${Schema} show=${submit} /></div>`;
}

export function Sql() {
  const { why_no_sql: why, sql_port: port, shut } = current.session;
  const body = shut ? empty("SQL is not served here") : why ? html`${notice("info", [why])}${empty("This broker runs no SQL")}` : html`<${Desk} />`;
  return html`<${Head} title="SQL">${port && html`<span class="faint">BI tools connect as to PostgreSQL, at port ${port}</span>`}<//>${body}`;
}
