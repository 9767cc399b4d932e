// The Query page's editor: a text area with line numbers.
//
// The server counts lines and characters from 1. A text area counts UTF-16 units, and its line ends are always LF.

import { find } from "./dom.js";

export const editor = find("#sql", HTMLTextAreaElement);
const numbers = find("#line-numbers", HTMLElement);

/**
 * What Run sends: the selection or else everything, and where it starts.
 * @returns {{ sql: string, line: string, column: string }}
 */
export function textToRun() {
  const { value, selectionStart, selectionEnd } = editor;
  const selection = value.slice(selectionStart, selectionEnd);
  if (!selection) return { sql: value, line: "1", column: "1" };
  const lines = value.slice(0, selectionStart).split("\n");
  return { sql: selection, line: String(lines.length), column: String([...(lines.at(-1) ?? "")].length + 1) };
}

/**
 * @param {number} line
 * @param {number} column
 * @returns {void}
 */
export function moveCursor(line, column) {
  const lines = editor.value.split("\n");
  const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  const offset = start + [...(lines[line - 1] ?? "")].slice(0, column - 1).join("").length;
  editor.setSelectionRange(offset, offset);
  // Browsers scroll to the cursor only when the text area gains the focus.
  editor.blur();
  editor.focus();
}

/**
 * Replaces the selection.
 * @param {string} text
 * @returns {void}
 */
export function insert(text) {
  editor.focus();
  // Only this deprecated call can be undone.
  if (document.execCommand("insertText", false, text)) return;
  editor.setRangeText(text, editor.selectionStart, editor.selectionEnd, "end");
  numberLines();
}

/**
 * Adds statements at the end and selects them, so that Run runs only those.
 * @param {string} sql
 * @returns {void}
 */
export function append(sql) {
  const before = editor.value;
  const separator = !before.trim() ? "" : /;\s*$/.test(before) ? (before.endsWith("\n") ? "" : "\n") : "\n;\n";
  editor.setSelectionRange(before.length, before.length);
  insert(separator + sql);
  editor.setSelectionRange(before.length + separator.length, editor.value.length);
  editor.scrollTop = editor.scrollHeight;
}

/** @returns {void} */
export function numberLines() {
  const count = editor.value.split("\n").length;
  if (numbers.dataset["count"] !== String(count)) {
    numbers.dataset["count"] = String(count);
    numbers.textContent = Array.from({ length: count }, (_, index) => index + 1).join("\n");
  }
  numbers.scrollTop = editor.scrollTop;
}

editor.addEventListener("input", numberLines);
editor.addEventListener("scroll", () => (numbers.scrollTop = editor.scrollTop));
