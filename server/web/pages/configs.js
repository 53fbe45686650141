// A topic's configs with their meaning. Those that the topic sets itself come first.

import { canChange, send, useData } from "../api.js";
import { Form, Opener, field } from "../dialog.js";
import { bytes, duration, visible } from "../format.js";
import { badge, empty, html, loaded, search, table } from "../parts.js";
import { here, path } from "../route.js";
import { useState } from "../vendor/hooks.js";

/** Configs that can make the broker delete messages or rows. */
const DELETING = /retention\.|^cleanup\.policy$|^lake\.on\.topic\.delete$/;

/**
 * A large number of milliseconds or bytes in larger units.
 * @param {Config} config
 */
function inLargerUnits({ name, value }) {
  const amount = Number(value);
  const unit = name.endsWith(".ms") ? duration : name.endsWith(".bytes") ? bytes : null;
  return unit && amount >= 1000 && Number.isSafeInteger(amount) && html` <span class="faint">${unit(amount)}</span>`;
}

/**
 * A config `is_set` if the topic has a value of its own, which sending null removes. With `confirm`, the form has the
 * user type the topic's name first.
 * @param {{ topic: string, config: Config, onClose: () => void }} props
 */
function ConfigForm({ topic, config, onClose }) {
  const [isDefault, setDefault] = useState(false);
  const run = (/** @type {Record<string, string>} */ fields) =>
    send("POST", path("topics", topic, "configs"), {}, { configs: { [config.name]: isDefault ? null : fields.value } });
  const deletes = DELETING.test(config.name);

  const defaultBox = html`<label class="check">
    <input type="checkbox" checked=${isDefault} onChange=${() => setDefault(!isDefault)} />
    Use the broker's default
  </label>`;

  return html`<${Form} title=${config.name} verb="Save" confirm=${deletes ? topic : undefined}
    run=${run} onClose=${onClose}>
    <p>${config.meaning} ${deletes && "A change can delete data at once."}</p>
    ${field("Value", { name: "value", defaultValue: config.value ?? "", disabled: isDefault })}
    ${config.is_set && defaultBox}
  <//>`;
}

/**
 * @param {string} topic
 * @param {Config} config
 */
function editButton(topic, config) {
  const open = (/** @type {() => void} */ close) =>
    html`<${ConfigForm} topic=${topic} config=${config} onClose=${close} />`;
  return html`<${Opener} text="Edit" label="Edit ${config.name}" kind="small" open=${open} />`;
}

/**
 * @param {string} topic
 * @param {Config[]} configs
 * @param {boolean} mayAlter
 */
function configList(topic, configs, mayAlter) {
  const wanted = (here().params.search ?? "").toLowerCase();
  const found = configs
    .filter((config) => `${config.name} ${config.meaning}`.toLowerCase().includes(wanted))
    .toSorted((a, b) => Number(b.is_set) - Number(a.is_set));
  if (found.length === 0) return empty("No config has this in its name or meaning");

  return table("Configs", found, [
    {
      title: "Config",
      key: (config) => config.name,
      kind: "prose",
      cell: (config) =>
        html`<code>${config.name}</code>${config.is_set && badge("good", "set")}<small>${config.meaning}</small>`,
    },
    {
      title: "Value",
      kind: "prose",
      cell: (config) => html`<code>${visible(config.value ?? "")}</code>${inLargerUnits(config)}`,
    },
    mayAlter && canChange() && { title: "Change", kind: "number", cell: (config) => editButton(topic, config) },
  ]);
}

/** @param {{ topic: string, mayAlter: boolean }} props */
export function Configs({ topic, mayAlter }) {
  /** @type {Loaded<{ configs: Config[] }>} */
  const state = useData(path("topics", topic, "configs"), {}, { everyMs: 10000 });

  return html`
    <div class="row">${search("Search configs")}</div>
    ${loaded(state, ({ configs }) => html`<div class="card">${configList(topic, configs, mayAlter)}</div>`)}`;
}
