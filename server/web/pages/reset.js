// Resets a group's offsets in one topic. The preview is what is sent.

import { send, useData } from "../api.js";
import { Form, choice, field } from "../dialog.js";
import { UNKNOWN, count, seconds, some } from "../format.js";
import { html, loaded, notice, table, valueOf } from "../parts.js";
import { path } from "../route.js";
import { useState } from "../vendor/hooks.js";

const ONCE = { everyMs: 0 };
const ROWS_MAX = 100;

/** @param {Target} p */
function effect({ committed, target }) {
  if (committed === null) return UNKNOWN;
  if (committed === target) return "no change";
  return target < committed ? `reads ${count(committed - target)} again` : `skips ${count(target - committed)}`;
}

/** @typedef {{ group: string, topic: string, to: string, offset: string, time: string, snapshot: string, partition: string }} Wish */

/** The offsets for a wish. @param {Wish} wish @param {boolean} isComplete @returns {Loaded<Target[]>} */
function useTargets({ group, topic, to, offset, time, snapshot, partition }, isComplete) {
  const isSnapshot = to === "snapshot";
  const params = { group, partition, to: isSnapshot ? "oldest" : to, offset: to === "offset" ? offset : null, time: to === "time" ? new Date(time).getTime() : null };
  /** @type {Loaded<{ partitions: Target[] }>} */
  const preview = useData(isComplete ? path("topics", topic, "reset") : null, params, { ...ONCE, isStrict: true });
  /** @type {Loaded<{ offsets: Record<string, number> }>} */
  const end = useData(isComplete && isSnapshot ? path("tables", topic, "offsets") : null, { snapshot }, { ...ONCE, isStrict: true });
  const rows = preview.data?.partitions;
  // A partition without rows in the snapshot is read from its start.
  const data = isSnapshot ? end.data && rows?.map((p) => ({ ...p, target: end.data?.offsets[p.partition] ?? p.start })) : rows;
  return { data, error: preview.error ?? end.error };
}

/** @param {{ group: string, topics: string[], hasMembers: boolean, onClose: () => void }} props */
export function Reset({ group, topics, hasMembers, onClose }) {
  const [wish, setWish] = useState({ group, topic: topics[0], to: "oldest", offset: "", time: seconds(Date.now() - 3600000).replace(" ", "T"), snapshot: "", partition: "" });
  /** @type {Loaded<LakeTable>} */
  const lake = useData(wish.to === "snapshot" ? path("tables", wish.topic) : null, {}, ONCE);
  const snapshots = lake.data?.contents?.snapshots ?? [];
  const snapshot = (snapshots.find((s) => s.id === wish.snapshot) ?? snapshots[0])?.id ?? "";
  const needed = { offset: wish.offset, time: wish.time, snapshot }[wish.to];
  const targets = useTargets({ ...wish, snapshot }, needed !== "");
  /** @param {keyof Wish} key */
  const bound = (key) => ({ value: key === "snapshot" ? snapshot : wish[key], onInput: (/** @type {Event} */ e) => setWish({ ...wish, [key]: valueOf(e) }) });
  const run = () => send("POST", path("topics", wish.topic, "reset"), { group, confirm: group }, { offsets: Object.fromEntries((targets.data ?? []).map((p) => [p.partition, p.target])) });
  const kind = "number";
  return html`<${Form} title="Reset offsets" verb="Reset" confirm=${group} isWide isBlocked=${hasMembers || !targets.data} run=${run} onClose=${onClose}>
    ${notice("warn", [hasMembers && "the group has members: stop its consumers first"])}
    <div class="row fields">${choice("Topic", bound("topic"), topics)}
      ${choice("To", bound("to"), [["oldest", "The oldest message"], ["newest", "The end"], ["offset", "An offset"], ["time", "A time"], ["snapshot", "A snapshot of the table"]])}
      ${wish.to === "offset" && field("Offset", { type: "number", min: 0, required: true, ...bound("offset") })}
      ${wish.to === "time" && field("Time", { type: "datetime-local", step: 1, required: true, ...bound("time") })}
      ${wish.to === "snapshot" && choice("Snapshot", bound("snapshot"), snapshots.map((s) => [s.id, `${seconds(s.timestamp_ms)} · ${count(s.rows)} rows`]))}
      ${field("Partition", { type: "number", min: 0, placeholder: "all", ...bound("partition") })}</div>
    ${notice("warn", [lake.error, lake.data && !snapshot && "the table has no snapshot that you may read"])}
    ${needed !== "" && loaded(targets, (rows) => html`${table("Preview", rows.slice(0, ROWS_MAX), [
      { title: "Partition", kind, cell: (p) => p.partition },
      { title: "Committed", kind, cell: (p) => count(p.committed) },
      { title: "New offset", kind, cell: (p) => html`<b>${count(p.target)}</b>` },
      { title: "New lag", kind, cell: (p) => count(p.end - p.target) },
      { title: "Effect", cell: effect },
    ])}${rows.length > ROWS_MAX && html`<p class="faint">And ${some(rows.length - ROWS_MAX, "more partition")}.</p>`}`)}
  <//>`;
}
