// The brokers with their roles and disks, and the moves of replicas. A rebalance or a drain shows its plan first.
//
// A broker's `duty` is `serving`, `draining` (its replicas move to other brokers) or `leaving` (the same, and then it
// is removed). Its `role` is that in Raft, whose leader is the controller.

import { canChange, current, send, useData } from "../api.js";
import { Form, Opener, action } from "../dialog.js";
import { UNKNOWN, bytes, count, some } from "../format.js";
import { Head, badge, bar, card, html, loaded, notice, table } from "../parts.js";
import { link } from "../route.js";
import { useRef } from "../vendor/hooks.js";
import { health } from "./overview.js";

/**
 * @param {string} label
 * @param {Move[]} moves
 */
const moveList = (label, moves) =>
  table(label, moves, [
    { title: "Topic", kind: "name", cell: (move) => html`<a href=${link(["topics", move.topic])}>${move.topic}</a>` },
    { title: "Partition", kind: "number", cell: (move) => move.partition },
    { title: "From brokers", cell: (move) => move.from.join(", ") },
    { title: "To brokers", cell: (move) => move.to.join(", ") },
  ]);

/**
 * @param {Plan} proposal
 * @param {Broker[]} brokers As they are now.
 * @param {boolean} isIdle
 */
function planView({ partitions, copies, plan }, brokers, isIdle) {
  const summary = isIdle
    ? "The cluster is balanced, so nothing would move."
    : `This changes ${some(partitions, "partition")} and copies ${some(copies, "replica")}. Clients go on meanwhile.`;

  const before = (/** @type {number} */ id) => brokers.find((broker) => broker.id === id);
  const afterwards = table("Brokers afterwards", plan.brokers, [
    { title: "Broker", cell: (broker) => broker.id },
    {
      title: "Replicas",
      kind: "number",
      cell: (broker) => html`${count(before(broker.id)?.replicas)} → <b>${count(broker.replicas)}</b>`,
    },
    {
      title: "Leaders",
      kind: "number",
      cell: (broker) => html`${count(before(broker.id)?.leaders)} → <b>${count(broker.leaders)}</b>`,
    },
  ]);

  return html`
    <p>${summary}</p>
    ${notice("info", plan.notes)}
    ${afterwards}
    ${partitions > 0 && moveList("Planned moves", plan.moves)}`;
}

/**
 * @param {{ title: string, planPath: string, brokers: Broker[], onClose: () => void }} props A GET of `planPath` gives
 *   the plan, and a POST begins it.
 */
function PlanForm({ title, planPath, brokers, onClose }) {
  // `everyMs: 0` turns periodic polling off, so the plan stays while the user reads it.
  /** @type {Loaded<Plan>} */
  const state = useData(planPath, {}, { everyMs: 0 });
  // A drain without moves still has an effect: the broker gets no new replicas.
  const isIdle = planPath === "rebalance" && state.data?.partitions === 0;
  // The id is a hash of the moves. The broker refuses if it would now plan others.
  const run = () => send("POST", planPath, { plan: state.data?.id });

  return html`
    <${Form} title=${title} verb="Begin" isWide isBlocked=${!state.data || isIdle} run=${run} onClose=${onClose}>
      ${loaded(state, (plan) => planView(plan, brokers, isIdle))}
    <//>`;
}

/** @param {{ text: string, kind: string, title: string, planPath: string, brokers: Broker[] }} button */
function planButton({ text, kind, title, planPath, brokers }) {
  const open = (/** @type {() => void} */ close) =>
    html`<${PlanForm} title=${title} planPath=${planPath} brokers=${brokers} onClose=${close} />`;
  return html`<${Opener} text=${text} label=${title} kind=${kind} open=${open} />`;
}

/**
 * @param {Broker} broker
 * @param {Broker[]} brokers
 */
function dutyButton(broker, brokers) {
  const planPath = `brokers/${broker.id}/drain`;
  if (broker.duty === "serving") {
    return planButton({ text: "Drain", kind: "small", title: `Drain broker ${broker.id}`, planPath, brokers });
  }

  return action("Serve again", "small", {
    title: `Let broker ${broker.id} serve again`,
    verb: "Serve again",
    children: html`
      <p>The moves that have begun are cancelled. Replicas that have left come back only with a rebalance.</p>`,
    run: () => send("DELETE", planPath),
  });
}

/** @param {Disk} disk */
function diskUsage({ path, bytes: size, free_bytes, trouble }) {
  const used = size && free_bytes !== null ? 1 - free_bytes / size : 0;

  return html`<div class="row" title=${path}>
    ${bar(`Used space of ${path}`, used, used > 0.9 ? "bad" : "")}
    ${bytes(free_bytes)} free of ${bytes(size)}
    ${trouble && badge("bad", trouble)}
  </div>`;
}

/**
 * The cluster counts only the moves that are left, so progress is since this page saw the most.
 * @param {{ moves: Brokers["moves"] }} props
 */
function Moves({ moves: { moving, moves } }) {
  const most = useRef(0);
  most.current = Math.max(most.current, moving);

  return card(
    "Moves",
    moveList("Moves", moves),
    html`${bar("Moved", 1 - moving / most.current)}${some(moving, "partition")} left`,
  );
}

/** @param {Broker} broker */
const stateBadges = (broker) => html`
  ${badge(broker.state === "live" ? "good" : "bad", broker.state)}
  ${broker.duty !== "serving" && badge("warn", broker.duty)}`;

/**
 * @param {Status} status
 * @param {Brokers["disks"]} disks
 * @param {boolean} mayMove
 */
function brokerList(status, disks, mayMove) {
  const { brokers } = status;

  return table("Brokers", brokers, [
    {
      title: "Broker",
      cell: (broker) =>
        html`<b>${broker.id}</b>${broker.id === status.node_id && html` <span class="faint">this one</span>`}`,
    },
    { title: "Address", kind: "mono", cell: (broker) => broker.kafka },
    brokers.some((broker) => broker.rack) && { title: "Rack", cell: (broker) => broker.rack ?? UNKNOWN },
    { title: "State", cell: stateBadges },
    { title: "Role", cell: (broker) => (broker.role === "leader" ? "controller" : broker.role) },
    { title: "Replicas", kind: "number", cell: (broker) => count(broker.replicas) },
    { title: "Leaders", kind: "number", cell: (broker) => count(broker.leaders) },
    { title: "Disks", cell: (broker) => disks[broker.id]?.map(diskUsage) ?? UNKNOWN },
    mayMove && { title: "Change", kind: "number", cell: (broker) => dutyButton(broker, brokers) },
  ]);
}

export function Brokers() {
  /** @type {Loaded<Brokers>} */
  const state = useData("brokers");
  const brokers = state.data?.status.brokers ?? [];
  const mayMove = canChange() && current.session.may.alter_cluster && brokers.length > 1;
  const rebalance = { text: "Rebalance", kind: "primary", title: "Rebalance", planPath: "rebalance", brokers };

  // `health` says whether all is well, which old data cannot tell after a failed poll. `gaps` are sentences on what the
  // figures lack, as when a broker does not answer.
  const show = (/** @type {Brokers} */ { status, moves, disks, gaps }) => html`
    ${!state.error && health(status)}
    ${notice("warn", gaps)}
    <div class="card">${brokerList(status, disks, mayMove)}</div>
    ${moves.moving > 0 && html`<${Moves} moves=${moves} />`}
    <p class="faint">
      Replicas and leaders include those of internal topics. Cluster id: <code>${status.cluster_id}</code>
    </p>`;

  return html`<${Head} title="Brokers">${mayMove && planButton(rebalance)}<//>${loaded(state, show)}`;
}
