// The Query page's editor: a text area over a drawing of its text.
//
// The server counts lines and characters from 1. A text area counts UTF-16 units, and its line ends are always LF.

import { find } from "./dom.js";
import { draw, frame, showCursor } from "./query-colours.js";

const UNWRAPPED_KEY = "tidemark.unwrapped";

export const editor = find("#sql", HTMLTextAreaElement);
const wrap = find("#wrap", HTMLInputElement);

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
  showCursor();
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
  editor.dispatchEvent(new Event("input"));
}

/**
 * Replaces the whole text, in a way that can be undone.
 * @param {string} text
 * @returns {void}
 */
export function replaceAll(text) {
  editor.select();
  insert(text);
  moveCursor(1, 1);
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
  showCursor();
}

editor.addEventListener("input", () => {
  draw();
  showCursor();
});
wrap.addEventListener("change", () => {
  frame.classList.toggle("unwrapped", !wrap.checked);
  try {
    localStorage.setItem(UNWRAPPED_KEY, String(!wrap.checked));
  } catch {
    // The storage is full or disabled, so the choice lasts for this visit.
  }
});
try {
  wrap.checked = localStorage.getItem(UNWRAPPED_KEY) !== "true";
} catch {
  // The storage is disabled.
}
frame.classList.toggle("unwrapped", !wrap.checked);
