// The brokers with their roles and disks, and the moves of replicas. A rebalance or a drain shows its plan first.

import { canChange, current, send, useData } from "../api.js";
import { Form, Opener, action } from "../dialog.js";
import { UNKNOWN, bytes, count, some } from "../format.js";
import { Head, badge, bar, card, html, loaded, notice, table } from "../parts.js";
import { link } from "../route.js";
import { useRef } from "../vendor/hooks.js";
import { health } from "./overview.js";

const kind = "number";

/** @param {string} label @param {Move[]} moves */
const moveList = (label, moves) =>
  table(label, moves, [
    { title: "Topic", kind: "name", cell: (m) => html`<a href=${link(["topics", m.topic])}>${m.topic}</a>` },
    { title: "Partition", kind, cell: (m) => m.partition },
    { title: "From brokers", cell: (m) => m.from.join(", ") },
    { title: "To brokers", cell: (m) => m.to.join(", ") },
  ]);

/** @param {{ title: string, at: string, brokers: Broker[], onClose: () => void }} props `at`: the path that has the plan, and begins it. */
function PlanForm({ title, at, brokers, onClose }) {
  /** @type {Loaded<Plan>} */
  const state = useData(at, {}, { everyMs: 0 });
  const now = (/** @type {number} */ id) => brokers.find((b) => b.id === id);
  const isIdle = at === "rebalance" && state.data?.partitions === 0;
  return html`<${Form} title=${title} verb="Begin" isWide isBlocked=${!state.data || isIdle} run=${() => send("POST", at, { plan: state.data?.id })} onClose=${onClose}>
    ${loaded(state, ({ partitions, copies, plan }) => html`
      <p>${isIdle ? "The cluster is balanced, so nothing would move." : `This changes ${some(partitions, "partition")} and copies ${some(copies, "replica")}. Clients go on meanwhile.`}</p>
      ${notice("info", plan.notes)}
      ${table("Brokers afterwards", plan.brokers, [
        { title: "Broker", cell: (b) => b.id },
        { title: "Replicas", kind, cell: (b) => html`${count(now(b.id)?.replicas)} → <b>${count(b.replicas)}</b>` },
        { title: "Leaders", kind, cell: (b) => html`${count(now(b.id)?.leaders)} → <b>${count(b.leaders)}</b>` },
      ])}${partitions > 0 && moveList("Planned moves", plan.moves)}`)}
  <//>`;
}

/** @param {string} text @param {string} title @param {string} at @param {Broker[]} brokers @param {string} style */
const planned = (text, title, at, brokers, style) => html`<${Opener} text=${text} label=${title} kind=${style}
  open=${(/** @type {() => void} */ close) => html`<${PlanForm} title=${title} at=${at} brokers=${brokers} onClose=${close} />`} />`;

/** @param {Broker} b @param {Broker[]} brokers */
function duty(b, brokers) {
  const at = `brokers/${b.id}/drain`;
  if (b.duty === "serving") return planned("Drain", `Drain broker ${b.id}`, at, brokers, "small");
  const children = html`<p>The moves that have begun are cancelled. Replicas that have left come back only with a rebalance.</p>`;
  return action("Serve again", "small", { title: `Let broker ${b.id} serve again`, verb: "Serve again", children, run: () => send("DELETE", at) });
}

/** @param {Disk} d */
function disk({ path, bytes: size, free_bytes, trouble }) {
  const used = size && free_bytes !== null ? 1 - free_bytes / size : 0;
  return html`<div class="row" title=${path}>${bar(`Used space of ${path}`, used, used > 0.9 ? "bad" : "")}${bytes(free_bytes)} free of ${bytes(size)}${trouble && badge("bad", trouble)}</div>`;
}

/** The cluster counts only the moves that are left, so progress is since this page saw the most. @param {{ moves: Brokers["moves"] }} props */
function Moves({ moves: { moving, moves } }) {
  const most = useRef(0);
  most.current = Math.max(most.current, moving);
  return card("Moves", moveList("Moves", moves), html`${bar("Moved", 1 - moving / most.current)}${some(moving, "partition")} left`);
}

export function Brokers() {
  /** @type {Loaded<Brokers>} */
  const state = useData("brokers");
  const brokers = state.data?.status.brokers ?? [];
  const mayMove = canChange() && current.session.may.alter_cluster && brokers.length > 1;
  return html`<${Head} title="Brokers">${mayMove && planned("Rebalance", "Rebalance", "rebalance", brokers, "primary")}<//>
    ${loaded(state, ({ status, moves, disks, gaps }) => html`${!state.error && health(status)}${notice("warn", gaps)}
      <div class="card">${table("Brokers", brokers, [
        { title: "Broker", cell: (b) => html`<b>${b.id}</b>${b.id === status.node_id && html` <span class="faint">this one</span>`}` },
        { title: "Address", kind: "mono", cell: (b) => b.kafka },
        brokers.some((b) => b.rack) && { title: "Rack", cell: (b) => b.rack ?? UNKNOWN },
        { title: "State", cell: (b) => html`${badge(b.state === "live" ? "good" : "bad", b.state)}${b.duty !== "serving" && badge("warn", b.duty)}` },
        { title: "Role", cell: (b) => (b.role === "leader" ? "controller" : b.role) },
        { title: "Replicas", kind, cell: (b) => count(b.replicas) },
        { title: "Leaders", kind, cell: (b) => count(b.leaders) },
        { title: "Disks", cell: (b) => disks[b.id]?.map(disk) ?? UNKNOWN },
        mayMove && { title: "Change", kind, cell: (b) => duty(b, brokers) },
      ])}</div>
      ${moves.moving > 0 && html`<${Moves} moves=${moves} />`}
      <p class="faint">Replicas and leaders include those of internal topics. Cluster id: <code>${status.cluster_id}</code></p>`)}`;
}
