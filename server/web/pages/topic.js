// One topic: the topic beside its table, its partitions, and the tabs for messages, table, groups and configs.

import { canChange, send, useData } from "../api.js";
import { action, field } from "../dialog.js";
import { UNKNOWN, bytes, count, rate } from "../format.js";
import { Head, badge, card, empty, facts, html, loaded, notice, pager, table, tabs } from "../parts.js";
import { go, here, link, path } from "../route.js";
import { Configs } from "./configs.js";
import { GroupList } from "./groups.js";
import { sendButton } from "./message.js";
import { Messages } from "./messages.js";
import { flow } from "./overview.js";
import { Table, tableFacts, tableNotices } from "./tables.js";
import { marks } from "./topics.js";

/** @param {Topic} data */
function actions({ topic: t, may }) {
  const grow = action("Add partitions", "", {
    title: "Add partitions",
    children: html`<p>Partitions cannot be removed again. Messages with a key may go to another partition afterwards, so their order can change.</p>
      ${field("Partitions in all", { name: "count", type: "number", min: t.partitions + 1, defaultValue: t.partitions + 1, required: true })}`,
    run: (f) => send("POST", path("topics", t.name, "partitions"), {}, { count: Number(f.count) }),
  });
  const purge = action("Delete messages", "", {
    title: "Delete all messages",
    confirm: t.name,
    children: html`<p>This deletes all messages from the log. ${t.table && "The table keeps the rows that it has."}</p>`,
    run: () => send("DELETE", path("topics", t.name, "messages"), { confirm: t.name }),
  });
  const remove = action("Delete topic", "", {
    title: "Delete the topic",
    confirm: t.name,
    children: html`<p>This deletes the topic with its messages and the groups' offsets in it. ${t.table && "Its table stays under another name, unless lake.on.topic.delete is drop."}</p>`,
    run: () => send("DELETE", path("topics", t.name), { confirm: t.name }).then(() => go(link(["topics"]))),
  });
  return html`${may.alter && !t.is_internal && grow}${may.delete && !t.is_compacted && purge}${may.delete && remove}${may.write && sendButton(t)}`;
}

/** @param {TopicRow} t */
const noTable = (t) => (t.table_lag === null ? empty("No table", "Set lake.mode=copy in the configs to get one.") : empty("The table is being created"));

/** @param {{ topic: TopicRow }} props */
function TableBeside({ topic }) {
  /** @type {Loaded<LakeTable>} */
  const state = useData(topic.table && path("tables", topic.name));
  const content = topic.table ? loaded(state, (t) => html`${tableNotices(t)}${facts(tableFacts(t).slice(0, 6))}`) : noTable(topic);
  return card("Table", content, topic.table && html`<a href=${link(["topics", topic.name, "table"])}><code>${topic.table}</code></a>`);
}

/** @param {Topic} data */
function summary({ topic: t, partitions, history, may }) {
  const number = "number";
  /** @param {Partition} p */
  const replicas = (p) => p.replicas.map((id) => (p.isr.includes(id) ? badge("plain", id) : badge("warn", `${id} not in sync`)));
  /** @param {Partition} p */
  const title = (p) => (may.read ? html`<a href=${link(["topics", t.name, "messages"], { partition: p.partition })}>${p.partition}</a>` : p.partition);
  const own = facts([["Messages", count(t.offsets)], ["Size", bytes(t.bytes)], ["Rate", rate(t.records_in)], ["Partitions", count(t.partitions)], ["Replicas", t.replicas], ["Cleanup", t.is_compacted ? "by key" : "by age or size"]]);
  return html`<div class="pair">${card("Topic", own, html`<small>Counted by offsets, so with transaction markers</small>`)}<${TableBeside} topic=${t} /></div>${flow(history)}
    ${card("Partitions", html`${table("Partitions", partitions.items, [
      { title: "Partition", cell: title },
      { title: "Leader", cell: (p) => p.leader ?? badge("bad", "offline") },
      { title: "Replicas", cell: replicas },
      { title: "First offset", kind: number, cell: (p) => count(p.start) },
      { title: "Next offset", kind: number, cell: (p) => count(p.end) },
      t.table !== null && { title: "Table up to", kind: number, cell: (p) => (p.table_end === null ? UNKNOWN : count(p.table_end)) },
      t.bytes !== null && { title: "Size", kind: number, cell: (p) => bytes(p.bytes) },
    ])}${pager(partitions)}`)}`;
}

/** @param {Topic} data @param {string} tab */
function body(data, tab) {
  const { topic: t, may } = data;
  const lacks = (/** @type {string} */ right) => empty(`This needs the right ${right} on the topic`);
  if (tab === "messages") return may.read ? html`<${Messages} topic=${t} />` : lacks("Read");
  if (tab === "table") return t.table ? html`<${Table} table=${t.name} />` : noTable(t);
  if (tab === "groups") return html`<${GroupList} topic=${t.name} />`;
  if (tab === "configs") return may.describe_configs ? html`<${Configs} topic=${t.name} mayAlter=${may.alter_configs} />` : lacks("DescribeConfigs");
  return summary(data);
}

/** @param {{ topic: string, tab: string }} props */
export function Topic({ topic, tab }) {
  /** @type {Loaded<Topic>} */
  const state = useData(path("topics", topic), { page: tab ? null : here().params.page });
  /** @param {string} title @param {string} part @returns {[string, string, boolean]} */
  const to = (title, part) => [title, link(part ? ["topics", topic, part] : ["topics", topic]), part === tab];
  return html`<${Head} title=${topic} above=${["Topics", link(["topics"])]} beside=${state.data && marks(state.data.topic)}>${state.data && canChange() && actions(state.data)}<//>
    ${tabs("Views of the topic", [to("Summary", ""), to("Messages", "messages"), to("Table", "table"), to("Groups", "groups"), to("Configs", "configs")])}
    ${loaded(state, (data) => html`${notice("warn", data.gaps)}${body(data, tab)}`)}`;
}
