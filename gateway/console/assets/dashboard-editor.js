// The form of a panel: the selectors that write its query, and the preview that follows every change.

import { fetchFragment, fill } from "./dashboard-panels.js";
import { find } from "./dom.js";

const TYPING_PAUSE_MS = 600;
/** The Query page puts a query here if it is too long for a URL. */
const SQL_KEY = "tidemark.panel-sql";

let previewRequest = new AbortController();
let builderRequest = new AbortController();
let typing = 0;
/** Whether the next result may choose the type of the panel. */
let guessesType = false;
/** What the selectors wrote last. Text that the user has changed since is not replaced unasked. */
const written = { sql: "", title: "" };

/**
 * @param {HTMLFormElement} form
 * @returns {boolean} Whether the chosen type of panel has a query.
 */
function hasQuery(form) {
  return new FormData(form).get("type") !== "alarms";
}

/**
 * @param {HTMLFormElement} form
 * @returns {Promise<void>}
 */
async function preview(form) {
  clearTimeout(typing);
  previewRequest.abort();
  const { signal } = (previewRequest = new AbortController());
  const body = find("#preview", HTMLElement);
  const fields = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, `${value}`]));
  body.ariaBusy = null;
  if (hasQuery(form) && !fields.get("sql")?.trim()) {
    const properties = { className: "muted loading", textContent: "Complete the choices, or write a query." };
    return body.replaceChildren(Object.assign(document.createElement("p"), properties));
  }
  if (guessesType) fields.delete("type");
  body.ariaBusy = "true";
  const answer = await fetchFragment(form.dataset["preview"] ?? "", signal, fields);
  if (signal.aborted) return;
  body.ariaBusy = null;
  fill(body, answer);
  const type = body.querySelector("[data-type]")?.getAttribute("data-type");
  if (!guessesType || !type) return;
  guessesType = false;
  find(`[name=type][value=${type}]`, HTMLInputElement, form).checked = true;
  // A table shows only the columns that the query selects.
  if (type === "table") await preview(form);
}

/**
 * Loads the selectors of the chosen table, and writes their query.
 * @param {HTMLFormElement} form
 * @param {string[]} reset The choices that return to their defaults.
 * @returns {Promise<void>}
 */
async function build(form, reset) {
  builderRequest.abort();
  const { signal } = (builderRequest = new AbortController());
  const [builder, columns] = [find("#builder", HTMLElement), find("#builder-columns", HTMLElement)];
  const params = new URLSearchParams({ type: `${new FormData(form).get("type")}` });
  for (const { dataset, value } of [...builder.querySelectorAll("select"), ...builder.querySelectorAll("input")]) {
    if (dataset["choice"] && !reset.includes(dataset["choice"])) params.set(dataset["choice"], value);
  }
  if (!params.get("table")) return columns.replaceChildren();
  const { content } = await fetchFragment(`${builder.dataset["source"]}?${params}`, signal);
  if (signal.aborted) return;
  const focused = columns.querySelector(":focus")?.id;
  const limit = columns.querySelector("#builder-limit");
  columns.replaceChildren(content);
  // The old field has the caret, and the text that is not a number yet.
  if (limit) columns.querySelector("#builder-limit")?.replaceWith(limit);
  if (focused) document.getElementById(focused)?.focus();
  const source = columns.querySelector("[data-sql]");
  if (!source) return;
  const title = find("[name=title]", HTMLInputElement, form);
  if (title.value === written.title || !title.value) title.value = source.getAttribute("data-title") ?? "";
  written.title = source.getAttribute("data-title") ?? "";
  find("#panel-sql", HTMLTextAreaElement).value = written.sql = source.getAttribute("data-sql") ?? "";
  find("[name=dialect]", HTMLSelectElement, form).value = "tdengine";
  guessesType = false;
  await preview(form);
}

/**
 * Loads the selector of tables. An empty form starts with the first one.
 * @param {HTMLFormElement} form
 * @returns {Promise<void>}
 */
async function loadTables(form) {
  const builder = find("#builder", HTMLElement);
  builder.append((await fetchFragment(builder.dataset["source"] ?? "", new AbortController().signal)).content);
  const tables = builder.querySelector("select");
  if (!tables || tables.length < 2 || !hasQuery(form) || find("#panel-sql", HTMLTextAreaElement).value) return;
  tables.selectedIndex = 1;
  await build(form, []);
}

/**
 * @param {HTMLFormElement} form
 * @returns {void}
 */
export function editPanel(form) {
  const sql = find("#panel-sql", HTMLTextAreaElement);
  sql.value ||= sessionStorage.getItem(SQL_KEY) ?? "";
  sessionStorage.removeItem(SQL_KEY);
  // The type may have been chosen before this script ran, or restored by the browser.
  sql.required = hasQuery(form);
  guessesType = sql.required && form.hasAttribute("data-new") && sql.value !== "";
  form.addEventListener("input", ({ target }) => {
    if (!(target instanceof HTMLElement)) return;
    const [choice, name] = [target.dataset["choice"], target.getAttribute("name")];
    if (name === "type") guessesType = false;
    sql.required = hasQuery(form);
    // A query that is being typed or has been changed stays.
    if (target === sql || !sql.required) builderRequest.abort();
    const title = find("[name=title]", HTMLInputElement, form);
    if (name === "type" && !sql.required && title.value === written.title) title.value = "";
    // Consumption suits every type, and has no query until its limit is given.
    const isConsumption = form.querySelector("#builder-function [value=CONSUMPTION]:checked") !== null;
    if (choice) void build(form, { table: ["column", "function", "split"], column: ["function"] }[choice] ?? []);
    else if (name === "type" && sql.required && (written.sql || isConsumption) && sql.value === written.sql)
      void build(form, isConsumption ? [] : ["function"]);
    else if (name === "id") find("#new-name", HTMLElement).hidden = new FormData(form).get("id") !== "";
    else if (name !== "title" && name !== "new_name") {
      clearTimeout(typing);
      typing = setTimeout(
        () => preview(form),
        /^(sql$|unit$|decimals$|threshold_)/.test(name ?? "") ? TYPING_PAUSE_MS : 0,
      );
    }
  });
  /** @type {(from: string, to: string) => void} */
  const showPeriod = (from, to) => {
    const timeZone = form.dataset["zone"] ?? (find("#zone", HTMLElement).textContent === "UTC" ? "UTC" : undefined);
    const format = new Intl.DateTimeFormat("sv-SE", { dateStyle: "short", timeStyle: "short", timeZone });
    const label = `${format.format(Number(from))} to ${format.format(Number(to))}`;
    find("#range", HTMLSelectElement).add(new Option(label, `${from}/${to}`, false, true));
    void preview(form);
  };
  form.addEventListener("click", ({ target }) => {
    const { from, to } = target instanceof HTMLElement ? target.dataset : {};
    if (from && to) showPeriod(from, to);
  });
  form.addEventListener("chartzoom", (event) => {
    if (event instanceof CustomEvent && event.detail) showPeriod(event.detail.from, event.detail.to);
  });
  void preview(form);
  void loadTables(form);
}
