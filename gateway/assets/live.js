// Keeps the elements with `data-live` and an `id` current: fetches the page again and applies what has changed.

import { find, morph } from "./dom.js";
import { isMarkup, request } from "./request.js";

const PERIOD_MS = 2000;
const TIMEOUT_MS = 15000;

let latest = 0;
let updatedAt = new Date();

/**
 * Updates the live elements, and then dispatches `refreshed` on the document.
 * @returns {Promise<void>}
 */
export async function refresh() {
  const turn = ++latest;
  let problem = "";
  try {
    const response = await request(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const text = await response.text();
    if (turn !== latest) return;
    const page = new DOMParser().parseFromString(isMarkup(response) ? text : "", "text/html");
    const hasFailed = document.querySelector("#failure") !== null;
    if (response.ok && hasFailed) location.reload();
    else if (response.ok || (hasFailed && page.querySelector("#failure"))) apply(page);
    else problem = page.querySelector(".error")?.textContent ?? `The server answered with status ${response.status}`;
  } catch {
    problem = "The server does not answer";
  }
  const banner = find("#connection", HTMLElement);
  const text = problem && `${problem}. This page shows the state of ${updatedAt.toLocaleTimeString()}.`;
  if (banner.textContent !== text) banner.textContent = text;
  banner.hidden = !problem;
}

/**
 * @param {Document} page
 * @returns {void}
 */
function apply(page) {
  for (const region of document.querySelectorAll("[data-live]")) {
    const source = page.getElementById(region.id);
    if (source) morph(region, source);
  }
  updatedAt = new Date();
  document.dispatchEvent(new Event("refreshed"));
}

/** @returns {Promise<void>} */
export async function keepLive() {
  if (!document.querySelector("[data-live]")) return;
  const pause = find("#pause", HTMLButtonElement);
  pause.hidden = false;
  pause.addEventListener("click", () => (pause.ariaPressed = String(pause.ariaPressed !== "true")));
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, PERIOD_MS));
    if (!document.hidden && pause.ariaPressed !== "true" && !document.querySelector("dialog[open]")) await refresh();
  }
}
