// The list of tables, and one table: its freshness, columns and snapshots, and the proof that it equals its topic.

import { reason, request, useData } from "../api.js";
import { UNKNOWN, bytes, count, duration, seconds, some, visible } from "../format.js";
import { Code, Head, badge, bar, card, empty, facts, html, loaded, name, notice, pager, search, table } from "../parts.js";
import { here, link, path } from "../route.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { Snippets } from "./snippets.js";

/** Each poll reads the metadata of tables from the lake's store. */
const SLOWLY = { everyMs: 4000 };
const SNAPSHOTS_SHOWN = 10;
const PARTITIONS_SHOWN = 10;
/** @type {Record<string, string | undefined>} */
const NOT_RELEASING = {
  proving: "its older files are being proven",
  history: "its history is being opened",
  held: "no record leaves a disk, because the lake is not shared or the cluster was replaced",
};

/** @param {IcebergType} type @returns {string} */
export function typeName(type) {
  if (typeof type === "string") return type;
  if (type.type === "list") return `list<${typeName(type.element)}>`;
  if (type.type === "map") return `map<${typeName(type.key)}, ${typeName(type.value)}>`;
  return `struct<${type.fields.map((f) => `${f.name}: ${typeName(f.type)}`).join(", ")}>`;
}

/** @param {TableStatus} s */
function freshness(s) {
  if (s.error) return badge("bad", s.lag_offsets ? `stuck for ${duration(s.lag_ms)}` : "failing");
  if (s.topic === null || s.mode === "off") return badge("plain", s.topic === null ? "topic deleted" : "gets no rows");
  return s.lag_offsets ? badge("plain", `${duration(s.lag_ms)} behind`) : badge("good", "current");
}

/** @param {TableStatus} s @param {string} text */
const ifKnown = (s, text) => (s.size_unknown ? UNKNOWN : text);

/** @param {LakeTable} t @returns {([string, View] | false)[]} */
export const tableFacts = ({ status: s, contents }) => [
  ["Rows", ifKnown(s, count(s.rows))],
  ["Size", ifKnown(s, bytes(s.bytes))],
  ["Freshness", freshness(s)],
  ["Files", ifKnown(s, count(s.files))],
  ["Typed columns", count(s.columns)],
  ["Rows with errors", count(contents?.error_rows)],
  s.latest !== undefined && ["Rows in its state table", count(s.latest.rows)],
  s.cold !== undefined && ["Offsets only in the table", count(s.cold.cold_offsets)],
  s.cold !== undefined && ["Offsets on disk", `${count(s.cold.disk_offsets)} · ${bytes(s.cold.disk_bytes)}`],
  s.cold !== undefined && ["A restore would lose", some(s.cold.unsaved_offsets, "offset")],
  s.arranged !== undefined && ["Waits to be arranged", `${bytes(s.arranged.waiting_bytes)} · ${some(s.arranged.waiting_files, "file")}`],
  s.arranged !== undefined && s.arranged.log_bytes > 0 && ["Ordered copies", bytes(s.arranged.log_bytes)],
  s.dead_letters > 0 && ["Dead letters", count(s.dead_letters)],
];

/** @param {LakeTable} t */
export const tableNotices = ({ status: s, store_error }) => html`
  ${notice("bad", [s.error, store_error !== s.error && store_error, s.live_error, ...s.published.map((p) => p.error), s.gaps > 0 && `the table lacks ${some(s.gaps, "range")} of offsets that the log had lost`])}
  ${notice("warn", [s.warning, s.cold && NOT_RELEASING[s.cold.state], s.arranged?.waits_because && `arranging waits, because ${s.arranged.waits_because}`, ...(s.arranged?.warnings ?? [])])}`;

export function Tables() {
  const { params } = here();
  /** @type {Loaded<{ tables: Paged<TableStatus>, store_error: string | null, keys_error: string | null }>} */
  const state = useData("tables", params, SLOWLY);
  const kind = "number";
  /** @param {TableStatus[]} rows */
  const list = (rows) =>
    table("Tables", rows, [
      { title: "Table", key: (s) => s.table, kind: "name", cell: (s) => html`<a href=${link(s.topic ? ["topics", s.topic, "table"] : ["tables", s.table])}>${s.table}</a>` },
      { title: "Freshness", cell: freshness },
      { title: "Rows", kind, cell: (s) => ifKnown(s, count(s.rows)) },
      { title: "Typed columns", kind, cell: (s) => count(s.columns) },
      { title: "Size", kind, cell: (s) => ifKnown(s, bytes(s.bytes)) },
      { title: "Files", kind, cell: (s) => ifKnown(s, count(s.files)) },
      { title: "Last commit", kind, cell: (s) => seconds(s.last_commit_ms) },
    ]);
  const none = params.search ? empty("No table has this in its name") : empty("No tables", "Each topic gets one, unless it has lake.mode=off.");
  return html`<${Head} title="Tables" /><div class="row">${search("Search tables")}</div>
    ${loaded(state, ({ tables, store_error, keys_error }) => html`${notice("bad", [store_error, keys_error])}<div class="card">${tables.total ? list(tables.items) : none}${pager(tables)}</div>`)}`;
}

/** Reads the lines of a verification. @param {string} topic @param {AbortSignal} signal @param {(line: Proof) => void} tell */
async function verify(topic, signal, tell) {
  const lines = (await request(path("tables", topic, "verify"), {}, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  let [rest, hasEnded] = ["", false];
  for (let piece = await lines?.read(); piece && !piece.done; piece = await lines?.read()) {
    const whole = (rest + piece.value).split("\n");
    rest = whole.pop() ?? "";
    for (const line of whole.filter((text) => text !== "{}").map((text) => /** @type {Proof} */ (JSON.parse(text)))) {
      hasEnded = !line.progress;
      tell(line);
    }
  }
  if (!hasEnded) throw new Error("the comparison ended without a result");
}

/** @param {Proof} proof */
function verdict({ ok, partitions = [], lag_offsets = 0 }) {
  const sum = (/** @type {Exclude<keyof Compared, "examples">} */ key) => partitions.reduce((all, p) => all + p[key], 0);
  if (!ok) {
    const faults = `the table differs from the log: ${count(sum("missing"))} rows are missing, ${count(sum("duplicated"))} doubled and ${count(sum("different"))} different, and ${count(sum("lost_files"))} files are lost`;
    return notice("bad", [faults, ...partitions.flatMap((p) => p.examples).slice(0, 5)]);
  }
  return html`<div class="notice good" role="status"><p>The table equals the log: ${some(sum("rows"), "row")} compared.
    ${sum("proven") > 0 && ` ${count(sum("proven"))} older rows were compared before they left the disks.`}${sum("before_log") > 0 && ` ${count(sum("before_log"))} older rows are no longer in the log.`}${lag_offsets > 0 && ` ${count(lag_offsets)} newer messages wait for the next commit.`}</p></div>`;
}

/** @param {{ topic: string }} props */
function Prove({ topic }) {
  const [proof, setProof] = useState(/** @type {Proof | null} */ (null));
  const running = useRef(new AbortController());
  useEffect(() => () => running.current.abort(), []);
  const begin = () => {
    const { signal } = (running.current = new AbortController());
    setProof({ progress: { partition: 1, partitions: 1, rows: 0 } });
    verify(topic, signal, setProof).catch((e) => setProof(signal.aborted ? null : { error: reason(e) }));
  };
  const p = proof?.progress;
  const body = p
    ? html`<div class="row pad" role="status">${bar("Compared", (p.partition - 1) / p.partitions)}Partition ${p.partition} of ${p.partitions} · ${some(p.rows, "row")}</div>`
    : proof?.error ? notice("bad", [proof.error]) : proof ? verdict(proof) : html`<p class="pad faint">Reads every message of the log, and compares it with its row in the table.</p>`;
  return card("Is it exact?", body, html`<button onClick=${p ? () => running.current.abort() : begin}>${p ? "Stop" : "Prove it"}</button>`);
}

/** @param {{ partitions: Partitions }} props */
function PartitionList({ partitions: { total, largest } }) {
  const [showsAll, setShowsAll] = useState(false);
  const shown = showsAll ? largest : largest.slice(0, PARTITIONS_SHOWN);
  const list = table("Partitions", shown, [
    { title: "Partition", kind: "mono prose", cell: (p) => p.fields.map((f, at) => html`${at > 0 && ", "}${name(f.name)}=${f.value === null ? html`<i>null</i>` : visible(f.value)}`) },
    { title: "Rows", kind: "number", cell: (p) => count(p.rows) },
    { title: "Files", kind: "number", cell: (p) => count(p.files) },
    { title: "Size", kind: "number", cell: (p) => bytes(p.bytes) },
  ]);
  const more = largest.length > PARTITIONS_SHOWN && html`<button class="small" onClick=${() => setShowsAll(!showsAll)}>Show ${showsAll ? "fewer" : "more"}</button>`;
  return card("Partitions", html`${list}${total > shown.length && html`<p class="pad faint">The largest ${count(shown.length)} of ${count(total)}.</p>`}`, more);
}

/** @param {{ table: LakeTable, contents: NonNullable<LakeTable["contents"]> }} props */
function Contents({ table: t, contents: { columns, snapshots, error_rows, partitions } }) {
  const [showsAll, setShowsAll] = useState(false);
  const s = t.status;
  const isOwn = (/** @type {Field} */ c) => Number(!c.name.startsWith("kafka_"));
  const fields = table("Columns", columns.toSorted((a, b) => isOwn(b) - isOwn(a)), [
    { title: "Column", kind: "mono", cell: (c) => (isOwn(c) ? html`<b>${name(c.name)}</b>` : name(c.name)) },
    { title: "Type", kind: "mono prose", cell: (c) => name(typeName(c.type)) },
    { title: "Comment", kind: "prose faint", cell: (c) => visible(c.doc ?? "") },
  ]);
  const history = table("Snapshots", showsAll ? snapshots : snapshots.slice(0, SNAPSHOTS_SHOWN), [
    { title: "Time", cell: (one) => seconds(one.timestamp_ms) },
    { title: "Operation", cell: (one) => one.operation },
    { title: "Rows written", kind: "number", cell: (one) => count(one.added_rows) },
    { title: "Rows in all", kind: "number", cell: (one) => count(one.rows) },
    { title: "Id", kind: "mono number", cell: (one) => one.id },
  ]);
  const errors = `SELECT kafka_partition, kafka_offset, kafka_error\nFROM lake.${t.namespace}."${s.table}" WHERE kafka_error IS NOT NULL;`;
  const more = snapshots.length > SNAPSHOTS_SHOWN && html`<button class="small" onClick=${() => setShowsAll(!showsAll)}>Show ${showsAll ? "fewer" : "more"}</button>`;
  return html`${!!error_rows && card("Rows with errors", html`<p class="pad">${some(error_rows, "row")} could not be converted whole. This query says why:</p><${Code} label="A query for rows with errors" text=${errors} />`)}
    ${partitions && partitions.total > 0 && html`<${PartitionList} partitions=${partitions} />`}
    ${card("Columns", html`${notice("warn", s.columns_doubtful.map((d) => `column ${d.column}: ${d.why}. ${d.repair}`))}${fields}`)}
    ${card("Snapshots", snapshots.length ? history : empty("No snapshots", "The first one comes with the first rows."), more)}`;
}

/** @param {{ table: string }} props The name of a topic, or of a table whose topic was deleted. */
export function Table({ table: named }) {
  /** @type {Loaded<LakeTable>} */
  const state = useData(path("tables", named), {}, SLOWLY);
  return loaded(state, (t) => html`${tableNotices(t)}${facts(tableFacts(t), "tiles")}
    ${notice("info", t.status.published.map((p) => `it is published in ${p.catalog === "glue" ? "Glue" : "a REST catalog"} as ${p.name}, ${duration(p.lag_ms)} behind`))}
    ${t.may_read ? html`<${Snippets} table=${t} />${t.status.topic && html`<${Prove} topic=${t.status.topic} />`}` : empty("Columns and snapshots need the right Read on the topic")}
    ${t.contents && html`<${Contents} table=${t} contents=${t.contents} />`}`);
}

/** @param {{ table: string }} props */
export const TablePage = ({ table: named }) => html`<${Head} title=${named} above=${["Tables", link(["tables"])]} /><${Table} table=${named} />`;
