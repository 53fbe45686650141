// The list of topics, and the form that creates one.

import { canChange, current, send, useData } from "../api.js";
import { action, field, pairs } from "../dialog.js";
import { UNKNOWN, byteRate, bytes, count, rate, short } from "../format.js";
import { Head, badge, empty, html, loaded, notice, pager, search, table } from "../parts.js";
import { go, here, link, linkWith, path } from "../route.js";

/** @param {TopicRow} t */
export const marks = (t) => html`${t.offline > 0 && badge("bad", `${count(t.offline)} offline`)}
  ${t.under_replicated > t.offline && badge("warn", `${count(t.under_replicated - t.offline)} under-replicated`)}
  ${t.is_compacted && badge("plain", "compacted")}${t.is_internal && badge("plain", "internal")}`;

/** @param {TopicRow} t */
function freshness(t) {
  if (t.table_lag === null) return html`<span class="faint">off</span>`;
  return t.table_lag ? badge("plain", `${short(t.table_lag)} behind`) : t.table ? badge("good", "current") : UNKNOWN;
}

/** @type {Record<string, import("../parts.js").Column<TopicRow>>} */
export const TOPIC_COLUMNS = {
  name: { title: "Topic", key: (t) => t.name, sort: "name", kind: "name", cell: (t) => html`<a href=${link(["topics", t.name])}>${t.name}</a>${marks(t)}` },
  partitions: { title: "Partitions", sort: "partitions", kind: "number", cell: (t) => count(t.partitions) },
  replicas: { title: "Replicas", kind: "number", cell: (t) => t.replicas },
  messages: { title: "Messages", sort: "offsets", kind: "number", cell: (t) => count(t.offsets) },
  size: { title: "Size", sort: "bytes", kind: "number", cell: (t) => bytes(t.bytes) },
  rate: { title: "Rate", sort: "rate", kind: "number", cell: (t) => rate(t.records_in) },
  in: { title: "Produced", kind: "number", cell: (t) => byteRate(t.bytes_in) },
  out: { title: "Consumed", kind: "number", cell: (t) => byteRate(t.bytes_out) },
  table: { title: "Table", sort: "table_lag", cell: freshness },
};

const create = () =>
  action("Create topic", "primary", {
    title: "Create a topic",
    verb: "Create",
    children: html`${field("Name", { name: "name", required: true, pattern: "(?!\\.\\.?$)[a-zA-Z0-9._\\-]{1,249}" }, "Letters, digits, dots, hyphens and underscores.")}
      <div class="row fields">${field("Partitions", { name: "partitions", type: "number", min: 1, placeholder: "default" })}
        ${field("Replicas", { name: "replicas", type: "number", min: 1, placeholder: "default" })}</div>
      ${field("Configs", { name: "configs", rows: 3, placeholder: "cleanup.policy=compact" }, "One on each line, as name=value.", "textarea")}`,
    run: async (f) => {
      const body = { partitions: Number(f.partitions) || null, replicas: Number(f.replicas) || null, configs: Object.fromEntries(pairs(f.configs)) };
      await send("POST", path("topics", f.name), {}, body);
      go(link(["topics", f.name]));
    },
  });

export function Topics() {
  const { params } = here();
  /** @type {Loaded<{ topics: Paged<TopicRow>, gaps: string[] }>} */
  const state = useData("topics", params);
  const { describe_cluster, create_topics } = current.session.may;
  const columns = Object.entries(TOPIC_COLUMNS).map(([key, column]) => (describe_cluster || !["size", "in", "out"].includes(key)) && column);
  const toggle = () => go(linkWith({ internal: params.internal ? null : true, page: null }));
  return html`<${Head} title="Topics">${canChange() && create_topics && create()}<//>
    <div class="row">${search("Search topics")}<label class="check"><input type="checkbox" checked=${!!params.internal} onChange=${toggle} />Internal topics</label></div>
    ${loaded(state, ({ topics, gaps }) => html`${notice("warn", gaps)}<div class="card">
      ${topics.total ? table("Topics", topics.items, columns, "name") : empty(params.search ? "No topic has this in its name" : "No topics")}${pager(topics)}</div>`)}`;
}
