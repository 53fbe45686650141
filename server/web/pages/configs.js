// A topic's configs with their meaning. Those that the topic sets itself come first.

import { canChange, send, useData } from "../api.js";
import { Form, Opener, field } from "../dialog.js";
import { bytes, duration, visible } from "../format.js";
import { badge, empty, html, loaded, search, table } from "../parts.js";
import { here, path } from "../route.js";
import { useState } from "../vendor/hooks.js";

/** Configs that can make the broker delete messages or rows. */
const DELETING = /retention\.|^cleanup\.policy$|^lake\.on\.topic\.delete$/;

/** A large number of milliseconds or bytes in larger units. @param {Config} c */
function readable({ name, value }) {
  const n = Number(value);
  const unit = name.endsWith(".ms") ? duration : name.endsWith(".bytes") ? bytes : null;
  return unit && n >= 1000 && Number.isSafeInteger(n) && html` <span class="faint">${unit(n)}</span>`;
}

/** @param {{ topic: string, config: Config, onClose: () => void }} props */
function Edit({ topic, config, onClose }) {
  const [isDefault, setDefault] = useState(false);
  const run = (/** @type {Record<string, string>} */ f) => send("POST", path("topics", topic, "configs"), {}, { configs: { [config.name]: isDefault ? null : f.value } });
  const deletes = DELETING.test(config.name);
  return html`<${Form} title=${config.name} verb="Save" confirm=${deletes ? topic : undefined} run=${run} onClose=${onClose}>
    <p>${config.meaning} ${deletes && "A change can delete data at once."}</p>
    ${field("Value", { name: "value", defaultValue: config.value ?? "", disabled: isDefault })}
    ${config.is_set && html`<label class="check"><input type="checkbox" checked=${isDefault} onChange=${() => setDefault(!isDefault)} />Use the broker's default</label>`}
  <//>`;
}

/** @param {{ topic: string, mayAlter: boolean }} props */
export function Configs({ topic, mayAlter }) {
  /** @type {Loaded<{ configs: Config[] }>} */
  const state = useData(path("topics", topic, "configs"), {}, { everyMs: 10000 });
  const wanted = (here().params.search ?? "").toLowerCase();
  /** @param {Config} c */
  const edit = (c) => html`<${Opener} text="Edit" label="Edit ${c.name}" kind="small"
    open=${(/** @type {() => void} */ close) => html`<${Edit} topic=${topic} config=${c} onClose=${close} />`} />`;
  return html`<div class="row">${search("Search configs")}</div>${loaded(state, ({ configs }) => {
    const found = configs.filter((c) => `${c.name} ${c.meaning}`.toLowerCase().includes(wanted)).toSorted((a, b) => Number(b.is_set) - Number(a.is_set));
    return html`<div class="card">${found.length === 0 ? empty("No config has this in its name or meaning") : table("Configs", found, [
      { title: "Config", key: (c) => c.name, kind: "prose", cell: (c) => html`<code>${c.name}</code>${c.is_set && badge("good", "set")}<small>${c.meaning}</small>` },
      { title: "Value", kind: "prose", cell: (c) => html`<code>${visible(c.value ?? "")}</code>${readable(c)}` },
      mayAlter && canChange() && { title: "Change", kind: "number", cell: edit },
    ])}</div>`;
  })}`;
}
