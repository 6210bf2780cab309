// Starts the console, and shows the view that the address names.

import { addressOf, here, refresh } from "./app/address.js";
import { Problem, call, documentOf, forgetSessionKey, takeSessionKey } from "./app/api.js";
import { frame, restoreTheme } from "./app/frame.js";
import { may, me, readMe } from "./app/session.js";
import { signInPage, takeFailure, useLink } from "./app/sign-in.js";
import { existing, offered } from "./app/views.js";
import { coverageBanner } from "./panels/range.js";
import { empty, heading, notify, stack } from "./parts/blocks.js";
import { closeDialogs } from "./parts/dialog.js";
import { h, replace } from "./parts/dom.js";
import { stopFeeds } from "./parts/live.js";
import { problemBox, settled } from "./parts/loading.js";

/** The view before stays so long while the next one loads, so that the page does not flicker, and keeps its place and its focus. */
const PATIENCE_MS = { otherView: 400, sameView: 5000 };

const root = /** @type {HTMLElement} */ (document.getElementById("page"));
/** @type {import("./app/types.js").Ways} */
let ways;
/** @type {ReturnType<typeof frame> | undefined} */
let framed;
let shownFrameId = "";
let turn = 0;

/** @param {string} [message] */
function showSignIn(message) {
  turn++;
  stopFeeds();
  framed = undefined;
  closeDialogs();
  document.title = "Sign in · Holdfast";
  replace(root, signInPage(ways, message, refresh));
}

async function signOut() {
  try {
    await call("POST", "sign-out");
    forgetSessionKey();
    sessionStorage.clear();
    history.replaceState(null, "", location.pathname);
    showSignIn();
  } catch {
    notify("Holdfast does not answer, so you are still signed in. Try again.");
  }
}

function sessionEnded() {
  if (framed) showSignIn("Your session has ended. Sign in again to go on where you were.");
}

/**
 * @param {import("./app/views.js").View | undefined} view
 * @param {URLSearchParams} parameters
 */
function contentOf(view, parameters) {
  const start = h("a", { class: "button", href: "#/" }, "Go to the start");
  if (!view) return [heading("Not found", ""), empty("The console has no such view", "Check that the address is whole.", start)];
  if (may(view.needs)) return view.show(parameters);
  return [heading(view.title, ""), empty(`This view is not for the role ${me.role}`, "Ask an operator if you need it.", start)];
}

/**
 * What a control is called. A view is made anew after each change, and the control of the same name gets the focus.
 * @param {Element | null} control
 */
function nameOf(control) {
  return control instanceof HTMLElement ? (control.dataset.name ?? control.ariaLabel ?? control.textContent) : null;
}

/** @param {HTMLElement} view */
const titleOf = (view) => view.querySelector("h1")?.textContent;

/**
 * @param {HTMLElement} main
 * @param {HTMLElement} content
 */
function swap(main, content) {
  const title = content.querySelector("h1");
  const focused = main.contains(document.activeElement) ? nameOf(document.activeElement) : null;
  const isSame = titleOf(content) === titleOf(main);
  const isFirst = main.childElementCount === 0;
  document.title = `${titleOf(content)} · Holdfast`;
  main.ariaBusy = null;
  replace(main, content);
  if (!isSame) scrollTo(0, 0);
  if (isFirst || (isSame && focused === null)) return;
  const controls = /** @type {NodeListOf<HTMLElement>} */ (main.querySelectorAll("a, button, input, select, textarea"));
  const same = isSame ? [...controls].find((control) => nameOf(control) === focused) : undefined;
  (same ?? title)?.focus({ preventScroll: true });
}

async function show() {
  const own = ++turn;
  if (framed) framed.main.ariaBusy = "true";
  /** @type {string | undefined} */
  let linkRefusal;
  try {
    takeSessionKey();
    linkRefusal = await useLink();
    ways ??= await documentOf(call("GET", "config"));
    await readMe();
  } catch (error) {
    if (own !== turn) return;
    if (error instanceof Problem && error.status === 401) {
      return framed && !linkRefusal ? sessionEnded() : showSignIn(linkRefusal ?? takeFailure());
    }
    // With the person known, each card says by itself what it cannot read, and the cluster's view may say why.
    if (!framed) return replace(root, h("main", { class: "centered" }, stack(h("h1", {}, "Holdfast"), problemBox(error, refresh))));
  }
  if (own !== turn) return;
  const frameId = `${me.has_models} ${me.name}`;
  if (!framed || shownFrameId !== frameId) {
    framed = frame(ways, offered(), signOut);
    shownFrameId = frameId;
    replace(root, framed.element);
  }
  if (!here().view) history.replaceState(null, "", addressOf(offered()[0]?.id ?? "mine"));
  const { main, mark } = framed;
  const { view: id, parameters } = here();
  const view = existing().find((one) => one.id === id);
  mark(view?.below ?? id);
  stopFeeds();
  const banner = coverageBanner();
  const content = h("div", { class: "view" }, contentOf(view, parameters));
  content.querySelector(".heading")?.after(banner);
  const patienceMs = titleOf(content) === titleOf(main) ? PATIENCE_MS.sameView : PATIENCE_MS.otherView;
  await Promise.race([settled(), new Promise((done) => setTimeout(done, patienceMs))]);
  if (own === turn) swap(main, content);
}

restoreTheme();
addEventListener("hashchange", closeDialogs);
addEventListener("hashchange", show);
addEventListener("refresh", show);
addEventListener("signed-out", sessionEnded);
void show();
