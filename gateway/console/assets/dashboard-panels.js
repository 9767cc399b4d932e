// Loads each panel of a dashboard from its `data-source`, and again after the refresh interval.
//
// A panel's interval starts when its answer arrives, so requests never pile up. A hidden tab sends none.

import { errorNotice, find, morph, parse } from "./dom.js";
import { isMarkup, request } from "./request.js";

/** Browsers open six connections to a host, and the page needs one for itself. */
const RUNNING_MAX = 5;
/** Panels that were slow the last time leave the other connections to the quick ones. */
const SLOW_RUNNING_MAX = 2;
const SLOW_MS = 2000;
/** Longer than the server's limits on waiting and on running together. */
const TIMEOUT_MS = 45000;

/**
 * @typedef {object} State
 * @property {string} source The URL of the last request.
 * @property {number} answeredAt
 * @property {number} tookMs
 * @property {AbortController} [running]
 */

/** @type {Map<HTMLElement, State>} */
const states = new Map();
let timer = 0;

/**
 * Requests a fragment. An error of the server or the network is a fragment too.
 * @param {string} url
 * @param {AbortSignal} signal
 * @param {URLSearchParams} [fields] Makes it a POST.
 * @returns {Promise<{ status: number, content: Node }>} The status is 0 without an answer.
 */
export async function fetchFragment(url, signal, fields) {
  try {
    const limited = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
    const response = await request(url, { fields, signal: limited });
    const [status, text] = [response.status, await response.text()];
    return { status, content: isMarkup(response) ? parse(text) : errorNotice(`Status ${status}: ${text}`) };
  } catch {
    return { status: 0, content: errorNotice("The server does not answer, so this may be out of date.") };
  }
}

/**
 * Updates a panel's body in place, which keeps its scroll position and its hidden lines.
 * @param {HTMLElement} body
 * @param {{ status: number, content: Node }} answer
 * @returns {void}
 */
export function fill(body, { status, content }) {
  const [old, next] = [body.firstElementChild, document.createElement("div")];
  next.append(content);
  if (!old?.matches("div")) {
    body.replaceChildren(next);
  } else if (status === 0) {
    old.querySelector(".error")?.remove();
    old.prepend(...next.childNodes);
  } else {
    morph(old, next);
  }
  document.dispatchEvent(new Event("chartupdated"));
}

/**
 * @param {HTMLElement} panel
 * @param {State} state
 * @returns {Promise<void>}
 */
async function load(panel, state) {
  const [running, startedAt] = [new AbortController(), performance.now()];
  const body = find(".panel-body", HTMLElement, panel);
  state.running = running;
  body.ariaBusy = "true";
  const answer = await fetchFragment(state.source, running.signal);
  if (running.signal.aborted) return;
  const answeredAt = performance.now();
  Object.assign(state, { running: undefined, answeredAt, tookMs: answeredAt - startedAt });
  body.ariaBusy = null;
  if (answer.status === 409) document.dispatchEvent(new Event("dashboardchanged"));
  else fill(body, answer);
  loadPanels();
}

/**
 * Starts the panels that are due, and cancels those whose source has changed.
 * @param {{ all?: boolean }} [options] `all` makes every idle panel due.
 * @returns {void}
 */
export function loadPanels({ all = false } = {}) {
  clearTimeout(timer);
  const dashboard = find("#dashboard", HTMLElement);
  for (const [panel, state] of states) {
    if (panel.isConnected && panel.dataset["source"] === state.source) continue;
    state.running?.abort();
    states.delete(panel);
  }
  for (const panel of dashboard.querySelectorAll(".panel")) {
    if (!(panel instanceof HTMLElement) || states.has(panel)) continue;
    states.set(panel, { source: panel.dataset["source"] ?? "", answeredAt: -Infinity, tookMs: 0 });
  }
  if (all) for (const state of states.values()) state.answeredAt = -Infinity;
  if (document.hidden) return;
  const periodMs = Number(dashboard.dataset["refreshMs"]) || Number.MAX_SAFE_INTEGER;
  const running = [...states.values()].filter((state) => state.running);
  const idle = [...states].filter(([, state]) => !state.running);
  // The sort is stable, so panels that have never been loaded start from the top.
  for (const [panel, state] of idle.sort(([, a], [, b]) => a.answeredAt - b.answeredAt || 0)) {
    const waitMs = state.answeredAt + periodMs - performance.now();
    if (waitMs > 0) {
      if (periodMs < Number.MAX_SAFE_INTEGER) timer = setTimeout(loadPanels, waitMs + 1);
      return;
    }
    const slow = running.filter(({ tookMs }) => tookMs > SLOW_MS).length;
    if (running.length >= RUNNING_MAX || (state.tookMs > SLOW_MS && slow >= SLOW_RUNNING_MAX)) continue;
    running.push(state);
    void load(panel, state);
  }
}
