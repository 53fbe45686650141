// What to paste into an engine to query a table. Names of tables and namespaces have only letters, digits and "_".

import { current } from "../api.js";
import { Code, card, html } from "../parts.js";
import { useState } from "../vendor/hooks.js";

/** The catalog is at the port of this page. */
const catalog = () => (location.origin + location.pathname).replace(/\/$/, "");
const tokens = () => `${catalog()}/v1/oauth/tokens`;
const user = () => current.session.principal?.replace(/^User:/, "");
const everything = (/** @type {string} */ from) => `SELECT * FROM ${from} LIMIT 10;`;
/** @param {(string | false | undefined)[]} all */
const lines = (...all) => all.filter(Boolean).join("\n");
/** The live table has every message, also those of a moment ago. @param {LakeTable} t @param {string} quote */
const named = (t, quote) => `lake.${t.live_namespace ?? t.namespace}.${quote}${t.status.table}${quote}`;

/** @param {LakeTable} t @param {(from: string) => string} query */
export function duckdb(t, query) {
  const login = user()?.replaceAll("'", "''");
  return lines(
    "INSTALL iceberg; LOAD iceberg;",
    t.is_in_s3 && "CREATE SECRET (TYPE s3, KEY_ID '...', SECRET '...', REGION '...');  -- unless the catalog gives out keys",
    login && `CREATE SECRET (TYPE iceberg, CLIENT_ID '${login}', CLIENT_SECRET '...', OAUTH2_SERVER_URI '${tokens()}');`,
    `ATTACH '' AS lake (TYPE iceberg, ENDPOINT '${catalog()}'${login ? "" : ", AUTHORIZATION_TYPE 'none'"});`,
    query(named(t, '"')),
  );
}

/** @type {Record<string, (t: LakeTable) => string>} */
const ENGINES = {
  DuckDB: (t) => duckdb(t, everything),
  Spark: (t) =>
    lines(
      "# spark-defaults.conf, with the package iceberg-spark-runtime",
      "spark.sql.catalog.lake=org.apache.iceberg.spark.SparkCatalog",
      "spark.sql.catalog.lake.type=rest",
      `spark.sql.catalog.lake.uri=${catalog()}`,
      "spark.sql.catalog.lake.cache-enabled=false",
      user() && `spark.sql.catalog.lake.rest.auth.type=oauth2\nspark.sql.catalog.lake.credential=${user()}:...\nspark.sql.catalog.lake.oauth2-server-uri=${tokens()}`,
      `# ${everything(named(t, "`"))}`,
    ),
  Trino: (t) =>
    lines(
      "# etc/catalog/lake.properties",
      "connector.name=iceberg",
      "iceberg.catalog.type=rest",
      `iceberg.rest-catalog.uri=${catalog()}`,
      user() && `iceberg.rest-catalog.security=OAUTH2\niceberg.rest-catalog.oauth2.credential=${user()}:...\niceberg.rest-catalog.oauth2.server-uri=${tokens()}`,
      t.is_in_s3 ? "fs.s3.enabled=true\ns3.region=..." : "fs.local.enabled=true\nlocal.location=/",
      `# ${everything(named(t, '"'))}`,
    ),
};

/** @param {{ table: LakeTable }} props */
export function Snippets({ table }) {
  const [engine, setEngine] = useState("DuckDB");
  const buttons = Object.keys(ENGINES).map((one) => html`<button class="small" aria-pressed=${one === engine} onClick=${() => setEngine(one)}>${one}</button>`);
  return card("Query it", html`<${Code} label="Lines for ${engine}" text=${ENGINES[engine](table)} />`, buttons);
}
