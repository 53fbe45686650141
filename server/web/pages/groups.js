// Consumer groups, the slowest first, and one group with its members and offsets.
//
// `lag` counts offsets, and `lag_ms` is how long the oldest uncommitted message has been in the log. `gaps` are
// sentences on what the figures lack, as when a broker does not answer.

import { canChange, send, useData } from "../api.js";
import { Chart } from "../chart.js";
import { Opener, action } from "../dialog.js";
import { UNKNOWN, count, duration, rate, short } from "../format.js";
import { Head, badge, card, empty, facts, html, loaded, name, notice, pager, search, table } from "../parts.js";
import { go, here, link } from "../route.js";
import { Reset } from "./reset.js";

/** @param {string} text */
const stateBadge = (text) =>
  badge(text === "Stable" ? "good" : ["Empty", "Dead"].includes(text) ? "plain" : "warn", text);

/**
 * A change of under 5 % a minute is the ordinary ripple between two commits. `trend` is the lag's growth in offsets a
 * second, or null if unknown. `is_partial`: a partition is not counted, because its leader did not answer.
 * @param {GroupRow} group
 */
function trend({ trend: perSecond, lag, lag_ms, is_partial, is_outside, state }) {
  if (is_outside) return badge("bad", "offset outside the log");
  if (is_partial) return badge("warn", "unknown");
  if (lag_ms === 0) return badge("good", "caught up");

  // Consumers that assign partitions themselves are no members, but their lag does not stand still.
  if (state === "Empty" && (lag_ms ?? 0) >= 10000 && (perSecond ?? -1) >= 0) return badge("warn", "no members");
  if (perSecond === null || lag === null) return UNKNOWN;
  if ((lag_ms ?? 0) < 10000) return badge("good", "keeping up");

  if (Math.abs(perSecond) * 60 < lag * 0.05) return badge("plain", "→ steady");
  return perSecond > 0
    ? badge("warn", `↗ growing by ${rate(perSecond)}`)
    : badge("good", `↘ shrinking by ${rate(-perSecond)}`);
}

/**
 * A partial lag lacks the partitions whose leaders did not answer, so it is a lower bound.
 * @param {GroupRow} group
 * @param {string} text
 */
const atLeast = (group, text) => (group.is_partial ? `≥ ${text}` : text);

/** @param {string} topic */
const topicLink = (topic) => html`<a href=${link(["topics", topic])}>${topic}</a>`;

/** @type {Record<string, import("../parts.js").Column<GroupRow>>} */
export const GROUP_COLUMNS = {
  name: {
    title: "Group",
    key: (group) => group.name,
    sort: "name",
    kind: "name",
    cell: (group) => html`<a href=${link(["groups"], { group: group.name })}>${name(group.name)}</a>`,
  },
  state: {
    title: "State",
    cell: (group) =>
      html`${stateBadge(group.state)}
      ${["share", "streams"].includes(group.kind) && html`<span class="faint">${group.kind}</span>`}`,
  },
  topics: {
    title: "Topics",
    kind: "clip",
    cell: (group) => html`
      ${group.topics.map((topic, n) => [n > 0 && ", ", topicLink(topic)])}
      ${group.topic_count > group.topics.length && ", …"}`,
  },
  time: { title: "Behind", sort: "time", kind: "number", cell: (group) => atLeast(group, duration(group.lag_ms)) },
  lag: { title: "Lag in messages", sort: "lag", kind: "number", cell: (group) => atLeast(group, count(group.lag)) },
  trend: { title: "Trend", cell: trend },
};

/** @param {{ topic?: string }} props Only the groups with offsets in this topic, and only that lag. */
export function GroupList({ topic }) {
  const { params } = here();
  /** @type {Loaded<{ groups: Paged<GroupRow>, gaps: string[] }>} */
  const loading = useData("groups", { ...params, topic });

  const hint = topic
    ? "No group has committed an offset in this topic."
    : "A group appears when its first consumer joins.";
  const none = params.search ? empty("No group has this in its name") : empty("No groups", hint);
  // The broker sorts the rows; "time" tells `table` which order is the default.
  const body = loaded(
    loading,
    ({ groups, gaps }) => html`
      ${!topic && notice("warn", gaps)}
      <div class="card">
        ${groups.total ? table("Groups", groups.items, Object.values(GROUP_COLUMNS), "time") : none}
        ${pager(groups)}
      </div>`,
  );

  return html`<div class="row">${search("Search groups")}</div>${body}`;
}

export const Groups = () => html`<${Head} title="Groups" /><${GroupList} />`;

/**
 * @param {string} group
 * @param {Group} details
 */
function actions(group, { member_count, topics, may }) {
  const hasMembers = member_count > 0;

  // A button that opens a form, in which the user must type the name in `confirm` before `run` is called.
  const remove = action("Delete", "", {
    title: "Delete the group",
    confirm: group,
    isBlocked: hasMembers,
    children: html`<p>This deletes the group's offsets. Its consumers then begin where their auto.offset.reset says.</p>
      ${notice("warn", [hasMembers && "the group has members: stop its consumers first"])}`,
    run: () => send("DELETE", "group", { group, confirm: group }).then(() => go(link(["groups"]))),
  });
  const reset = (/** @type {() => void} */ close) =>
    html`<${Reset} group=${group} topics=${topics} hasMembers=${hasMembers} onClose=${close} />`;

  return html`
    ${may.delete && remove}
    ${may.reset && topics.length > 0 && html`<${Opener} text="Reset offsets" kind="primary" open=${reset} />`}`;
}

/** @param {Committed} row */
function outsideBadge({ committed, start, end }) {
  if (committed === null || start === null || end === null) return null;
  return committed < start
    ? badge("bad", `${count(start - committed)} deleted unread`)
    : committed > end && badge("bad", "past the end");
}

/** @param {Paged<Committed>} partitions */
function offsetsCard(partitions) {
  const list = table("Offsets", partitions.items, [
    { title: "Topic", kind: "name", cell: (row) => topicLink(row.topic) },
    { title: "Partition", kind: "number", cell: (row) => row.partition },
    { title: "Committed", kind: "number", cell: (row) => html`${outsideBadge(row)}${count(row.committed)}` },
    { title: "Next offset", kind: "number", cell: (row) => count(row.end) },
    { title: "Lag", kind: "number", cell: (row) => count(row.lag) },
    { title: "Behind", kind: "number", cell: (row) => duration(row.lag_ms) },
    { title: "Consumer", kind: "clip", cell: (row) => (row.client_id === null ? UNKNOWN : name(row.client_id)) },
  ]);
  const none = empty("No offsets", "The group has committed none in a topic that you may see.");

  return card("Offsets", html`${partitions.total ? list : none}${pager(partitions)}`);
}

/** @param {Group} group */
function membersCard({ members, assignor }) {
  const list = table("Members", members, [
    { title: "Client id", kind: "prose", cell: (member) => name(member.client_id) },
    { title: "Host", cell: (member) => member.host.replace(/^\//, "") },
    { title: "Partitions", kind: "number", cell: (member) => count(member.partitions) },
    { title: "Member id", kind: "mono prose", cell: (member) => name(member.id) },
  ]);
  const body = members.length ? list : empty("No members", "No consumer of this group is running.");

  return card("Members", body, assignor && html`<span class="faint">Assignor: ${name(assignor)}</span>`);
}

/**
 * Each point is `[time, lag, lag_ms]`.
 * @param {Point[]} history
 */
function lagCharts(history) {
  const asTime = [{ title: "Oldest unread message, since its arrival", index: 2 }];
  const inMessages = [{ title: "Offsets not committed", index: 1 }];

  return html`<div class="pair">
    ${card("Lag as time", html`<${Chart} points=${history} lines=${asTime} unit=${duration} isDuration />`)}
    ${card("Lag in messages", html`<${Chart} points=${history} lines=${inMessages} unit=${short} />`)}
  </div>`;
}

/** @param {Group} group */
function details(group) {
  // The group's row of the list, with its lag over all topics that the user may describe. It is null if the broker's
  // last survey of the cluster lacks the group.
  const { sums } = group;
  const tiles = [
    { title: "Behind", value: sums ? GROUP_COLUMNS.time.cell(sums) : UNKNOWN },
    { title: "Lag in messages", value: sums ? GROUP_COLUMNS.lag.cell(sums) : UNKNOWN },
    { title: "Trend", value: sums ? trend(sums) : UNKNOWN },
    { title: "Members", value: count(group.member_count) },
    { title: "Coordinator", value: `Broker ${group.coordinator}` },
  ];

  return html`${facts(tiles, "tiles")}${lagCharts(group.history)}${offsetsCard(group.partitions)}${membersCard(group)}`;
}

/** @param {{ group: string }} props */
export function Group({ group }) {
  /** @type {Loaded<Group>} */
  const loading = useData("group", { group, page: here().params.page });
  const { data } = loading;
  const above = { title: "Groups", href: link(["groups"]) };

  return html`
    <${Head} title=${group} above=${above} beside=${data && stateBadge(data.state)}>
      ${data && canChange() && actions(group, data)}
    <//>
    ${loaded(loading, details)}`;
}
