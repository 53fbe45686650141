// The first minute on an empty broker: sends sample orders, and shows what becomes of them.

import { canChange, change, current, reason, send, sleep, useData } from "../api.js";
import { count } from "../format.js";
import { Code, card, empty, html, notice } from "../parts.js";
import { link, path } from "../route.js";
import { useState } from "../vendor/hooks.js";
import { duckdb } from "./snippets.js";
import { typeName } from "./tables.js";

export const SAMPLES = "sample-orders";
const SECONDS = 30;
const COUNTRIES = ["Czechia", "Germany", "Austria", "Poland", "France", "Spain"];
/** @type {[string, number][]} With the price in cents. */
const PRODUCTS = [["kayak", 44900], ["paddle", 3950], ["life jacket", 5990], ["dry bag", 1790], ["map", 650]];

/** Outside of any page, so that sending goes on while the visitor looks around. */
const sending = { isOn: false, error: "" };

/** The first items come more often. @template T @param {T[]} all */
const any = (all) => all[Math.floor(Math.random() ** 1.5 * all.length)];

/** @param {number} id */
function order(id) {
  const [[product, cents], quantity] = [any(PRODUCTS), any([1, 2, 3, 4])];
  const value = { order_id: id, ordered_at: new Date().toISOString(), country: any(COUNTRIES), product, quantity, amount: (cents * quantity) / 100, is_gift: Math.random() < 0.1 };
  return { key: `order-${id}`, value: JSON.stringify(value), headers: [["source", "console"]] };
}

/** Sends some orders each second, so that the chart has a rate to show. @param {number} last The number of orders so far. */
async function sendOrders(last) {
  Object.assign(sending, { isOn: true, error: "" });
  try {
    for (let second = 0, id = last; second < SECONDS; second += 1) {
      const messages = Array.from({ length: Math.round(35 + 15 * Math.sin(second / 3)) }, () => order(++id));
      await Promise.all([send("POST", path("topics", SAMPLES, "messages"), {}, { messages }), sleep(1000)]);
    }
  } catch (error) {
    sending.error = reason(error);
  }
  sending.isOn = false;
}

/** @param {{ kafka?: string }} props The address of this broker's first listener. */
export function Welcome({ kafka }) {
  const [{ isBusy, error }, setState] = useState({ isBusy: false, error: "" });
  if (!kafka) return empty("No topics", "There are none yet, or you lack the right to describe them.");
  const begin = () => {
    setState({ isBusy: true, error: "" });
    const create = () => send("POST", path("topics", SAMPLES), {}, { partitions: 3, configs: { "lake.commit.interval.ms": "5000" } });
    change(create).then(() => sendOrders(0), (e) => setState({ isBusy: false, error: reason(e) }));
  };
  const own = `echo '{"country": "Czechia", "amount": 12.5}' | kcat -b ${kafka} -P -t orders`;
  return html`<section class="card welcome">
    <h2>Every topic is a table</h2>
    <p>Send messages with any Kafka client, and query them by SQL a moment later.</p>
    ${canChange() && current.session.may.create_topics && html`
      <button class="primary" disabled=${isBusy} onClick=${begin}>Send sample orders</button>
      <p class="faint">This creates the topic ${SAMPLES}, which you can delete afterwards. Or send a message of your own:</p>`}
    ${notice("bad", [error])}
    <${Code} label="A command that sends a message" text=${own} />
  </section>`;
}

/** @param {{ topic: TopicRow }} props */
export function Tour({ topic }) {
  const [, redraw] = useState({});
  /** @type {Loaded<LakeTable>} */
  const { data } = useData(topic.table && path("tables", SAMPLES));
  const columns = (data?.contents?.columns ?? []).filter((c) => !c.name.startsWith("kafka_"));
  const more = () => {
    sendOrders(topic.offsets);
    redraw({});
  };
  const query = (/** @type {string} */ from) => `SELECT country, sum(amount) FROM ${from} GROUP BY country;`;
  const body = html`${notice("bad", [sending.error])}<ol class="steps">
    <li><h3>They are messages</h3><p>${count(topic.offsets)} orders are in the topic, and any Kafka client can consume them.</p>
      <a href=${link(["topics", SAMPLES, "messages"])}>See the messages</a></li>
    <li><h3>They are typed columns</h3>
      <p>${columns.length ? columns.map((c) => html`<code class="chip">${c.name} <span class="faint">${typeName(c.type)}</span></code> `) : "The table gets its first rows in a few seconds."}</p>
      ${topic.table && html`<a href=${link(["topics", SAMPLES, "table"])}>See the table</a>`}</li>
    <li><h3>Paste this into DuckDB</h3>${data ? html`<${Code} label="Lines for DuckDB" text=${duckdb(data, query)} />` : html`<p>The lines appear with the table.</p>`}</li>
  </ol>`;
  return card("Your sample orders", body, canChange() && html`<button disabled=${sending.isOn} onClick=${more}>${sending.isOn ? "Sending…" : "Send more"}</button>`);
}
