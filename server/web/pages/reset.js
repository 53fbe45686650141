// Resets a group's offsets in one topic. The preview is what is sent.
//
// `useData` loads a path of the broker's API, and nothing if the path is null. With `isStrict`, it never returns the
// answer to earlier parameters, so a stale preview cannot be sent.

import { send, useData } from "../api.js";
import { Form, choice, field } from "../dialog.js";
import { UNKNOWN, count, seconds, some } from "../format.js";
import { html, loaded, notice, table, valueOf } from "../parts.js";
import { path } from "../route.js";
import { useState } from "../vendor/hooks.js";

const DESTINATIONS = [
  { value: "oldest", text: "The oldest message" },
  { value: "newest", text: "The end" },
  { value: "offset", text: "An offset" },
  { value: "time", text: "A time" },
  { value: "snapshot", text: "A snapshot of the table" },
];

const ONCE = { everyMs: 0 };
const ROWS_MAX = 100;

/** @param {Target} row */
function effect({ committed, target }) {
  if (committed === null) return UNKNOWN;
  if (committed === target) return "no change";
  return target < committed ? `reads ${count(committed - target)} again` : `skips ${count(target - committed)}`;
}

/**
 * @typedef {object} ResetForm
 * @property {string} group
 * @property {string} topic
 * @property {string} to
 * @property {string} offset
 * @property {string} time
 * @property {string} snapshot
 * @property {string} partition
 */

/**
 * The offsets that the form asks for. The broker's preview knows no snapshots, so for one it is asked for "oldest", and
 * each target is replaced with the first offset after the snapshot's rows.
 * @param {ResetForm} form
 * @param {boolean} isComplete
 * @returns {Loaded<Target[]>}
 */
function useTargets({ group, topic, to, offset, time, snapshot, partition }, isComplete) {
  const isSnapshot = to === "snapshot";
  const params = {
    group,
    partition,
    to: isSnapshot ? "oldest" : to,
    offset: to === "offset" ? offset : null,
    time: to === "time" ? new Date(time).getTime() : null,
  };
  /** @type {Loaded<{ partitions: Target[] }>} */
  const preview = useData(isComplete ? path("topics", topic, "reset") : null, params, { ...ONCE, isStrict: true });

  /** @type {Loaded<{ offsets: Record<string, number> }>} */
  const snapshotEnd = useData(
    isComplete && isSnapshot ? path("tables", topic, "offsets") : null,
    { snapshot },
    { ...ONCE, isStrict: true },
  );

  const rows = preview.data?.partitions;
  // A partition without rows in the snapshot is read from its start.
  const data = isSnapshot
    ? snapshotEnd.data &&
      rows?.map((row) => ({ ...row, target: snapshotEnd.data?.offsets[row.partition] ?? row.start }))
    : rows;
  return { data, error: preview.error ?? snapshotEnd.error };
}

/** @param {Target[]} rows */
function previewTable(rows) {
  const list = table("Preview", rows.slice(0, ROWS_MAX), [
    { title: "Partition", kind: "number", cell: (row) => row.partition },
    { title: "Committed", kind: "number", cell: (row) => count(row.committed) },
    { title: "New offset", kind: "number", cell: (row) => html`<b>${count(row.target)}</b>` },
    { title: "New lag", kind: "number", cell: (row) => count(row.end - row.target) },
    { title: "Effect", cell: effect },
  ]);

  const leftOut = rows.length - ROWS_MAX;
  return html`${list}${leftOut > 0 && html`<p class="faint">And ${some(leftOut, "more partition")}.</p>`}`;
}

/** @param {{ group: string, topics: string[], hasMembers: boolean, onClose: () => void }} props */
export function Reset({ group, topics, hasMembers, onClose }) {
  const [form, setResetForm] = useState({
    group,
    topic: topics[0],
    to: "oldest",
    offset: "",
    time: seconds(Date.now() - 3600000).replace(" ", "T"),
    snapshot: "",
    partition: "",
  });

  /** @type {Loaded<LakeTable>} */
  const lake = useData(form.to === "snapshot" ? path("tables", form.topic) : null, {}, ONCE);
  // The topic's Iceberg snapshots, the newest first. There are no `contents` without the right Read on the topic.
  const snapshots = lake.data?.contents?.snapshots ?? [];
  const snapshot = (snapshots.find(({ id }) => id === form.snapshot) ?? snapshots[0])?.id ?? "";
  const snapshotOptions = snapshots.map(({ id, timestamp_ms, rows }) => ({
    value: id,
    text: `${seconds(timestamp_ms)} · ${count(rows)} rows`,
  }));

  // "oldest" and "newest" need no further field, so they are always complete.
  const isComplete = { offset: form.offset, time: form.time, snapshot }[form.to] !== "";
  const targets = useTargets({ ...form, snapshot }, isComplete);

  /** @param {keyof ResetForm} key */
  const bound = (key) => ({
    value: key === "snapshot" ? snapshot : form[key],
    onInput: (/** @type {Event} */ event) => setResetForm({ ...form, [key]: valueOf(event) }),
  });

  // The broker refuses a reset unless `confirm` repeats the group's name, which the form has the user type.
  const run = () => {
    const offsets = Object.fromEntries((targets.data ?? []).map((row) => [row.partition, row.target]));
    return send("POST", path("topics", form.topic, "reset"), { group, confirm: group }, { offsets });
  };

  return html`<${Form} title="Reset offsets" verb="Reset" confirm=${group} isWide
    isBlocked=${hasMembers || !targets.data} run=${run} onClose=${onClose}>
    ${notice("warn", [hasMembers && "the group has members: stop its consumers first"])}
    <div class="row fields">
      ${choice("Topic", bound("topic"), topics)}
      ${choice("To", bound("to"), DESTINATIONS)}
      ${form.to === "offset" && field("Offset", { type: "number", min: 0, required: true, ...bound("offset") })}
      ${form.to === "time" && field("Time", { type: "datetime-local", step: 1, required: true, ...bound("time") })}
      ${form.to === "snapshot" && choice("Snapshot", bound("snapshot"), snapshotOptions)}
      ${field("Partition", { type: "number", min: 0, placeholder: "all", ...bound("partition") })}
    </div>
    ${notice("warn", [lake.error, lake.data && !snapshot && "the table has no snapshot that you may read"])}
    ${isComplete && loaded(targets, previewTable)}
  <//>`;
}
