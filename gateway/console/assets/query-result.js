// The views of a result that the server keeps: its pages, its chart and its download.

import { errorNotice, find, parse } from "./dom.js";
import { isMarkup, request } from "./request.js";

const output = find("#output", HTMLElement);
let loading = new AbortController();

/**
 * The markup of a response, or an error notice.
 * @param {Response} response
 * @returns {Promise<Node>}
 */
export async function contentOf(response) {
  const text = await response.text();
  return isMarkup(response) ? parse(text) : errorNotice(`The server answered with status ${response.status}: ${text}`);
}

/**
 * Shows what a script did, and the table of its last result.
 * @param {Node} report
 * @returns {Promise<void>}
 */
export async function showReport(report) {
  loading.abort();
  output.replaceChildren(report);
  const statements = output.querySelector(".statements");
  statements?.scrollTo(0, statements.scrollHeight);
  const last = [...output.querySelectorAll(".statements [data-view]")].at(-1);
  if (last instanceof HTMLElement) await choose(last);
}

/**
 * @param {HTMLElement} button
 * @returns {Promise<void>}
 */
async function choose(button) {
  for (const other of button.closest(".statements")?.querySelectorAll("[data-view]") ?? []) {
    other.ariaPressed = String(other === button);
  }
  await show(button.dataset["view"] ?? "");
}

/**
 * Replaces the view. The control that had the focus keeps it, and a table keeps its horizontal position.
 * @param {string} url
 * @returns {Promise<void>}
 */
async function show(url) {
  loading.abort();
  const { signal } = (loading = new AbortController());
  const view = find("#result", HTMLElement);
  view.ariaBusy = "true";
  const content = await request(url, { signal })
    .then(contentOf)
    .catch(() => errorNotice("The server did not answer. Run the query again when it is back."));
  if (signal.aborted) return;
  const focused = view.contains(document.activeElement) ? document.activeElement?.id : "";
  const left = view.querySelector(".grid")?.scrollLeft ?? 0;
  view.replaceChildren(content);
  view.ariaBusy = null;
  view.querySelector(".grid")?.scrollTo(left, 0);
  const control = focused ? document.getElementById(focused) : null;
  (control?.matches(":disabled") ? document.getElementById("page") : control)?.focus();
}

/**
 * @param {HTMLFormElement} form
 * @returns {Promise<void>}
 */
function submit(form) {
  const fields = [...new FormData(form)].map(([name, value]) => [name, String(value)]);
  return show(`${form.getAttribute("action")}?${new URLSearchParams(fields)}`);
}

/**
 * Checks first that the result is still kept, because a failed download would not say why.
 * @param {string} url
 * @returns {Promise<void>}
 */
async function download(url) {
  const check = await fetch(url, { method: "HEAD", redirect: "error" }).catch(() => null);
  if (check?.ok) Object.assign(document.createElement("a"), { href: url, download: "" }).click();
  else await show(find("#show-table", HTMLElement).dataset["view"] ?? "");
}

/**
 * @param {{ from: string, to: string } | null} range
 * @returns {void}
 */
function zoom(range) {
  const form = find("#chart-columns", HTMLFormElement);
  find("[name=from]", HTMLInputElement, form).value = range?.from ?? "";
  find("[name=to]", HTMLInputElement, form).value = range?.to ?? "";
  submit(form);
}

output.addEventListener("click", ({ target }) => {
  const button = target instanceof Element ? target.closest("button") : null;
  if (button?.dataset["view"]) choose(button);
  else if (button?.dataset["download"]) download(button.dataset["download"]);
});
output.addEventListener("submit", (event) => {
  event.preventDefault();
  if (event.target instanceof HTMLFormElement) submit(event.target);
});
output.addEventListener("change", ({ target }) => {
  if (!(target instanceof Element)) return;
  const form = target.closest("#chart-columns");
  // Another time column has other ticks.
  if (target.id === "chart-time") zoom(null);
  else if (form instanceof HTMLFormElement) submit(form);
});
output.addEventListener("chartzoom", (event) => event instanceof CustomEvent && zoom(event.detail));
