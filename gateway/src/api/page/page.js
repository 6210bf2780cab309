
"use strict";
(() => {
const REFRESH_MS = 5000;
const HOUR_MS = 3600000;
const REASONS = ["spent", "held", "never fits", "debt", "frozen"];
const STORED = "holdfast-credential";

const $ = (selector, from = document) => from.querySelector(selector);
// All text, also that of users, gets into the page here and only as text.
const put = (node, text) => { if (node.textContent !== text) node.textContent = text; };
// Callers choose names. So long ones are cut, and characters that turn the direction of writing are shown as `\u202e`.
const legible = (name) => {
  const turned = name.replace(/[\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, (mark) => "\\u" + mark.charCodeAt(0).toString(16));
  const marks = [...turned];
  return marks.length > 80 ? marks.slice(0, 79).join("") + "…" : turned;
};
const putName = (node, name) => {
  put(node, legible(name));
  node.title = node.textContent === name ? "" : name;
};
const make = (tag, attributes = {}, ...children) => {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
};
// Keeps the nodes that are there, so that focus and selection survive a refresh.
const fill = (parent, items, create, update) => {
  while (parent.children.length > items.length) parent.lastElementChild.remove();
  items.forEach((item, at) => update(parent.children[at] ?? parent.appendChild(create()), item));
};

// Numbers over 2^53 also come as text, since JavaScript would round them.
const exact = (of, name) => of[name] == null ? null : BigInt(of[name + "_str"] ?? of[name]);
const money = (micros, currency) => {
  const value = Number(micros) / 1e6;
  const format = new Intl.NumberFormat(undefined, currency ? { style: "currency", currency } : { minimumFractionDigits: 2 });
  return value > 0 && value < 0.01 ? "< " + format.format(0.01) : format.format(value);
};
const amount = (of, name, unit, currency) => {
  const value = exact(of, name);
  if (value === null) return "unlimited";
  return unit === "micros" ? money(value, currency) : value.toLocaleString();
};
const percent = (share) => share > 0 && share < 0.001 ? "< 0.1 %" : (100 * share).toFixed(share > 0 && share < 0.1 ? 1 : 0) + " %";
const moment = (text) => {
  const at = new Date(text);
  const isNear = Math.abs(at - Date.now()) < 36 * HOUR_MS;
  const day = { day: "numeric", month: "short" };
  const isOld = at.getFullYear() !== new Date().getFullYear();
  const form = isNear ? { weekday: "short", hour: "numeric" } : isOld ? { ...day, year: "numeric" } : day;
  return at.toLocaleString(undefined, form);
};

const createMeter = () => make("div", { class: "meter", role: "meter", "aria-valuemin": 0, "aria-valuemax": 100 }, make("i"), make("i"));
const updateMeter = (meter, used, held, tier, label) => {
  const whole = Math.min(100, 100 * (used + held));
  meter.className = "meter" + (tier === "DEGRADED_LIGHT" ? " light" : tier === "DEGRADED_HEAVY" ? " heavy" : "");
  meter.hidden = Number.isNaN(whole);
  meter.children[0].style.width = Math.min(100, 100 * used) + "%";
  meter.children[1].style.width = Math.max(0, whole - 100 * used) + "%";
  meter.setAttribute("aria-valuenow", Math.round(whole));
  meter.setAttribute("aria-label", label);
};
// The used and the held part of a limit. Not a number if it is unlimited.
const parts = (line) => {
  if (line.limit == null) return [NaN, NaN];
  const of = (name) => Number(exact(line, name)) / Math.max(1, Number(exact(line, "limit")));
  return [of("used"), of("held")];
};
const labelsOf = (line) => Object.entries(line.labels ?? {}).map(([name, value]) => name + "=" + value).join(" ");
const isRate = (line) => line.epoch === "continuous";

// ---- The gateway

class Refused extends Error {
  constructor(status, detail) { super(detail); this.status = status; }
}
const ask = async (path, accept = "application/json") => {
  const secret = sessionStorage.getItem(STORED);
  const headers = secret ? { accept, authorization: "Bearer " + secret } : { accept };
  const answer = await fetch(path, { headers, cache: "no-store", signal: AbortSignal.timeout(15000) });
  if (answer.ok) return accept === "text/csv" ? answer.blob() : answer.json();
  const problem = await answer.json().catch(() => ({}));
  throw new Refused(answer.status, problem.detail ?? "The gateway answered " + answer.status + ".");
};

// ---- What the sections show

const chosen = {};
let currency = null;

const createCard = () => make("li", {},
  make("h3"), make("p", {}, make("b"), make("span", { class: "of" })), createMeter(), make("p", { class: "end" }));
const updateCard = (card, line) => {
  const [title, figures, meter, end] = card.children;
  const of = [labelsOf(line), line.model, line.route, line.region].filter(Boolean).join(", ");
  putName(title, line.id + (of ? " · " + of : ""));
  put(figures.firstChild, amount(line, "used", line.unit, currency));
  const unit = line.unit === "micros" ? "" : " " + line.unit;
  put(figures.lastChild, line.limit == null ? unit + ", unlimited" : " of " + amount(line, "limit", line.unit, currency) + unit);
  const [used, held] = parts(line);
  updateMeter(meter, used, held, line.tier, percent(used + held) + " of " + line.id + " used or held");
  const said = [];
  if (line.limit != null) said.push(percent(used) + " used");
  if (held > 0) said.push(percent(held) + " held");
  if (line.frozen) said.push("frozen");
  if (line.suspended) said.push("in debt");
  if (line.used_up_at && exact(line, "remaining") > 0n) said.push("used up " + moment(line.used_up_at) + " at this rate");
  if (line.reset_at && !isRate(line)) said.push("resets " + moment(line.reset_at));
  put(end, said.join(" · "));
};

const createSubject = () => make("tr", {},
  make("td", {}, make("span"), make("small"), createMeter()), make("td"), make("td"), make("td"), make("td"));
const updateSubject = (row, line) => {
  const [name, used, limit, share, end] = row.children;
  const [narrowest, ...wider] = [labelsOf(line), line.user, line.tenant].filter(Boolean);
  const keys = [...wider, line.model, line.route, line.region].filter(Boolean);
  putName(name.firstChild, narrowest);
  putName(name.children[1], keys.join(", "));
  const [of, held] = parts(line);
  updateMeter(name.lastChild, of, held, line.tier, percent(of + held) + " of the limit used or held");
  put(used, amount(line, "used", line.unit, currency));
  put(limit, amount(line, "limit", line.unit, currency));
  put(share, percent(line.share));
  end.className = line.used_up_at ? "soon" : "";
  put(end, !line.used_up_at ? "no" : exact(line, "remaining") === 0n ? "now" : moment(line.used_up_at));
};
const showSubjects = (section, data, create, update) => {
  const select = $("select", section);
  select.parentNode.hidden = data.limits.length < 2;
  fill(select, data.limits, () => make("option"), (option, limit) => { put(option, limit); option.value = limit; });
  if (document.activeElement !== select) select.value = data.limit;
  fill($("tbody", section), data.lines, create, update);
  return data.lines.length ? "" : "Nobody has used anything of " + data.limit + " yet.";
};

const createTenant = () => {
  const row = createSubject();
  const button = make("button", { type: "button", class: "name", "aria-controls": "detail" });
  button.addEventListener("click", () => open(button.value));
  row.firstChild.firstChild.replaceWith(button);
  return row;
};
const updateTenant = (row, line) => {
  updateSubject(row, line);
  const button = $("button", row);
  button.value = line.tenant;
  button.setAttribute("aria-expanded", line.tenant === chosen.tenant);
};

const showModels = (section, data) => {
  const by = data.micros > 0 ? "micros" : "tokens";
  fill($("tbody", section), data.lines, createSubject, (row, line) => {
    const [name, cost, requests, tokens, written] = row.children;
    putName(name.firstChild, line.model ?? "no model, or others");
    const share = data[by] > 0 ? line[by] / data[by] : 0;
    updateMeter(name.lastChild, share, 0, "", percent(share) + (by === "micros" ? " of the cost" : " of the tokens"));
    put(cost, data.currency ? money(exact(line, "micros"), data.currency) : "–");
    put(requests, amount(line, "requests"));
    put(tokens, amount(line, "tokens"));
    put(written, amount(line, "output_tokens"));
  });
  return data.lines.length ? "" : data.note ?? "No request was answered.";
};

const inSvg = (tag, attributes) => {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  return node;
};
const showPlot = (figure, data) => {
  const hours = Array.from({ length: data.hours }, (_, at) => ({ from: Date.parse(data.from) + at * HOUR_MS, reasons: {} }));
  for (const hour of data.per_hour) {
    const known = hours.find((other) => other.from === Date.parse(hour.from));
    if (known) known.reasons = hour.reasons;
  }
  const total = (hour) => REASONS.reduce((sum, reason) => sum + (hour.reasons[reason] ?? 0), 0);
  const most = Math.max(1, ...hours.map(total));
  const [left, right, top, bottom] = [2, 598, 18, 128];
  const step = (right - left) / hours.length;
  const plot = inSvg("g", {});
  const label = (x, y, anchor, text) => {
    const node = inSvg("text", { x, y, "text-anchor": anchor });
    put(node, text);
    plot.append(node);
  };
  plot.append(inSvg("line", { x1: left, x2: right, y1: bottom + .5, y2: bottom + .5 }));
  label(left, 11, "start", "most in an hour: " + most.toLocaleString());
  hours.forEach((hour, at) => {
    const clock = new Date(hour.from);
    const x = left + at * step;
    const middle = Math.min(right - 20, Math.max(left + 20, x + step / 2));
    if (clock.getHours() % 6 === 0) label(middle, 145, "middle", clock.toLocaleTimeString(undefined, { hour: "numeric" }));
    const bar = inSvg("g", {});
    let y = bottom;
    for (const reason of REASONS.filter((reason) => hour.reasons[reason] > 0)) {
      const height = Math.max(1, hour.reasons[reason] / most * (bottom - top));
      y -= height;
      bar.append(inSvg("rect", { x: x + step * .12, y, width: step * .76, height, class: reason.split(" ")[0] }));
    }
    const said = REASONS.filter((reason) => hour.reasons[reason] > 0).map((reason) => hour.reasons[reason].toLocaleString() + " " + reason);
    const title = inSvg("title", {});
    put(title, clock.toLocaleString(undefined, { weekday: "short", hour: "2-digit", minute: "2-digit" }) + ": " + said.join(", "));
    bar.append(title);
    plot.append(bar);
  });
  $("g", figure).replaceWith(plot);
  const all = amount(data, "requests") + " in " + data.hours + " hours";
  put($("#plot-title"), "Refused requests by hour: " + all + ", at most " + most + " in one hour");
  const seen = REASONS.filter((reason) => hours.some((hour) => hour.reasons[reason] > 0));
  fill($("figcaption", figure), seen, () => make("span"), (key, reason) => {
    key.className = reason.split(" ")[0];
    put(key, reason);
  });
};
const showRefusals = (section, data) => {
  const figure = $("figure", section);
  figure.hidden = !data.lines.length;
  if (data.lines.length) showPlot(figure, data);
  fill($("tbody", section), data.lines, () => make("tr", {}, make("td"), make("td"), make("td"), make("td")), (row, line) => {
    const [tenant, limit, reason, requests] = row.children;
    putName(tenant, line.tenant ?? "others");
    putName(limit, line.limit ?? (line.reason === "frozen" ? "a freeze" : "others"));
    put(reason, line.reason);
    put(requests, amount(line, "requests"));
  });
  return data.lines.length ? "" : data.note ?? "No request was refused.";
};

const SECTIONS = {
  global: (section, data) => {
    put($("h2", section), "All tenants together" + (data.lines.some(labelsOf) ? ", and groups" : ""));
    fill($("ul", section), data.lines, createCard, updateCard);
    return data.lines.length ? "" : "The plan has no limit for all tenants together.";
  },
  tenants: (section, data) => showSubjects(section, data, createTenant, updateTenant),
  users: (section, data) => {
    // A limit below the tenant may count keys or runs.
    const labels = Object.keys(data.lines[0]?.labels ?? {}).join(" and ");
    put($("h2", section), labels ? "By " + labels : "Users");
    put($("th", section), labels ? sentence(labels) : "User");
    return showSubjects(section, data, createSubject, updateSubject);
  },
  models: showModels,
  refusals: showRefusals,
};
const path = (by) => "api/usage?by=" + by + (chosen[by] ? "&limit=" + encodeURIComponent(chosen[by]) : "");

// The gateway's messages begin with a small letter.
const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);
const note = (section, text) => {
  const node = $(".note", section);
  node.hidden = !text;
  put(node, sentence(text));
};
const refresh = async (by) => {
  const section = $("#" + by);
  const shown = [...section.querySelectorAll(".scroll, figure, .cards:not(.small)")];
  const tools = [...section.querySelectorAll(".bar label, .csv")];
  try {
    const asked = path(by);
    const data = await ask(asked);
    // Another limit was chosen meanwhile.
    if (asked !== path(by)) return data.at;
    currency = data.currency ?? currency;
    [...shown, ...tools].forEach((part) => { part.hidden = false; });
    const empty = SECTIONS[by](section, data);
    note(section, empty);
    shown.forEach((part) => { part.hidden = part.hidden || Boolean(empty); });
    return data.at;
  } catch (problem) {
    if (!(problem instanceof Refused) || [401, 403, 502, 503, 504].includes(problem.status)) throw problem;
    if (chosen[by]) {
      // A newer plan may not have this limit any more.
      delete chosen[by];
      return refresh(by);
    }
    [...shown, ...tools].forEach((part) => { part.hidden = true; });
    note(section, problem.message);
  }
};

// ---- One tenant

const detail = $("#detail");
const showDetail = async () => {
  const tenant = chosen.tenant;
  detail.hidden = tenant === undefined;
  if (detail.hidden) return;
  put($("#detail-title"), "All limits of " + legible(tenant));
  try {
    const quota = await ask("api/quota/" + encodeURIComponent(tenant));
    if (tenant === chosen.tenant) fill($("ul", detail), quota.limits, createCard, updateCard);
    note(detail, quota.limits.length ? "" : "It has no limits.");
  } catch (problem) {
    note(detail, problem.message);
  }
};
const open = (tenant) => {
  chosen.tenant = tenant === chosen.tenant ? undefined : tenant;
  for (const button of document.querySelectorAll("#tenants .name")) {
    button.setAttribute("aria-expanded", button.value === chosen.tenant);
  }
  $("ul", detail).replaceChildren();
  // The detail view is below the table, which may be long.
  showDetail().then(() => detail.scrollIntoView({ block: "nearest" }));
};
$("#close").addEventListener("click", () => {
  const opener = $("#tenants .name[aria-expanded=true]");
  open(chosen.tenant);
  opener?.focus();
});

// ---- The page

const state = $("#state");
const say = (text, isBad) => {
  state.className = isBad ? "bad" : "";
  put(state, sentence(text));
};
const showDoor = (problem) => {
  const hadSecret = sessionStorage.getItem(STORED) !== null;
  sessionStorage.removeItem(STORED);
  $("#main").hidden = $("#forget").hidden = true;
  $("#door").hidden = false;
  say(hadSecret ? problem : "", true);
  $("#secret").focus();
};

let timer = 0;
let last = "";
let isBusy = false;
const round = async () => {
  clearTimeout(timer);
  if (document.hidden || isBusy) return;
  isBusy = true;
  try {
    const times = await Promise.all([...Object.keys(SECTIONS).map(refresh), showDetail()]);
    last = new Date(times.find(Boolean) ?? Date.now()).toLocaleTimeString();
    $("#door").hidden = true;
    $("#main").hidden = false;
    $("#forget").hidden = sessionStorage.getItem(STORED) === null;
    say("");
    put($("#at"), "as of " + last);
  } catch (problem) {
    if (problem.status === 401 || problem.status === 403) return showDoor(problem.message);
    console.warn(problem);
    const why = problem instanceof Refused ? problem.message : "The gateway does not answer";
    say(why + (last ? ". The figures are of " + last : ""), true);
  } finally {
    isBusy = false;
  }
  timer = setTimeout(round, REFRESH_MS);
};
document.addEventListener("visibilitychange", round);
$("#door").addEventListener("submit", (event) => {
  event.preventDefault();
  // A header can have no other characters.
  sessionStorage.setItem(STORED, $("#secret").value.replace(/[^!-~]/g, ""));
  $("#secret").value = "";
  round();
});
$("#forget").addEventListener("click", () => {
  sessionStorage.removeItem(STORED);
  showDoor("");
});
for (const by of ["tenants", "users"]) {
  $("#" + by + " select").addEventListener("change", (event) => {
    chosen[by] = event.target.value;
    refresh(by).catch(round);
  });
}
for (const button of document.querySelectorAll(".csv")) {
  const by = button.closest("section").id;
  button.setAttribute("aria-label", "Download " + by + " as CSV");
  button.addEventListener("click", async () => {
    try {
      const link = make("a", { download: "usage-" + by + ".csv" });
      link.href = URL.createObjectURL(await ask(path(by) + "&most=1000", "text/csv"));
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60000);
    } catch (problem) {
      say(problem.message, true);
    }
  });
}
round();
})();
