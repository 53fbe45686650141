// Consumer groups, the slowest first, and one group with its members and offsets.

import { canChange, send, useData } from "../api.js";
import { Chart } from "../chart.js";
import { Opener, action } from "../dialog.js";
import { UNKNOWN, count, duration, rate, short } from "../format.js";
import { Head, badge, card, empty, facts, html, loaded, name, notice, pager, search, table } from "../parts.js";
import { go, here, link } from "../route.js";
import { Reset } from "./reset.js";

/** @param {string} text */
const state = (text) => badge(text === "Stable" ? "good" : ["Empty", "Dead"].includes(text) ? "plain" : "warn", text);

/** A change of under 5 % a minute is the ordinary ripple between two commits. @param {GroupRow} g */
function trend({ trend: perSecond, lag, lag_ms, is_partial, is_outside, state: now }) {
  if (is_outside) return badge("bad", "offset outside the log");
  if (is_partial) return badge("warn", "unknown");
  if (lag_ms === 0) return badge("good", "caught up");
  // Consumers that assign partitions themselves are no members, but their lag does not stand still.
  if (now === "Empty" && (lag_ms ?? 0) >= 10000 && (perSecond ?? -1) >= 0) return badge("warn", "no members");
  if (perSecond === null || lag === null) return UNKNOWN;
  if ((lag_ms ?? 0) < 10000) return badge("good", "keeping up");
  if (Math.abs(perSecond) * 60 < lag * 0.05) return badge("plain", "→ steady");
  return perSecond > 0 ? badge("warn", `↗ growing by ${rate(perSecond)}`) : badge("good", `↘ shrinking by ${rate(-perSecond)}`);
}

/** A partition without a leader may add to a lag. @param {GroupRow} g @param {string} text */
const atLeast = (g, text) => (g.is_partial ? `≥ ${text}` : text);

/** @param {string} topic */
const topicLink = (topic) => html`<a href=${link(["topics", topic])}>${topic}</a>`;

/** @type {Record<string, import("../parts.js").Column<GroupRow>>} */
export const GROUP_COLUMNS = {
  name: { title: "Group", key: (g) => g.name, sort: "name", kind: "name", cell: (g) => html`<a href=${link(["groups"], { group: g.name })}>${name(g.name)}</a>` },
  state: { title: "State", cell: (g) => state(g.state) },
  topics: { title: "Topics", kind: "clip", cell: (g) => html`${g.topics.map((t, n) => [n > 0 && ", ", topicLink(t)])}${g.topic_count > g.topics.length && ", …"}` },
  time: { title: "Behind", sort: "time", kind: "number", cell: (g) => atLeast(g, duration(g.lag_ms)) },
  lag: { title: "Lag in messages", sort: "lag", kind: "number", cell: (g) => atLeast(g, count(g.lag)) },
  trend: { title: "Trend", cell: trend },
};

/** @param {{ topic?: string }} props Only the groups with offsets in this topic, and only that lag. */
export function GroupList({ topic }) {
  const { params } = here();
  /** @type {Loaded<{ groups: Paged<GroupRow>, gaps: string[] }>} */
  const loading = useData("groups", { ...params, topic });
  const none = params.search ? empty("No group has this in its name") : empty("No groups", topic ? "No group has committed an offset in this topic." : "A group appears when its first consumer joins.");
  return html`<div class="row">${search("Search groups")}</div>
    ${loaded(loading, ({ groups, gaps }) => html`${!topic && notice("warn", gaps)}<div class="card">
      ${groups.total ? table("Groups", groups.items, Object.values(GROUP_COLUMNS), "time") : none}${pager(groups)}</div>`)}`;
}

export const Groups = () => html`<${Head} title="Groups" /><${GroupList} />`;

/** @param {string} group @param {Group} g */
function actions(group, g) {
  const remove = action("Delete", "", {
    title: "Delete the group",
    confirm: group,
    isBlocked: g.member_count > 0,
    children: html`<p>This deletes the group's offsets. Its consumers then begin where their auto.offset.reset says.</p>
      ${notice("warn", [g.member_count > 0 && "the group has members: stop its consumers first"])}`,
    run: () => send("DELETE", "group", { group, confirm: group }).then(() => go(link(["groups"]))),
  });
  const reset = (/** @type {() => void} */ close) => html`<${Reset} group=${group} topics=${g.topics} hasMembers=${g.member_count > 0} onClose=${close} />`;
  return html`${g.may.delete && remove}${g.may.reset && g.topics.length > 0 && html`<${Opener} text="Reset offsets" kind="primary" open=${reset} />`}`;
}

/** @param {Committed} p */
function outside({ committed, start, end }) {
  if (committed === null || start === null || end === null) return null;
  return committed < start ? badge("bad", `${count(start - committed)} deleted unread`) : committed > end && badge("bad", "past the end");
}

/** @param {Group} g */
function details(g) {
  const kind = "number";
  const offsets = table("Offsets", g.partitions.items, [
    { title: "Topic", kind: "name", cell: (p) => topicLink(p.topic) },
    { title: "Partition", kind, cell: (p) => p.partition },
    { title: "Committed", kind, cell: (p) => html`${outside(p)}${count(p.committed)}` },
    { title: "Next offset", kind, cell: (p) => count(p.end) },
    { title: "Lag", kind, cell: (p) => count(p.lag) },
    { title: "Behind", kind, cell: (p) => duration(p.lag_ms) },
    { title: "Consumer", kind: "clip", cell: (p) => (p.client_id === null ? UNKNOWN : name(p.client_id)) },
  ]);
  const members = table("Members", g.members, [
    { title: "Client id", kind: "prose", cell: (m) => name(m.client_id) },
    { title: "Host", cell: (m) => m.host.replace(/^\//, "") },
    { title: "Partitions", kind, cell: (m) => count(m.partitions) },
    { title: "Member id", kind: "mono prose", cell: (m) => name(m.id) },
  ]);
  const { time, lag } = GROUP_COLUMNS;
  return html`${facts([["Behind", g.sums ? time.cell(g.sums) : UNKNOWN], ["Lag in messages", g.sums ? lag.cell(g.sums) : UNKNOWN], ["Trend", g.sums ? trend(g.sums) : UNKNOWN], ["Members", count(g.member_count)], ["Coordinator", `Broker ${g.coordinator}`]], "tiles")}
    <div class="pair">${card("Lag as time", html`<${Chart} points=${g.history} lines=${[["Oldest unread message, since its arrival", 2]]} unit=${duration} isDuration />`)}
      ${card("Lag in messages", html`<${Chart} points=${g.history} lines=${[["Offsets not committed", 1]]} unit=${short} />`)}</div>
    ${card("Offsets", html`${g.partitions.total ? offsets : empty("No offsets", "The group has committed none in a topic that you may see.")}${pager(g.partitions)}`)}
    ${card("Members", g.members.length ? members : empty("No members", "No consumer of this group is running."), g.assignor && html`<span class="faint">Assignor: ${name(g.assignor)}</span>`)}`;
}

/** @param {{ group: string }} props */
export function Group({ group }) {
  /** @type {Loaded<Group>} */
  const loading = useData("group", { group, page: here().params.page });
  const { data } = loading;
  return html`<${Head} title=${group} above=${["Groups", link(["groups"])]} beside=${data && state(data.state)}>${data && canChange() && actions(group, data)}<//>${loaded(loading, details)}`;
}
