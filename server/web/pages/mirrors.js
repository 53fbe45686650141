// The mirrors: the other clusters that this one follows, and how far each of their topics is copied.

import { useData } from "../api.js";
import { UNKNOWN, count, duration, visible } from "../format.js";
import { Code, Head, badge, card, empty, html, loaded, name, notice, table } from "../parts.js";
import { link } from "../route.js";
import { commandFlags } from "./snippets.js";

/** @type {Record<MirroredTopic["state"], "good" | "plain" | "warn" | "bad">} */
const TONES = {
  following: "good",
  failing: "bad",
  paused: "plain",
  stopped: "bad",
  promoting: "warn",
  promoted: "plain",
};

/** @param {MirroredTopic} topic */
function copiedShare({ copied, lag }) {
  if (copied === null || lag === null) return UNKNOWN;
  return `${lag === 0 ? 100 : Math.floor((100 * copied) / (copied + lag))}%`;
}

/**
 * @param {string} title
 * @param {MirroredTopic[]} topics
 */
const topicList = (title, topics) =>
  table(title, topics, [
    {
      title: "Topic",
      key: ({ topic }) => topic,
      kind: "name",
      cell: ({ topic }) => html`<a href=${link(["topics", topic])}>${name(topic)}</a>`,
    },
    { title: "State", cell: ({ state }) => badge(TONES[state], state) },
    { title: "Copied", kind: "number", cell: copiedShare },
    { title: "Lag", kind: "number", cell: ({ lag }) => count(lag) },
    { title: "Behind", kind: "number", cell: ({ lag_ms }) => duration(lag_ms) },
    { title: "Missed", kind: "number", cell: ({ missed }) => (missed ? badge("warn", count(missed)) : 0) },
    {
      title: "Remarks",
      kind: "prose",
      cell: ({ error, warnings }) => visible([error, ...warnings].filter(Boolean).join("; ")),
    },
  ]);

/** @param {Mirror} mirror */
function mirrorCard(mirror) {
  const title = `Topics of ${visible(mirror.name)}`;
  const content = mirror.topics.length ? topicList(title, mirror.topics) : empty("No topic is copied yet");
  const source = html`<small>${mirror.is_paused ? "paused; " : ""}from ${visible(mirror.settings.from)}</small>`;

  return card(title, content, source);
}

function noMirrors() {
  const command = `lipno mirror add old --from kafka.example.com:9092 ${commandFlags()}`;
  const hint = "A mirror reads another Kafka cluster, and keeps its topics here as tables, at the same offsets.";

  return html`<div class="card">
    ${empty("No mirrors", hint)}<${Code} label="A command that adds a mirror" text=${command} />
  </div>`;
}

export function Mirrors() {
  /** @type {Loaded<{ mirrors: Mirror[] }>} */
  const state = useData("mirrors");

  const show = (/** @type {{ mirrors: Mirror[] }} */ { mirrors }) => html`
    ${notice(
      "bad",
      mirrors.map((one) => one.error && `mirror ${one.name}: ${one.error}`),
    )}
    ${notice(
      "warn",
      mirrors.flatMap((one) => one.warnings.map((why) => `mirror ${one.name}: ${why}`)),
    )}
    ${mirrors.length ? mirrors.map(mirrorCard) : noMirrors()}`;

  return html`<${Head} title="Mirrors" />${loaded(state, show)}`;
}
