// Polls the tail of a topic. The page keeps the cursor, so closing it leaves nothing behind on the server.

import { errorNotice, find, morph, parse } from "./dom.js";
import { isMarkup, request } from "./request.js";

const PERIOD_MS = 1000;
const TIMEOUT_MS = 60000;
const ROWS_MAX = 500;

class Tail {
  cursor = "";
  isPaused = false;
  hasSkipped = false;
  /** Rises when the answer to a poll in flight must be ignored. */
  turn = 0;

  /** @param {HTMLElement} panel */
  constructor(panel) {
    this.panel = panel;
    this.start = find("#tail-start", HTMLSelectElement, panel);
    this.pause = find("#tail-pause", HTMLButtonElement, panel);
    this.problems = find("#tail-problems", HTMLElement, panel);
    this.head = find("thead", HTMLTableSectionElement, panel);
    this.body = find("tbody", HTMLTableSectionElement, panel);
  }

  /** @returns {boolean} */
  get isRunning() {
    return !this.isPaused && document.querySelector("#pause")?.ariaPressed !== "true";
  }

  /** @returns {Promise<void>} */
  async poll() {
    const turn = ++this.turn;
    const query = new URLSearchParams({ back: this.start.value, cursor: this.cursor });
    try {
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      const response = await request(`${this.panel.dataset["source"]}&${query}`, { signal });
      const text = await response.text();
      if (turn !== this.turn) return;
      if (!isMarkup(response)) this.fail(errorNotice(`The server answered with status ${response.status}.`));
      else if (response.ok) this.apply(parse(text));
      else this.fail(find(".error", HTMLElement, parse(text)));
    } catch {
      this.fail(errorNotice("The server does not answer. The tail continues when it does."));
    }
  }

  /**
   * @param {HTMLElement} error
   * @returns {void}
   */
  fail(error) {
    if (this.problems.textContent !== error.textContent) this.problems.replaceChildren(error);
  }

  /**
   * @param {DocumentFragment} update
   * @returns {void}
   */
  apply(update) {
    const state = find("[data-cursor]", HTMLElement, update).dataset;
    this.cursor = state["cursor"] ?? "";
    morph(this.problems, find("#tail-problems", HTMLElement, update));
    const head = find("thead", HTMLElement, update);
    if (head.hasChildNodes() && !head.isEqualNode(this.head)) {
      // The rows of a reloaded topic do not fit the old columns.
      if (this.head.hasChildNodes()) this.body.replaceChildren();
      morph(this.head, head);
    }
    this.hasSkipped ||= "hasSkipped" in state;
    this.body.prepend(...find("tbody", HTMLElement, update).children);
    while (this.body.rows.length > ROWS_MAX) this.body.deleteRow(-1);
    this.render();
  }

  /**
   * @param {boolean} isPaused
   * @returns {void}
   */
  setPaused(isPaused) {
    this.isPaused = isPaused;
    this.turn++;
    this.render();
  }

  /** @returns {void} */
  clear() {
    this.hasSkipped = false;
    this.body.replaceChildren();
    this.render();
  }

  /** @returns {void} */
  render() {
    const count = this.body.querySelectorAll("tr:not(.tail-note)").length;
    const rows = `${this.body.rows.length < ROWS_MAX ? "" : "last "}${count} ${count === 1 ? "row" : "rows"}`;
    const state = [this.isRunning ? "Live" : "Paused", `${rows}, newest first`];
    if (this.hasSkipped) state.push("some were skipped");
    find("#tail-state", HTMLElement, this.panel).textContent = state.join(" · ");
    find(".tail-rows", HTMLElement, this.panel).hidden = this.body.rows.length === 0;
    find(".empty", HTMLElement, this.panel).hidden = count > 0;
    this.pause.textContent = this.isPaused ? "Resume tail" : "Pause tail";
  }
}

/**
 * Runs the tail in `panel` for as long as the page is open.
 * @param {HTMLElement} panel
 * @returns {Promise<void>}
 */
export async function followTail(panel) {
  const tail = new Tail(panel);
  tail.pause.addEventListener("click", () => tail.setPaused(!tail.isPaused));
  find("#tail-clear", HTMLButtonElement, panel).addEventListener("click", () => tail.clear());
  tail.start.addEventListener("change", () => {
    tail.cursor = "";
    tail.clear();
    tail.setPaused(false);
    tail.poll();
  });
  for (;;) {
    if (tail.isRunning && !document.hidden) await tail.poll();
    else tail.render();
    await new Promise((resolve) => setTimeout(resolve, PERIOD_MS));
  }
}
