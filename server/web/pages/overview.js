// The first page. It says first whether all is well, and on an empty broker how to begin.

import { current, useData } from "../api.js";
import { Chart } from "../chart.js";
import { byteRate, bytes, count, rate, sentence, some, visible } from "../format.js";
import { Head, card, empty, facts, html, loaded, notice, table } from "../parts.js";
import { link } from "../route.js";
import { GROUP_COLUMNS } from "./groups.js";
import { SAMPLES, Tour, Welcome } from "./samples.js";
import { TOPIC_COLUMNS } from "./topics.js";

/** The words of `lipno cluster status`. @param {Status} status */
export function health({ is_healthy, problems, notes, brokers, partitions }) {
  const live = brokers.filter((b) => b.state === "live").length;
  return html`<section class="health ${is_healthy ? "good" : "bad"}" role="status">
    <h2>${is_healthy ? "All is well" : `The cluster has ${some(problems.length, "problem")}`}</h2>
    <p class="faint">${live} of ${some(brokers.length, "broker")} ${brokers.length === 1 ? "is" : "are"} live${is_healthy && partitions.total > 0 && ", and every replica is in sync"}.</p>
    ${problems.length > 0 && html`<ul>${problems.map((line) => html`<li>${sentence(visible(line))}</li>`)}</ul>`}
    ${notes.map((line) => html`<p class="faint">Note: ${visible(line)}.</p>`)}
  </section>`;
}

/** The charts of the cluster or of a topic. Bytes need Describe on the cluster. @param {Point[]} points */
export const flow = (points) => html`<div class="pair">
  ${card("Messages", html`<${Chart} points=${points} lines=${[["Produced", 1]]} unit=${rate} />`)}
  ${current.session.may.describe_cluster && card("Bytes", html`<${Chart} points=${points} lines=${[["Produced", 2], ["Consumed", 3]]} unit=${byteRate} />`)}
</div>`;

/** @param {Overview} o */
function figures(o) {
  const { name, messages, rate: perSecond, table: lake } = TOPIC_COLUMNS;
  const to = (/** @type {string} */ part, /** @type {number} */ n) => html`<a href=${link([part])}>${count(n)}</a>`;
  const groups = o.slowest.length
    ? table("Slowest groups", o.slowest, [GROUP_COLUMNS.name, GROUP_COLUMNS.time, GROUP_COLUMNS.trend])
    : empty("No groups", "A group appears when its first consumer joins.");
  return html`
    ${o.topics === 1 && o.busiest[0].name === SAMPLES && html`<${Tour} topic=${o.busiest[0]} />`}
    ${facts([["Topics", to("topics", o.topics)], ["Partitions", count(o.partitions)], ["Tables", to("tables", o.tables)], ["Groups", to("groups", o.groups)], o.bytes !== null && ["Size of the logs", bytes(o.bytes)]], "tiles")}
    ${flow(o.history)}
    <div class="pair">
      ${card("Busiest topics", table("Busiest topics", o.busiest, [name, perSecond, messages, lake]), html`<a href=${link(["topics"], { sort: "rate" })}>All topics</a>`)}
      ${card("Slowest groups", groups, html`<a href=${link(["groups"])}>All groups</a>`)}
    </div>`;
}

export function Overview() {
  /** @type {Loaded<Overview>} */
  const state = useData("overview");
  // Without an answer, the old verdict is unknown to hold.
  return html`<${Head} title="Overview" />${loaded(state, (o) => html`
    ${o.status && !state.error && health(o.status)}${notice("warn", o.gaps)}
    ${o.topics ? figures(o) : html`<${Welcome} kafka=${o.status?.brokers.find((b) => b.id === o.status?.node_id)?.kafka} />`}`)}`;
}
