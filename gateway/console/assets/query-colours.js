// Draws the editor's text in colour, behind the text area, whose own text is transparent.
//
// The drawing gives the text area its size and only their common frame scrolls, so the two cannot drift apart.

import { find } from "./dom.js";
import { tokenize } from "./query-tokens.js";

/**
 * What a line passes on to the next.
 * @typedef {object} State
 * @property {string} opener Of the string, name or comment that is still open.
 * @property {boolean} hasNames Whether the statement has reached its query or its lists, where most words are names.
 */
/** @typedef {{ text: string, before: State, after: State, element: HTMLElement }} Line */

/** A longer script is plain text, so that typing stays quick. */
const SCRIPT_LENGTH_MAX = 500000;
const LINES_MAX = 10000;
/** A longer line has no colours. */
const LINE_LENGTH_MAX = 5000;
const FIRST = { opener: "", hasNames: false };

export const frame = find(".editor", HTMLElement);
const editor = find("#sql", HTMLTextAreaElement);
const colours = find("#colours", HTMLElement);
/** @type {Line[]} */
let lines = [];
/**
 * For each keyword in upper case, whether it is one within a query too.
 * @type {Map<string, boolean>}
 */
let keywords = new Map();
/** @type {Set<string>} */
let functions = new Set();

/**
 * Draws everything again, with the words of another SQL mode.
 * @param {import("./query-suggestions.js").Words} words
 * @returns {void}
 */
export function setWords(words) {
  keywords = new Map(words.keywords.map(([word, isInQueries]) => [word, isInQueries]));
  for (const column of words.columns) keywords.set(column.toUpperCase(), true);
  functions = new Set(words.functions.map((name) => name.toUpperCase()));
  for (const line of lines) line.text = "\n";
  draw();
}

/**
 * Draws the lines that have changed.
 * @returns {void}
 */
export function draw() {
  let texts = editor.value.split("\n");
  if (frame.classList.toggle("plain", editor.value.length > SCRIPT_LENGTH_MAX || texts.length > LINES_MAX)) texts = [];
  let first = 0;
  while (first < texts.length && lines[first]?.text === texts[first]) first++;
  let kept = 0;
  const keptMax = Math.min(texts.length, lines.length) - first;
  while (kept < keptMax && lines.at(-1 - kept)?.text === texts.at(-1 - kept)) kept++;
  const drawn = [];
  let state = lines[first - 1]?.after ?? FIRST;
  for (let index = first; index < texts.length; index++) {
    if (index === texts.length - kept) {
      const { opener, hasNames } = lines.at(-kept)?.before ?? FIRST;
      if (opener === state.opener && hasNames === state.hasNames) break;
      kept--;
    }
    const line = drawLine(texts[index] ?? "", state);
    drawn.push(line);
    state = line.after;
  }
  const rest = lines.slice(lines.length - kept);
  for (const line of lines.slice(first, lines.length - kept)) line.element.remove();
  const added = new DocumentFragment();
  for (const line of drawn) added.append(line.element);
  colours.insertBefore(added, rest[0]?.element ?? null);
  lines = [...lines.slice(0, first), ...drawn, ...rest];
  // The text area has scrolled if the text grew before the drawing did.
  if (lines.length) editor.scrollTo(0, 0);
}

/**
 * @param {string} text
 * @param {State} before
 * @returns {Line}
 */
function drawLine(text, before) {
  const element = document.createElement("div");
  // The space keeps the opener from joining the first character of the line.
  const resumed = before.opener && `${before.opener} `;
  const tokens = tokenize(resumed + text);
  let { hasNames } = before;
  let drawnTo = 0;
  tokens.forEach((token, index) => {
    const word = token.text.toUpperCase();
    const [previous, next] = [tokens[index - 1]?.text, tokens[index + 1]?.text];
    /** @type {string} */
    let colour = token.kind === "sign" || token.kind === "word" ? "" : token.kind;
    if (token.kind === "word" && previous !== "." && next !== ".") {
      if (next === "(" && functions.has(word)) colour = "function";
      else if (hasNames ? keywords.get(word) : keywords.has(word)) colour = "keyword";
    }
    hasNames = word !== ";" && (hasNames || ["(", "SELECT", "WHEN", "WHERE"].includes(word));
    if (!colour || text.length > LINE_LENGTH_MAX) return;
    const start = Math.max(token.start - resumed.length, 0);
    const end = token.start + token.text.length - resumed.length;
    const span = Object.assign(document.createElement("span"), { className: `sql-${colour}` });
    span.textContent = text.slice(start, end);
    element.append(text.slice(drawnTo, start), span);
    drawnTo = end;
  });
  element.append(text.slice(drawnTo));
  return { text, before, after: { opener: tokens.at(-1)?.opener ?? "", hasNames }, element };
}

/**
 * Where the cursor is in the window when it is at `offset`.
 * @param {number} offset
 * @returns {DOMRect | null} A script without colours has no drawing to measure.
 */
export function placeOf(offset) {
  for (const { text, element } of lines) {
    if (offset > text.length) {
      offset -= text.length + 1;
      continue;
    }
    const nodes = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    for (let node; (node = nodes.nextNode()); offset -= node.textContent?.length ?? 0) {
      if (!node.textContent || offset > node.textContent.length) continue;
      const range = new Range();
      range.setStart(node, offset);
      range.collapse(true);
      const place = [...range.getClientRects()].at(-1);
      if (place) return place;
    }
    const { x, y, height } = element.getBoundingClientRect();
    return new DOMRect(x, y, 0, height);
  }
  return null;
}

/**
 * Scrolls the frame to the cursor.
 * @returns {void}
 */
export function showCursor() {
  const place = placeOf(editor.selectionEnd);
  if (!place) return;
  const { x, y } = frame.getBoundingClientRect();
  const { paddingLeft, paddingTop } = getComputedStyle(colours);
  const [gutter, margin] = [parseFloat(paddingLeft), parseFloat(paddingTop)];
  frame.scrollBy(
    Math.min(place.left - x - gutter, Math.max(place.right + margin - x - frame.clientWidth, 0)),
    Math.min(place.top - y - margin, Math.max(place.bottom + margin - y - frame.clientHeight, 0)),
  );
}
