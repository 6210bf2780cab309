// Somebody in front of a browser. Controls are found by their role and name, as a screen reader finds them.
import assert from "node:assert/strict";
import { join } from "node:path";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { PATIENCE_MS, eventually } from "./cluster.mjs";

const { CHROMIUM, SCREENSHOTS } = process.env;

export const startBrowser = () => chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu", "--disable-quic"] });

export class Person {
  /** What the browser's console has shown as an error, and requests that have left loopback. */
  #errors = [];
  #expected;

  /** Each person has their own cookies. `screen` has options of Playwright, such as `colorScheme`. */
  static async at(browser, gateway, screen = {}) {
    const context = await browser.newContext({ locale: "en-US", reducedMotion: "reduce", ...screen });
    context.setDefaultTimeout(PATIENCE_MS);
    return new Person(await context.newPage(), gateway);
  }

  constructor(page, gateway) {
    Object.assign(this, { page, gateway });
    page.on("pageerror", (error) => this.#errors.push(String(error.stack ?? error)));
    page.on("console", (message) => {
      const error = `${message.location().url}: ${message.text()}`;
      if (message.type() === "error" && !this.#expected?.test(error)) this.#errors.push(error);
    });
    page.on("request", (request) => /^https?:\/\/(?!(127\.0\.0\.1|localhost):)/.test(request.url()) && this.#errors.push(request.url()));
  }

  /** The control with exactly this name, or with a name that fits the pattern. */
  find(role, name, within = this.page) {
    return within.getByRole(role, { name, exact: true });
  }

  press(name, within = this.page) {
    return this.find("button", name, within).click();
  }

  /** Waits until a part of the page shows this text. */
  async sees(text, within = this.page) {
    await within.getByText(text).first().waitFor();
  }

  /** Waits until the view with this title has loaded all its parts, and fails if one of them could not. */
  async arrives(title) {
    await this.page.getByRole("heading", { level: 1, name: title, exact: true }).waitFor();
    await this.page.locator("[aria-busy]").first().waitFor({ state: "detached" });
    assert.deepEqual(this.#errors, [], `the browser's console at ${this.page.url()}`);
  }

  /** Opens a shared address, in a fresh page. */
  async open(view, title) {
    await this.page.goto("about:blank");
    await this.page.goto(`${this.gateway}/console/#/${view}`);
    await this.arrives(title);
  }

  /** Opens an address again and again until it shows the text: gateways report some things only every few seconds. */
  async awaits(view, title, text) {
    await eventually(async () => {
      await this.open(view, title);
      assert.ok(await this.page.getByRole("main").getByText(text).first().isVisible(), `${view} does not show ${text}`);
    });
  }

  /** Takes the error that Chromium writes for an answer with this status. */
  async wasAnswered(status, path) {
    const isIt = (error) => error.startsWith(`${this.gateway}${path}: `) && error.includes(`status of ${status}`);
    await eventually(() => assert.ok(this.#errors.some(isIt), `no ${status} for ${path}, but: ${this.#errors}`));
    this.#errors = this.#errors.filter((error) => !isIt(error));
  }

  /** From now on, errors that fit the pattern are no failure. */
  expects(pattern) {
    this.#expected = pattern;
  }

  /** Opens an address without a session. */
  async knocks(view = "") {
    await this.page.goto(`${this.gateway}/console/#/${view}`);
    await this.wasAnswered(401, "/api/me");
    await this.arrives("Sign in");
  }

  /** From the page for the sign-in, through the provider and back. */
  async signsInAs(account) {
    await this.find("link", "Sign in with your company account").click();
    await this.find("textbox", "Account").fill(account);
    await this.press("Continue");
  }

  async signsInWith(key) {
    await this.find("textbox", "Key").fill(key);
    await this.page.keyboard.press("Enter");
  }

  /** Fails if the page is wider than the screen, or a table is wider than its place. */
  async seesAllOf(what) {
    // Tables adapt to a new width when the next frame is drawn.
    await this.page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));
    if (SCREENSHOTS) await this.page.screenshot({ path: join(SCREENSHOTS, `${what.replace(/\W+/g, "-")}.png`), fullPage: true });
    assert.ok(await this.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${what} scrolls sideways`);
    const findCut = (frames) => frames.filter((frame) => frame.scrollWidth > frame.clientWidth).map((frame) => frame.ariaLabel);
    assert.deepEqual(await this.page.locator(".scroll:has(table)").evaluateAll(findCut), [], `tables that are cut off in ${what}`);
  }

  /** Fails if something on the screen is cut off, or if axe finds a serious problem in it. */
  async inspects(what) {
    await this.seesAllOf(what);
    // The page's policy allows no further script element.
    if (!(await this.page.evaluate(() => "axe" in window))) await this.page.evaluate(axe.source);
    const { violations } = await this.page.evaluate(() => window.axe.run({ resultTypes: ["violations"] }));
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    const found = serious.flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`));
    assert.deepEqual(found, [], `axe in ${what}`);
  }

  /** The header with which the console's page proves its session. */
  async sessionHeader() {
    return { "X-Holdfast-Console": (await this.page.evaluate(() => localStorage.getItem("holdfast-session"))) ?? "1" };
  }

  async leaves() {
    await this.page.context().close();
    assert.deepEqual(this.#errors, [], "the browser's console");
  }
}
