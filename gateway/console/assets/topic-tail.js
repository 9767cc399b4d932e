// Polls the tail of a topic. The page keeps the cursor, so closing it leaves nothing behind on the server.

import { errorNotice, find, morph, parse } from "./dom.js";
import { isMarkup, request } from "./request.js";
import { Search } from "./tail-search.js";
import { TailTable } from "./tail-table.js";

const PERIOD_MS = 1000;
const TIMEOUT_MS = 60000;

class Tail {
  cursor = "";
  isPaused = false;
  hasSkipped = false;
  /** The search with which the rows up to the cursor were read. */
  searched = "";
  /** Rises when the answer to a poll in flight must be ignored. */
  turn = 0;

  /** @param {HTMLElement} panel */
  constructor(panel) {
    this.panel = panel;
    this.start = find("#tail-start", HTMLSelectElement, panel);
    this.pause = find("#tail-pause", HTMLButtonElement, panel);
    this.problems = find("#tail-problems", HTMLElement, panel);
    this.table = new TailTable(panel);
  }

  /** @returns {boolean} */
  get isRunning() {
    return !this.isPaused && document.querySelector("#pause")?.ariaPressed !== "true";
  }

  /** @returns {Promise<void>} */
  async poll() {
    const turn = ++this.turn;
    const search = this.table.search.text;
    // Another search reads from the start time again: a cursor without its positions names only that.
    const cursor = search === this.searched ? this.cursor : this.cursor.split("_", 2).join("_");
    const query = new URLSearchParams({ back: this.start.value, cursor, search });
    try {
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      const response = await request(`${this.panel.dataset["source"]}&${query}`, { signal });
      const text = await response.text();
      if (turn !== this.turn) return;
      if (!isMarkup(response)) this.fail(errorNotice(`The server answered with status ${response.status}.`));
      else if (response.ok) this.apply(parse(text), search);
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
   * @param {string} search With which it was read.
   * @returns {void}
   */
  apply(update, search) {
    if (search !== this.searched) this.clear();
    this.searched = search;
    const state = find("[data-cursor]", HTMLElement, update).dataset;
    this.cursor = state["cursor"] ?? "";
    morph(this.problems, find("#tail-problems", HTMLElement, update));
    this.hasSkipped ||= "hasSkipped" in state;
    this.table.prepend([...update.querySelectorAll("tr")], search);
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
    this.table.clear();
    this.render();
  }

  /** @returns {void} */
  render() {
    const { shown, all, isFull } = this.table.counts;
    const isSearching = this.table.search.text !== "";
    const count = shown < all ? `${shown} of ${all}` : `${isFull ? "last " : ""}${all}`;
    const rows = `${count} ${isSearching && shown === all ? "matching " : ""}${all === 1 ? "row" : "rows"}`;
    const state = [this.isRunning ? "Live" : "Paused", `${rows}, newest first`];
    if (this.hasSkipped) state.push("some were skipped");
    find("#tail-state", HTMLElement, this.panel).textContent = state.join(" · ");
    find(".tail-rows", HTMLElement, this.panel).hidden = this.table.rows.every((row) => row.tr.hidden);
    find("#tail-empty", HTMLElement, this.panel).hidden = shown > 0 || isSearching;
    find("#tail-no-match", HTMLElement, this.panel).hidden = shown > 0 || !isSearching;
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
  const search = find("#tail-search", HTMLInputElement, panel);
  search.addEventListener("input", () => {
    tail.table.filter(new Search(search.value));
    tail.render();
  });
  for (;;) {
    if (tail.isRunning && !document.hidden) await tail.poll();
    else tail.render();
    await new Promise((resolve) => setTimeout(resolve, PERIOD_MS));
  }
}
