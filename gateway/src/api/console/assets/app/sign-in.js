// The page for somebody who has not signed in.

import { callout, stack } from "../parts/blocks.js";
import { field, form, input } from "../parts/controls.js";
import { h, replace } from "../parts/dom.js";
import { problemBox } from "../parts/loading.js";
import { here, remember, toQuery } from "./address.js";
import { Problem, call } from "./api.js";
import { brand } from "./frame.js";

/** Why a sign-in at the provider failed, by the code that the gateway puts into the address. */
const FAILURES = new Map([
  ["provider_unreachable", "The gateway cannot reach your company’s sign-in. Try again in a minute, or use a key."],
  ["provider_refused", "Your company’s sign-in refused. Try again, or ask whether your account may use Holdfast."],
  ["stale_attempt", "The sign-in took too long, or began in another browser. Please begin again."],
  ["bad_token", "The gateway does not accept the token of your company’s sign-in. Ask an operator to check the table [oidc]."],
  ["no_access", "Your account has no tenant and no role in Holdfast. Ask an operator to give it one."],
  ["too_often", "You have signed in many times in a row. Wait some seconds, and try again."],
  ["not_configured", "This gateway has no sign-in by a provider. Use a key."],
]);

/** Takes the code of a failure out of the address, so that it is told once. */
export function takeFailure() {
  const code = new URLSearchParams(location.search).get("sign_in_error");
  if (code === null) return undefined;
  history.replaceState(null, "", location.pathname + location.hash);
  return FAILURES.get(code) ?? "The sign-in failed. Please try again.";
}

/**
 * The secret of a one-time link, until the gateway has accepted or refused it. After any other failure, the person can try again.
 * @type {string | null}
 */
let link = null;
/** @type {Promise<string | undefined> | undefined} */
let linkSent;

async function sendLink() {
  const refusal = await call("POST", "session", { link }).then(
    () => undefined,
    (error) => {
      if (!(error instanceof Problem) || ![400, 401].includes(error.status)) throw error;
      return "This link was already used or has expired, so run “holdfast console” to get a new one.";
    },
  );
  link = null;
  return refusal;
}

/** Takes a one-time link out of the address and the history, and signs in with it. Gives the reason if the link is refused. */
export function useLink() {
  const given = here().parameters.get("link");
  if (given !== null) remember({ link: null });
  link = given ?? link;
  if (link !== null) linkSent ??= sendLink().finally(() => (linkSent = undefined));
  return linkSent;
}

/**
 * @param {import("./types.js").Ways} ways
 * @param {string | undefined} message
 * @param {() => void} done
 */
export function signInPage(ways, message, done) {
  const said = h("div", { role: "alert", hidden: !message }, message && callout("warn", message));
  const key = input("", { type: "password", required: true });
  const withKey = async () => {
    try {
      await call("POST", "session", { key: key.value.trim() });
      done();
    } catch (error) {
      const isWrong = error instanceof Problem && error.status === 401;
      said.hidden = false;
      replace(
        said,
        isWrong
          ? callout("bad", "This key is wrong, has ended or was removed. Paste the whole key, or ask for a new one.")
          : problemBox(error),
      );
      key.select();
    }
  };
  const provider = h(
    "a",
    { class: "button primary", href: `sign-in${toQuery({ return: `/console/${location.hash}` })}` },
    "Sign in with your company account",
  );
  const hint = ["An operator makes one with ", h("code", {}, "holdfast key create"), "."];
  const submit = h("button", { type: "submit", class: !ways.provider && "primary" }, "Sign in with key");
  const content = stack(
    brand(),
    h("div", {}, h("h1", { tabindex: -1 }, "Sign in"), h("p", { class: "soft" }, "See what you have used, and what is left.")),
    said,
    ways.provider && [provider, h("p", { class: "or" }, "or")],
    form({ class: "stack" }, withKey, field("Key", key, hint), submit),
    ways.dev && h("a", { class: "button", href: "./" }, "Go on as the operator dev"),
  );
  return h("main", { class: "centered" }, h("div", { class: "card" }, content));
}
