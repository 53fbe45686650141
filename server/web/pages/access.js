// Users, ACLs, quotas, and the newest refusals of the audit log.
//
// `action` makes a button, from its text and CSS class, that opens a form whose submission calls `run`. A form's
// `confirm` is a name that the user must type first.

import { canChange, current, send, useData } from "../api.js";
import { action, choice, field } from "../dialog.js";
import { UNKNOWN, count, seconds } from "../format.js";
import { Head, badge, empty, html, loaded, name, notice, pager, search, table, tabs } from "../parts.js";
import { here, link } from "../route.js";
import { useState } from "../vendor/hooks.js";
import { useMessages } from "./messages.js";
import { Quotas } from "./quotas.js";

const OPERATIONS = [
  "Read",
  "Write",
  "Describe",
  "Create",
  "Delete",
  "Alter",
  "DescribeConfigs",
  "AlterConfigs",
  "IdempotentWrite",
  "ClusterAction",
  "All",
];
/** A row of the audit log is JSON, in which users' text has its quotes escaped. */
const REFUSED = { search: ['"result":"denied"', '"result":"failed"'] };

/** The broker lets nobody change users or ACLs without a login. */
const mayChange = () => canChange() && current.session.may.alter_cluster && current.session.principal !== null;
const passwordField = () =>
  field("Password", { name: "password", type: "password", autocomplete: "new-password", required: true });

/** @param {User} user */
function userActions(user) {
  const setPassword = action("New password", "small", {
    title: "Set a new password",
    children: html`<p>This ends the sessions of ${name(user.name)}.</p>${passwordField()}`,
    run: (fields) => send("POST", "users", {}, { user: user.name, password: fields.password, is_new: false }),
  });
  const remove = action("Delete", "small", {
    title: "Delete the user",
    confirm: user.name,
    children: html`<p>This ends the user's sessions. Its ACLs stay, and would apply to a new user of this name.</p>`,
    run: () => send("DELETE", "users", { user: user.name, confirm: user.name }),
  });

  return html`${setPassword} ${remove}`;
}

/** @param {Paged<User>} users */
function userList(users) {
  if (users.total === 0) {
    const hint = !current.session.has_logins && "This broker has no logins. The command lipno secure sets them up.";
    return empty("No users", hint);
  }

  return table("Users", users.items, [
    {
      title: "User",
      key: (user) => user.name,
      kind: "name",
      cell: (user) => html`${name(user.name)}${user.is_super_user && badge("good", "super user")}`,
    },
    { title: "Mechanisms", cell: (user) => user.mechanisms.join(", ") },
    mayChange() && { title: "Change", kind: "number", cell: userActions },
  ]);
}

function Users() {
  /** @type {Loaded<{ users: Paged<User> }>} */
  const state = useData("users", here().params);

  const add = action("Add user", "primary", {
    title: "Add a user",
    children: html`${field("Name", { name: "user", required: true })}${passwordField()}`,
    run: (fields) => send("POST", "users", {}, { ...fields, is_new: true }),
  });

  return html`
    <div class="row apart">${search("Search users")}${mayChange() && add}</div>
    ${loaded(state, ({ users }) => html`<div class="card">${userList(users)}${pager(users)}</div>`)}`;
}

/** @param {Acl} acl */
const resource = (acl) => html`
  ${acl.kind} ${acl.kind !== "Cluster" && html`<code>${name(acl.name)}</code>`}
  ${acl.is_prefix && badge("plain", "prefix")}`;

/** @param {Acl} acl */
const removeButton = (acl) =>
  action("Remove", "small", {
    title: "Remove the ACL",
    confirm: acl.principal,
    children: html`<p>This ACL ${acl.allows ? "allows" : "denies"} ${acl.op} on ${resource(acl)}.</p>`,
    run: () => send("DELETE", "acls", { confirm: acl.principal }, acl),
  });

const aclFields = () => html`
  <div class="row fields">
    ${field("Principal", { name: "principal", required: true, placeholder: "User:name" })}
    ${field("From host", { name: "host", required: true, defaultValue: "*" })}
  </div>
  <div class="row fields">
    ${choice("Permission", { name: "allows" }, ["Allow", "Deny"])}
    ${choice("Operation", { name: "op" }, OPERATIONS)}
  </div>
  <div class="row fields">
    ${choice("Resource", { name: "kind" }, ["Topic", "Group", "Cluster", "TransactionalId"])}
    ${field("Name", { name: "name", placeholder: "* for all" })}
  </div>
  <label class="check"><input type="checkbox" name="is_prefix" />The name is a prefix</label>`;

/** @param {Paged<Acl>} acls */
function aclList(acls) {
  if (acls.total === 0) return empty("No ACLs");

  return table("ACLs", acls.items, [
    { title: "Principal", key: (acl) => JSON.stringify(acl), kind: "name", cell: (acl) => name(acl.principal) },
    { title: "Permission", cell: (acl) => badge(acl.allows ? "good" : "bad", acl.allows ? "allow" : "deny") },
    { title: "Operation", cell: (acl) => acl.op },
    { title: "Resource", kind: "prose", cell: resource },
    { title: "From host", cell: (acl) => name(acl.host) },
    mayChange() && { title: "Change", kind: "number", cell: removeButton },
  ]);
}

function Acls() {
  /** @type {Loaded<{ acls: Paged<Acl>, settings: { is_dry_run: boolean } | null }>} */
  const state = useData("acls", here().params);
  const [warning, setWarning] = useState(/** @type {string | null} */ (null));

  const add = action("Add ACL", "primary", {
    title: "Add an ACL",
    children: aclFields(),
    run: async (fields) => {
      const acl = {
        ...fields,
        name: fields.kind === "Cluster" ? "kafka-cluster" : fields.name,
        allows: fields.allows === "Allow",
        is_prefix: "is_prefix" in fields,
      };
      setWarning((await send("POST", "acls", {}, acl)).warning);
    },
  });

  // `settings` are the authorizer's, and null while ACLs are off.
  const list = loaded(state, ({ acls, settings }) => {
    const warnings = [
      !settings && "ACLs are not in force, so everybody may do everything",
      settings?.is_dry_run && "nothing is refused while authorizer.dry.run is set",
      warning && `the new ACL may match nothing: ${warning}`,
    ];
    return html`${notice("warn", warnings)}<div class="card">${aclList(acls)}${pager(acls)}</div>`;
  });

  return html`<div class="row apart">${search("Search ACLs")}${mayChange() && add}</div>${list}`;
}

/**
 * The broker cuts long values in a list of messages. Such a row is no JSON any more, so its text becomes the detail.
 * @param {Message} message
 * @returns {Record<string, string | null>}
 */
function auditEvent(message) {
  try {
    return JSON.parse(message.value?.text ?? "");
  } catch {
    return { detail: message.value?.text ?? null };
  }
}

/** @param {Message[]} messages */
function refusalList(messages) {
  const rows = messages.map((message) => ({ ms: message.timestamp, event: auditEvent(message) }));
  const text = (/** @type {string | null | undefined} */ value) => (value ? name(value) : UNKNOWN);
  const what = (/** @type {Record<string, string | null>} */ event) => html`
    ${text([event.operation ?? event.kind, event.resource_type, event.resource].filter(Boolean).join(" "))}
    <small>${text(event.detail ?? event.api)}</small>`;

  return table("Refusals", rows, [
    { title: "Time", cell: ({ ms }) => seconds(ms) },
    { title: "Principal", kind: "clip", cell: ({ event }) => text(event.principal) },
    { title: "From", cell: ({ event }) => text(event.address) },
    { title: "Result", cell: ({ event }) => badge("bad", event.result) },
    { title: "What", kind: "prose", cell: ({ event }) => what(event) },
    { title: "Times", kind: "number", cell: ({ event }) => count(Number(event.count ?? 1)) },
  ]);
}

function Refusals() {
  // Searches from the newest event back for either text; `false`: new events are not followed. `read` and `left` count
  // the offsets searched and still to search. `error` is of the request, and `errors` are of partitions.
  const reading = useMessages("_lipno_audit", REFUSED, false);
  const { messages, isReading } = reading;
  // Without data, `loaded` shows "Loading".
  const none = isReading ? loaded({}, () => null) : !reading.error && empty("Nothing was refused");

  return html`
    ${notice("bad", [reading.error, ...reading.errors])}
    <div class="card">
      <header>
        <span role="status">${count(messages.length)} among the newest ${count(reading.read)} events</span>
        <button class="small" onClick=${isReading ? reading.stop : reading.again}>
          ${isReading ? "Stop" : "Refresh"}
        </button>
      </header>
      ${messages.length ? refusalList(messages) : none}
      ${!isReading && reading.left > 0 && html`<footer><button onClick=${reading.more}>Show more</button></footer>`}
    </div>`;
}

/** @param {string} tab */
function tabBody(tab) {
  const { shut, has_audit_log, may } = current.session;
  // `shut` is set if the visitor has not logged in and other machines can reach this port, unless console.enable=true.
  if (shut) return empty("Users and ACLs are not shown here");
  if (tab === "quotas") return html`<${Quotas} />`;
  if (tab !== "refusals") return tab === "acls" ? html`<${Acls} />` : html`<${Users} />`;

  if (!has_audit_log) return empty("The audit log is off", "Set audit.enable=true on the brokers to have one.");
  return may.read_audit_log ? html`<${Refusals} />` : empty("This needs the right Read on the topic _lipno_audit");
}

/** @param {{ tab: string }} props */
export function Access({ tab }) {
  const views = [
    { title: "Users", href: link(["access"]), isShown: tab === "" },
    { title: "ACLs", href: link(["access", "acls"]), isShown: tab === "acls" },
    { title: "Quotas", href: link(["access", "quotas"]), isShown: tab === "quotas" },
    { title: "Refusals", href: link(["access", "refusals"]), isShown: tab === "refusals" },
  ];

  return html`<${Head} title="Access" />${tabs("Views of access", views)}${tabBody(tab)}`;
}
