// The table of the live tail. Its rows can come from different tables, so it has the columns of all shown rows.

import { find } from "./dom.js";
import { Search } from "./tail-search.js";

const ROWS_MAX = 500;
/** The values of further columns share the last one. */
const COLUMNS_MAX = 52;

/**
 * @param {string} tag
 * @param {string} text
 * @param {string} [className]
 * @returns {HTMLElement}
 */
function element(tag, text, className = "") {
  return Object.assign(document.createElement(tag), { textContent: text, className });
}

/** A row, an event or a note. */
class Row {
  /** @type {Map<string, import("./tail-search.js").Value>} */
  cells = new Map();
  /** The layout that its element has. */
  layout = "";

  /**
   * @param {HTMLTableRowElement} tr
   * @param {string} foundBy The search with which the server sent it.
   */
  constructor(tr, foundBy) {
    this.tr = tr;
    this.foundBy = foundBy;
    this.isNote = tr.matches(".tail-note");
    this.meta = [...tr.querySelectorAll(".tail-meta")];
    this.wide = tr.querySelector("[data-is-wide]");
    for (const cell of tr.querySelectorAll("[data-column]")) {
      const name = cell.getAttribute("data-column") ?? "";
      let key = name;
      // A query can select a name twice.
      while (this.cells.has(key)) key += " ";
      this.cells.set(key, { name, text: cell.textContent ?? "", element: cell });
    }
    const event = tr.querySelector("code");
    this.values = event ? [{ name: "", text: event.textContent ?? "", element: event }] : [...this.cells.values()];
  }

  /**
   * @param {Search} search
   * @returns {void}
   */
  filter(search) {
    // The server also searches the part of a long value that it does not send.
    this.tr.hidden = !(this.foundBy === search.text || (!this.isNote && search.matches(this.values)));
    if (!this.tr.hidden) for (const value of this.values) search.highlight(value);
  }

  /**
   * @param {string[]} columns
   * @param {boolean} hasRest Whether the table has a column for all other values.
   * @returns {void}
   */
  arrange(columns, hasRest) {
    const cells = columns.map((key) => this.cells.get(key)?.element ?? element("td", ""));
    if (hasRest || columns.length === 0) {
      const rest = element("td", "", "tail-rest");
      for (const [key, value] of this.cells) {
        if (!columns.includes(key)) rest.append(element("span", ` ${value.name}=`, "muted"), value.element);
      }
      cells.push(rest);
    }
    this.wide?.setAttribute("colspan", String(cells.length + (this.isNote ? 3 : 0)));
    this.tr.replaceChildren(...this.meta.slice(0, 1), ...(this.wide ? [this.wide] : cells), ...this.meta.slice(1));
  }
}

export class TailTable {
  /** @type {Row[]} Newest first. */
  rows = [];
  /** @type {string[]} */
  columns = [];
  layout = "";
  search = new Search("");

  /** @param {HTMLElement} panel */
  constructor(panel) {
    this.head = find("thead", HTMLTableSectionElement, panel);
    this.body = find("tbody", HTMLTableSectionElement, panel);
  }

  /** @returns {{ shown: number, all: number, isFull: boolean }} Without notes. */
  get counts() {
    const rows = this.rows.filter((row) => !row.isNote);
    const shown = rows.filter((row) => !row.tr.hidden).length;
    return { shown, all: rows.length, isFull: this.rows.length >= ROWS_MAX };
  }

  /**
   * @param {HTMLTableRowElement[]} trs Newest first.
   * @param {string} foundBy The search with which the server sent them.
   * @returns {void}
   */
  prepend(trs, foundBy) {
    const added = trs.map((tr) => new Row(tr, foundBy));
    for (const row of added) row.filter(this.search);
    this.body.prepend(...trs);
    this.rows.unshift(...added);
    for (const row of this.rows.splice(ROWS_MAX)) row.tr.remove();
    this.arrange();
  }

  /**
   * @param {Search} search
   * @returns {void}
   */
  filter(search) {
    this.search = search;
    for (const row of this.rows) row.filter(search);
    this.arrange();
  }

  /** @returns {void} */
  clear() {
    this.rows = [];
    this.body.replaceChildren();
  }

  /**
   * Columns keep their order while a shown row has them.
   * @returns {void}
   */
  arrange() {
    const shown = this.rows.filter((row) => !row.tr.hidden);
    const used = new Set(shown.flatMap((row) => [...row.cells.keys()]));
    this.columns = [...new Set([...this.columns.filter((key) => used.has(key)), ...used])].slice(0, COLUMNS_MAX);
    const hasRest = used.size > COLUMNS_MAX;
    const layout = JSON.stringify([this.columns, hasRest]);
    if (layout !== this.layout) {
      const names = used.size === 0 ? ["Event"] : [...this.columns, ...(hasRest ? ["Other columns"] : [])];
      const positions = ["Vgroup", "Version"].map((name) => element("th", name, "tail-meta number"));
      const headings = [element("th", "Received", "tail-meta"), ...names.map((name) => element("th", name))];
      const row = element("tr", "");
      row.append(...headings, ...positions);
      for (const heading of row.children) heading.setAttribute("scope", "col");
      this.head.replaceChildren(row);
      this.layout = layout;
    }
    for (const row of shown.filter((row) => row.layout !== layout)) {
      row.arrange(this.columns, hasRest);
      row.layout = layout;
    }
  }
}
