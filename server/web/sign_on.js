// Single sign-on: leaves for the identity provider, and finishes the login when that sends the browser back.

import { reason, send } from "./api.js";

/** The page that was asked for, while the browser is at the identity provider. */
const WANTED = "lipno-wanted-page";

/** Why the last sign-on has failed, for the login page. */
export const signOn = { failure: "" };

/** The page that a failed sign-on was for, where the next one leads. */
let stillWanted = "";

export async function beginSignOn() {
  sessionStorage.setItem(WANTED, location.hash.startsWith("#/login") ? stillWanted : location.hash);
  const { url } = await send("POST", "session", {}, { redirect_uri: location.origin + location.pathname });
  location.assign(url);
}

/** To be awaited before anything is drawn. It does nothing unless the identity provider has sent the browser here. */
export async function finishSignOn() {
  const answer = new URLSearchParams(location.search);
  const state = answer.get("state");
  const wanted = sessionStorage.getItem(WANTED);
  // Without `wanted` this tab has begun no sign-on, and a link must not put its text on the login page.
  if (state === null || wanted === null) return;
  sessionStorage.removeItem(WANTED);

  const code = answer.get("code");
  if (code === null) {
    signOn.failure = `the identity provider says: ${answer.get("error_description") ?? answer.get("error")}`;
  } else {
    await send("POST", "session", {}, { code, state }).catch((failure) => (signOn.failure = reason(failure)));
  }
  if (signOn.failure) stillWanted = wanted;
  history.replaceState(null, "", location.pathname + (signOn.failure ? "#/login" : wanted));
}
