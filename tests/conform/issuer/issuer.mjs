// An identity provider on loopback, for `cases/security/issuers.py`: `node issuer.mjs PORT [PEM]`.
//
// Each line of standard input has all its settings, and is answered when they apply. The end of the input ends it.

import { appendFileSync, readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createInterface } from "node:readline";
import { OAuth2Issuer, OAuth2Service } from "oauth2-mock-server";

const [port, pem] = process.argv.slice(2);

function clientOf(request) {
  const basic = request.headers.authorization?.match(/^Basic (.*)/)?.[1];
  if (!basic) return [request.body.client_id, request.body.client_secret];
  return Buffer.from(basic, "base64").toString().split(":").map(decodeURIComponent);
}

function refuse(answer, statusCode, error) {
  Object.assign(answer, { statusCode, body: { error } });
}

async function serviceOf(settings) {
  const issuer = new OAuth2Issuer();
  issuer.url = settings.url;
  await issuer.keys.add(settings.signing_key);
  issuer.keys.toJSON = () => settings.listed_keys;

  const service = new OAuth2Service(issuer);
  service.on("beforeTokenSigning", ({ payload }, request) => {
    const isOfClient = request.body.grant_type === "client_credentials";
    payload.sub = isOfClient ? clientOf(request)[0] : settings.person;
    payload.aud ??= settings.audience;
    payload.exp = payload.iat + settings.lifetime;
  });
  service.on("beforeResponse", (answer, request) => {
    const [id, secret] = clientOf(request);
    if (settings.secrets[id] !== secret) return refuse(answer, 401, "invalid_client");
    if (request.body.grant_type !== "client_credentials" && !settings.person) return refuse(answer, 400, "invalid_grant");

    answer.body.expires_in = settings.lifetime;
    appendFileSync(settings.grants_file, `${JSON.stringify({ ...request.body, ...answer.body, client: id })}\n`);
  });
  service.on("beforeAuthorizeRedirect", ({ url }) => {
    if (settings.person) return;
    url.searchParams.delete("code");
    url.searchParams.set("error", "access_denied");
  });
  return service;
}

let service;

function serve(request, response) {
  // Firewalls before real issuers refuse callers without a name, and Kubernetes lists its keys only in their own media type.
  if (request.url === "/jwks" && !request.headers["user-agent"]) return response.writeHead(403).end();
  if (request.url === "/jwks" && !/jwk-set|\*\/\*/.test(request.headers.accept ?? "*/*")) return response.writeHead(406).end();
  service.requestHandler(request, response);
}

const server = pem ? https.createServer({ key: readFileSync(pem), cert: readFileSync(pem) }, serve) : http.createServer(serve);
for await (const line of createInterface({ input: process.stdin })) {
  service = await serviceOf(JSON.parse(line));
  if (!server.listening) await new Promise((done) => server.listen(Number(port), "127.0.0.1", done));
  console.log("ready");
}
process.exit(0);
