// A topic's messages: the newest, those from an offset or a time, live ones, and searches.

import { current, get, query, reason, sleep } from "../api.js";
import { choice, field } from "../dialog.js";
import { bytes, count, seconds, some, time } from "../format.js";
import { badge, bar, empty, html, loaded, notice, table, valueOf } from "../parts.js";
import { go, here, link, linkWith, path } from "../route.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { MessageDialog, download, preview } from "./message.js";

const PAGE = 50;
/** The most messages in the list, so that it stays quick. */
const SHOWN_MAX = 1000;
const LIVE_MS = 1000;
const NOTHING = { messages: /** @type {Message[]} */ ([]), next: "", newer: "", read: 0, left: 0, bytes: 0, errors: /** @type {string[]} */ ([]), notes: /** @type {string[]} */ ([]) };

/**
 * Reads a topic page by page. The broker reads its log for a quarter of a second at most, so a search is many requests, and stops
 * when no further one is sent.
 * @param {string} topic @param {Params} params @param {boolean} isLive
 */
export function useMessages(topic, params, isLive) {
  const [state, setState] = useState({ ...NOTHING, isReading: true, error: "" });
  /** Counts the reads, so that one that was stopped or replaced notices it. */
  const turn = useRef(0);
  /** @type {(more: Params) => Promise<Messages>} */
  const ask = (more) => get(path("topics", topic, "messages"), { ...params, ...more });

  /** Adds a page to a list. @param {typeof NOTHING} list @param {number} own */
  async function readPage(list, own) {
    const wanted = list.messages.length + PAGE;
    // If SQL was not used once, it is not tried again, because each try may take its whole timeout.
    let log = false;
    do {
      const page = await ask({ cursor: list.next, limit: wanted - list.messages.length, log: log ? "true" : null });
      log = list.next !== "" && !page.used_sql;
      list = {
        messages: [...list.messages, ...page.messages],
        next: page.next,
        newer: list.newer || page.newer,
        read: list.read + page.offsets_read,
        left: page.offsets_left,
        bytes: list.bytes + page.bytes_read,
        errors: page.errors,
        notes: [...new Set([...list.notes, ...page.notes])],
      };
      // A partition that cannot be read keeps its offsets left.
      const goesOn = list.messages.length < wanted && list.left > 0 && page.offsets_read > 0 && !isLive;
      if (own === turn.current) setState({ ...list, isReading: goesOn, error: "" });
      if (!goesOn) break;
    } while (own === turn.current);
    return list;
  }

  /**
   * Puts new messages on top. If more come than can be shown, it skips to the newest, unless it searches. It also does after
   * a partition could not be read, whose position may be unknown.
   * @param {typeof NOTHING} list @param {number} own @returns {Promise<typeof NOTHING>}
   */
  async function follow(list, own) {
    const page = list.newer && !list.errors.length ? await ask({ cursor: list.newer }) : null;
    if (!page || (page.offsets_left > 0 && !params.search)) return readPage(NOTHING, own);
    const messages = [...page.messages.toReversed(), ...list.messages].slice(0, 2 * PAGE);
    list = { ...list, messages, newer: page.next, read: list.read + page.offsets_read, bytes: list.bytes + page.bytes_read, errors: page.errors };
    if (own === turn.current) setState({ ...list, isReading: false, error: "" });
    return page.offsets_left > 0 && page.offsets_read > 0 && own === turn.current ? follow(list, own) : list;
  }

  /** @param {typeof NOTHING} list */
  async function read(list) {
    const own = ++turn.current;
    setState({ ...list, isReading: true, error: "" });
    do {
      try {
        list = await (isLive ? follow(list, own) : readPage(list, own));
      } catch (error) {
        if (own === turn.current) setState((old) => ({ ...old, isReading: false, error: reason(error) }));
      }
      if (!isLive) break;
      await sleep(LIVE_MS);
    } while (own === turn.current);
  }

  useEffect(() => {
    read(NOTHING);
    return () => {
      turn.current += 1;
    };
  }, [topic, query(params), isLive]);
  const stop = () => {
    turn.current += 1;
    setState((old) => ({ ...old, isReading: false }));
  };
  return { ...state, more: () => read(state.messages.length < SHOWN_MAX ? state : { ...state, messages: [] }), again: () => read(NOTHING), stop };
}

/** @param {{ topic: TopicRow, again: () => void }} props */
function Controls({ topic, again }) {
  const { params } = here();
  const [from, setFrom] = useState(params.from ?? "newest");
  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    const f = /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))));
    const address = link(here().parts, { ...f, from: from === "newest" ? null : from, time: f.time && new Date(f.time).getTime() });
    if (address === location.hash) again();
    else go(address);
  };
  return html`<form class="row controls" onSubmit=${submit}>
    ${choice("From", { value: from, onChange: (/** @type {Event} */ e) => setFrom(valueOf(e)) }, [["newest", "Newest first"], ["oldest", "Oldest first"], ["offset", "An offset"], ["time", "A time"], ["live", "Live"]])}
    ${from === "offset" && field("Offset", { name: "offset", type: "number", min: 0, required: true, defaultValue: params.offset })}
    ${from === "time" && field("Time", { name: "time", type: "datetime-local", step: 1, required: true, defaultValue: seconds(Number(params.time ?? Date.now() - 600000)).replace(" ", "T") })}
    ${field("Partition", { name: "partition", type: "number", min: 0, max: topic.partitions - 1, placeholder: "all", defaultValue: params.partition })}
    ${field("Search", { name: "search", type: "search", placeholder: "Text in a key, value or header", defaultValue: params.search })}
    <button class="primary">Show</button>
  </form>`;
}

/** @param {string} topic @param {Message[]} messages */
const list = (topic, messages) =>
  table(`Messages of ${topic}`, messages, [
    { title: "Timestamp", key: (m) => `${m.partition}:${m.offset}`, cell: (m) => html`<a href=${linkWith({ message: `${m.partition}:${m.offset}` })}>${time(m.timestamp)}</a>` },
    { title: "Partition", kind: "number spare", cell: (m) => m.partition },
    { title: "Offset", kind: "number spare", cell: (m) => count(m.offset) },
    { title: "Key", kind: "mono clip spare", cell: (m) => preview(m.key) },
    { title: "Value", kind: "mono clip rest", cell: (m) => html`${m.transaction && m.transaction !== "committed" && badge("warn", m.transaction)}${preview(m.value)}` },
  ]);

/** Many programs write JSON in ASCII, so "Ž" is stored as "\u017d". @param {string} text */
function spellings(text) {
  const escaped = (/** @type {string} */ s) => s.replace(/[\u0080-\uffff]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
  const cases = [text, text.toLowerCase(), text.toUpperCase(), text[0].toUpperCase() + text.slice(1)];
  return [...new Set([text, ...(escaped(text) === text || text.length > 30 ? [] : cases.map(escaped))])];
}

/** @param {{ topic: TopicRow }} props */
function Reader({ topic }) {
  const { from, offset, time: ms, partition, search, message, sent } = here().params;
  const isLive = from === "live";
  // `sent` changes nothing for the broker, but makes the list read again.
  const m = useMessages(topic.name, { from: isLive ? null : from, offset, time: ms, partition, search: search && spellings(search), sent }, isLive);
  const [failure, setFailure] = useState("");
  const [shownPartition, shownOffset] = (message ?? "").split(":").map(Number);
  const save = (/** @type {"csv" | "jsonl"} */ format, /** @type {string} */ text) =>
    html`<button class="small" disabled=${!m.messages.length} onClick=${() => download(topic.name, m.messages, format).then(() => setFailure(""), (e) => setFailure(reason(e)))}>${text}</button>`;
  const progress = search
    ? `${count(m.messages.length)} found in ${count(m.read)}${isLive ? "" : ` of ${count(m.read + m.left)}`} messages · ${bytes(m.bytes)} read`
    : `${some(m.messages.length, "message")}${m.left > 0 && !isLive ? ` · ${count(m.left)} more` : ""}`;
  const hasFailed = m.error || m.errors.length > 0;
  const none = m.isReading ? loaded({}, () => null) : !m.error && empty(search ? "Nothing found" : "No messages here", isLive ? "New ones appear as they arrive." : search && "The text must be as it is stored, with its spaces and quotes.");
  return html`<${Controls} key=${query({ from, offset, ms, partition, search })} topic=${topic} again=${m.again} />
    ${notice("info", [sent && `the message is in partition ${sent.replace(":", " at offset ")}`, ...m.notes])}${notice("bad", [m.error, failure, ...m.errors])}
    <div class="card">
      <header><div class="row">${isLive && badge("good", "live")}<span role=${isLive ? undefined : "status"}>${progress}</span>
        ${search && m.isReading && html`${bar("Searched", m.read / (m.read + m.left))}<button class="small" onClick=${m.stop}>Stop</button>`}</div>
        <div class="row">${save("csv", "Download CSV")}${save("jsonl", "Download JSON")}</div></header>
      ${m.messages.length ? list(topic.name, m.messages) : none}
      ${!isLive && !m.isReading && (m.left > 0 || hasFailed) && html`<footer><button onClick=${m.more}>${hasFailed ? "Try again" : search ? "Search further" : "Show more"}</button></footer>`}
    </div>
    ${message && html`<${MessageDialog} key=${message} topic=${topic.name} partition=${shownPartition} offset=${shownOffset} onClose=${() => go(linkWith({ message: null }), true)} />`}`;
}

/** @param {{ topic: TopicRow }} props */
export const Messages = ({ topic }) => (current.session.shut ? empty("Messages are not shown here") : html`<${Reader} topic=${topic} />`);
