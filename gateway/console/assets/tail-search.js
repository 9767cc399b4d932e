// The search of the live tail. The server applies the same rules to the rows that it sends.

const TERMS_MAX = 16;

/**
 * A value of a row. Its element has no other content.
 * @typedef {{ name: string, text: string, element: Element }} Value
 */

/**
 * @param {string} term
 * @param {Value} value
 * @returns {boolean} Whether the term is `column=value` for it.
 */
function isExact(term, { name, text }) {
  return term === `${name}=${text}`.toLowerCase();
}

export class Search {
  /** @param {string} text */
  constructor(text) {
    this.terms = text.toLowerCase().split(/\s+/).filter(Boolean).slice(0, TERMS_MAX);
    this.text = this.terms.join(" ");
    const longestFirst = [...this.terms].sort((a, b) => b.length - a.length);
    const literals = longestFirst.map((term) => term.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
    this.pattern = this.text ? new RegExp(`(${literals.join("|")})`, "iu") : null;
  }

  /**
   * @param {Value[]} values
   * @returns {boolean}
   */
  matches(values) {
    return this.terms.every((term) => values.some((at) => at.text.toLowerCase().includes(term) || isExact(term, at)));
  }

  /**
   * Marks the matches in a value, and removes earlier marks.
   * @param {Value} value
   * @returns {void}
   */
  highlight(value) {
    const { text, element } = value;
    let parts = this.pattern ? text.split(this.pattern) : [text];
    if (this.terms.some((term) => isExact(term, value))) parts = ["", text];
    if (parts.length === 1 && element.childElementCount === 0) return;
    /** @type {(part: string, index: number) => Node | string} */
    const mark = (part, index) =>
      index % 2 ? Object.assign(document.createElement("mark"), { textContent: part }) : part;
    element.replaceChildren(...parts.map(mark));
  }
}
