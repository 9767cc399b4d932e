// Keeps the elements with `data-live` and an `id` current: fetches the page again and applies what has changed.
// A page with only `data-live="after-actions"` is costly, and is fetched again only after one of its forms was sent.

import { find, labelCells, morph } from "./dom.js";
import { csrfToken, isMarkup, request } from "./request.js";

const PERIOD_MS = 2000;
/** A page waits up to 5 s for a node that is down, so only a longer wait is reported. */
const SLOW_MS = 7000;
const TIMEOUT_MS = 15000;

let latest = 0;
let hasProblem = false;
let updatedAt = new Date();

/**
 * Updates the live elements, and then dispatches `refreshed` on the document.
 * @returns {Promise<void>}
 */
export async function refresh() {
  const turn = ++latest;
  let problem = "";
  const slow = setTimeout(() => turn === latest && !hasProblem && report("The server is slow to answer"), SLOW_MS);
  try {
    const response = await request(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    const text = await response.text();
    if (turn !== latest) return;
    const page = new DOMParser().parseFromString(isMarkup(response) ? text : "", "text/html");
    const hasFailed = document.querySelector("#failure") !== null;
    // Another tab has logged in again, perhaps as another user.
    const isNewSession = csrfToken(page) !== null && csrfToken(page) !== csrfToken(document);
    if (isNewSession || (response.ok && hasFailed)) location.reload();
    else if (response.ok || (hasFailed && page.querySelector("#failure"))) apply(page);
    else problem = page.querySelector(".error")?.textContent ?? `The server answered with status ${response.status}`;
  } catch {
    problem = "The server does not answer";
  } finally {
    clearTimeout(slow);
  }
  if (turn === latest) report(problem);
}

/**
 * Says why the page is out of date.
 * @param {string} problem Empty if the page is current.
 * @returns {void}
 */
function report(problem) {
  hasProblem = problem !== "";
  const banner = find("#connection", HTMLElement);
  const zone = find("#zone", HTMLElement).textContent === "UTC" ? { timeZone: "UTC" } : {};
  const time = updatedAt.toLocaleTimeString("en-GB", zone);
  const text = problem && `${problem}. This page was last updated at ${time}.`;
  if (banner.textContent !== text) banner.textContent = text;
  banner.hidden = !problem;
}

/**
 * @param {Document} page
 * @returns {void}
 */
function apply(page) {
  labelCells(page);
  for (const region of document.querySelectorAll("[data-live]")) {
    const source = page.getElementById(region.id);
    if (source) morph(region, source);
  }
  updatedAt = new Date();
  document.dispatchEvent(new Event("refreshed"));
}

/** @returns {Promise<void>} */
export async function keepLive() {
  if (!document.querySelector("[data-live]:not([data-live=after-actions])")) return;
  const pause = find("#pause", HTMLButtonElement);
  pause.hidden = false;
  pause.addEventListener("click", () => (pause.ariaPressed = String(pause.ariaPressed !== "true")));
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, PERIOD_MS));
    if (!document.hidden && pause.ariaPressed !== "true" && !document.querySelector("dialog[open]")) await refresh();
  }
}
