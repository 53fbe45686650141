// Users, ACLs, and the newest refusals of the audit log.

import { canChange, current, send, useData } from "../api.js";
import { action, choice, field } from "../dialog.js";
import { UNKNOWN, count, seconds } from "../format.js";
import { Head, badge, empty, html, loaded, name, notice, pager, search, table, tabs } from "../parts.js";
import { here, link } from "../route.js";
import { useState } from "../vendor/hooks.js";
import { useMessages } from "./messages.js";

const OPS = ["Read", "Write", "Describe", "Create", "Delete", "Alter", "DescribeConfigs", "AlterConfigs", "IdempotentWrite", "ClusterAction", "All"];
/** A row of the audit log is JSON, in which users' text has its quotes escaped. */
const REFUSED = { search: ['"result":"denied"', '"result":"failed"'] };

/** The broker lets nobody change users or ACLs without a login. */
const mayChange = () => canChange() && current.session.may.alter_cluster && current.session.principal !== null;
const password = () => field("Password", { name: "password", type: "password", autocomplete: "new-password", required: true });

/** @param {User} u */
const userActions = (u) => html`
  ${action("New password", "small", {
    title: "Set a new password",
    children: html`<p>This ends the sessions of ${name(u.name)}.</p>${password()}`,
    run: (f) => send("POST", "users", {}, { user: u.name, password: f.password, is_new: false }),
  })} ${action("Delete", "small", {
    title: "Delete the user",
    confirm: u.name,
    children: html`<p>This ends the user's sessions. Its ACLs stay, and would apply to a new user of this name.</p>`,
    run: () => send("DELETE", "users", { user: u.name, confirm: u.name }),
  })}`;

function Users() {
  /** @type {Loaded<{ users: Paged<User> }>} */
  const state = useData("users", here().params);
  const add = action("Add user", "primary", {
    title: "Add a user",
    children: html`${field("Name", { name: "user", required: true })}${password()}`,
    run: (f) => send("POST", "users", {}, { ...f, is_new: true }),
  });
  return html`<div class="row apart">${search("Search users")}${mayChange() && add}</div>
    ${loaded(state, ({ users }) => html`<div class="card">${users.total === 0 ? empty("No users", !current.session.has_logins && "This broker has no logins. The command lipno secure sets them up.") : table("Users", users.items, [
      { title: "User", key: (u) => u.name, kind: "name", cell: (u) => html`${name(u.name)}${u.is_super_user && badge("good", "super user")}` },
      { title: "Mechanisms", cell: (u) => u.mechanisms.join(", ") },
      mayChange() && { title: "Change", kind: "number", cell: userActions },
    ])}${pager(users)}</div>`)}`;
}

/** @param {Acl} a */
const resource = (a) => html`${a.kind} ${a.kind !== "Cluster" && html`<code>${name(a.name)}</code>`}${a.is_prefix && badge("plain", "prefix")}`;

/** @param {Acl} a */
const removal = (a) =>
  action("Remove", "small", {
    title: "Remove the ACL",
    confirm: a.principal,
    children: html`<p>This ACL ${a.allows ? "allows" : "denies"} ${a.op} on ${resource(a)}.</p>`,
    run: () => send("DELETE", "acls", { confirm: a.principal }, a),
  });

function Acls() {
  /** @type {Loaded<{ acls: Paged<Acl>, settings: { is_dry_run: boolean } | null }>} */
  const state = useData("acls", here().params);
  const [warning, setWarning] = useState(/** @type {string | null} */ (null));
  const add = action("Add ACL", "primary", {
    title: "Add an ACL",
    children: html`<div class="row fields">${field("Principal", { name: "principal", required: true, placeholder: "User:name" })}${field("From host", { name: "host", required: true, defaultValue: "*" })}</div>
      <div class="row fields">${choice("Permission", { name: "allows" }, ["Allow", "Deny"])}${choice("Operation", { name: "op" }, OPS)}</div>
      <div class="row fields">${choice("Resource", { name: "kind" }, ["Topic", "Group", "Cluster", "TransactionalId"])}${field("Name", { name: "name", placeholder: "* for all" })}</div>
      <label class="check"><input type="checkbox" name="is_prefix" />The name is a prefix</label>`,
    run: async (f) => {
      const acl = { ...f, name: f.kind === "Cluster" ? "kafka-cluster" : f.name, allows: f.allows === "Allow", is_prefix: "is_prefix" in f };
      setWarning((await send("POST", "acls", {}, acl)).warning);
    },
  });
  return html`<div class="row apart">${search("Search ACLs")}${mayChange() && add}</div>
    ${loaded(state, ({ acls, settings }) => html`
      ${notice("warn", [!settings && "ACLs are not in force, so everybody may do everything", settings?.is_dry_run && "nothing is refused while authorizer.dry.run is set", warning && `the new ACL may match nothing: ${warning}`])}
      <div class="card">${acls.total === 0 ? empty("No ACLs") : table("ACLs", acls.items, [
        { title: "Principal", key: (a) => JSON.stringify(a), kind: "name", cell: (a) => name(a.principal) },
        { title: "Permission", cell: (a) => badge(a.allows ? "good" : "bad", a.allows ? "allow" : "deny") },
        { title: "Operation", cell: (a) => a.op },
        { title: "Resource", kind: "prose", cell: resource },
        { title: "From host", cell: (a) => name(a.host) },
        mayChange() && { title: "Change", kind: "number", cell: removal },
      ])}${pager(acls)}</div>`)}`;
}

/** A row that is too long for a list of messages is no JSON any more. @param {Message} m @returns {Record<string, string | null>} */
function event(m) {
  try {
    return JSON.parse(m.value?.text ?? "");
  } catch {
    return { detail: m.value?.text ?? null };
  }
}

function Refusals() {
  const m = useMessages("_lipno_audit", REFUSED, false);
  const text = (/** @type {string | null | undefined} */ value) => (value ? name(value) : UNKNOWN);
  const rows = m.messages.map((one) => ({ ms: one.timestamp, e: event(one) }));
  const list = table("Refusals", rows, [
    { title: "Time", cell: (r) => seconds(r.ms) },
    { title: "Principal", kind: "clip", cell: (r) => text(r.e.principal) },
    { title: "From", cell: (r) => text(r.e.address) },
    { title: "Result", cell: (r) => badge("bad", r.e.result) },
    { title: "What", kind: "prose", cell: ({ e }) => html`${text([e.operation ?? e.kind, e.resource_type, e.resource].filter(Boolean).join(" "))}<small>${text(e.detail ?? e.api)}</small>` },
    { title: "Times", kind: "number", cell: (r) => count(Number(r.e.count ?? 1)) },
  ]);
  return html`${notice("bad", [m.error, ...m.errors])}<div class="card">
    <header><span role="status">${count(rows.length)} among the newest ${count(m.read)} events</span><button class="small" onClick=${m.isReading ? m.stop : m.again}>${m.isReading ? "Stop" : "Refresh"}</button></header>
    ${rows.length ? list : m.isReading ? loaded({}, () => null) : !m.error && empty("Nothing was refused")}
    ${!m.isReading && m.left > 0 && html`<footer><button onClick=${m.more}>Show more</button></footer>`}</div>`;
}

/** @param {string} tab */
function body(tab) {
  const { shut, has_audit_log, may } = current.session;
  if (shut) return empty("Users and ACLs are not shown here");
  if (tab !== "refusals") return tab === "acls" ? html`<${Acls} />` : html`<${Users} />`;
  if (!has_audit_log) return empty("The audit log is off", "Set audit.enable=true on the brokers to have one.");
  return may.read_audit_log ? html`<${Refusals} />` : empty("This needs the right Read on the topic _lipno_audit");
}

/** @param {{ tab: string }} props */
export const Access = ({ tab }) => html`<${Head} title="Access" />
  ${tabs("Views of access", [["Users", link(["access"]), tab === ""], ["ACLs", link(["access", "acls"]), tab === "acls"], ["Refusals", link(["access", "refusals"]), tab === "refusals"]])}
  ${body(tab)}`;
