// The quotas of users, client ids and addresses: a tab of the page Access.

import { canChange, current, send, useData } from "../api.js";
import { action, choice, field } from "../dialog.js";
import { UNKNOWN, byteRate, rate, short } from "../format.js";
import { badge, empty, html, loaded, name, pager, search, table } from "../parts.js";
import { here } from "../route.js";

/** @type {{ key: string, title: string, hint: string, show: (value: number) => string }[]} */
const QUOTAS = [
  { key: "producer_byte_rate", title: "Produce", hint: "Bytes a second, like 10MB", show: byteRate },
  { key: "consumer_byte_rate", title: "Consume", hint: "Bytes a second, like 10MB", show: byteRate },
  { key: "request_percentage", title: "Request time", hint: "100 is one thread", show: (value) => `${short(value)} %` },
  { key: "controller_mutation_rate", title: "New and deleted partitions", hint: "Partitions a second", show: rate },
  { key: "connection_creation_rate", title: "New connections", hint: "A second; only for an address", show: rate },
];
const KINDS = [
  { kind: "user", title: "User" },
  { kind: "client-id", title: "Client id" },
  { kind: "ip", title: "Address" },
];
const SCOPES = [
  { value: "none", text: "Not by this" },
  { value: "named", text: "This one" },
  { value: "default", text: "Each one without its own" },
];

const mayChange = () => canChange() && current.session.may.alter_cluster_configs;

/** @param {Record<string, number>} values */
const valueFields = (values) =>
  QUOTAS.map(({ key, title, hint }) => field(title, { name: key, defaultValue: values[key] ?? "" }, hint));

/**
 * An empty field removes a quota only if the form has shown it.
 * @param {Quota["entity"]} entity
 * @param {Record<string, string>} fields
 * @param {Record<string, number>} shown
 */
function save(entity, fields, shown) {
  const changed = QUOTAS.filter(({ key }) => fields[key]?.trim() || key in shown);
  if (changed.length === 0) throw new Error("Give at least one quota");

  const values = Object.fromEntries(changed.map(({ key }) => [key, fields[key]?.trim() || null]));
  return send("POST", "quotas", {}, { entity, values });
}

/** @param {Record<string, string>} fields */
function entityOf(fields) {
  /** @type {Quota["entity"]} */
  const entity = {};
  for (const { kind } of KINDS) {
    const scope = fields[`${kind}-scope`];
    if (scope === "default") entity[kind] = null;
    else if (scope === "named" || fields[kind]) entity[kind] = fields[kind] ?? "";
  }
  return entity;
}

const addButton = () =>
  action("Add quota", "primary", {
    title: "Add a quota",
    children: html`
      ${KINDS.map(
        ({ kind, title }) => html`
          <div class="row fields">
            ${choice(`By ${title.toLowerCase()}`, { name: `${kind}-scope` }, SCOPES)} ${field(title, { name: kind })}
          </div>`,
      )}
      ${valueFields({})}`,
    run: (fields) => save(entityOf(fields), fields, {}),
  });

/** @param {Quota} quota */
const editButton = (quota) =>
  action("Edit", "small", {
    title: "Change the quotas",
    children: html`<p>An empty field removes its quota.</p>${valueFields(quota.values)}`,
    run: (fields) => save(quota.entity, fields, quota.values),
  });

/** @param {string | null | undefined} text */
function part(text) {
  if (text === undefined) return UNKNOWN;
  return text === null ? badge("plain", "default") : name(text);
}

/** @param {Paged<Quota>} quotas */
function quotaList(quotas) {
  if (quotas.total === 0) return empty("No quotas", "Each client may use as much of a broker as it can get.");

  const names = KINDS.map(({ kind, title }) => ({
    title,
    key: (/** @type {Quota} */ quota) => JSON.stringify(quota.entity),
    cell: (/** @type {Quota} */ quota) => part(quota.entity[kind]),
  }));
  const values = QUOTAS.map(({ key, title, show }) => ({
    title,
    kind: "number",
    cell: (/** @type {Quota} */ quota) => {
      const value = quota.values[key];
      return value === undefined ? UNKNOWN : show(value);
    },
  }));

  return table("Quotas", quotas.items, [
    ...names,
    ...values,
    mayChange() && { title: "Change", kind: "number", cell: editButton },
  ]);
}

export function Quotas() {
  /** @type {Loaded<{ quotas: Paged<Quota> }>} */
  const state = useData("quotas", here().params);

  return html`
    <div class="row apart">${search("Search quotas")}${mayChange() && addButton()}</div>
    ${loaded(state, ({ quotas }) => html`<div class="card">${quotaList(quotas)}${pager(quotas)}</div>`)}`;
}
