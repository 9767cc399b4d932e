// The list of suggestions at the cursor.
//
// Tab inserts the marked suggestion. Enter does so only after the user has chosen one, so it never costs a line break.

import { find } from "./dom.js";
import { frame, placeOf } from "./query-colours.js";
import { contextAt } from "./query-context.js";
import { editor, insert } from "./query-editor.js";
import { arrivals, suggest } from "./query-suggestions.js";

const WINDOW_MARGIN_PX = 8;

const popup = find("#completion", HTMLElement);
const list = find("#suggestions", HTMLElement);
const database = find("#database", HTMLSelectElement);
/**
 * What is being completed. The list is hidden while nothing matches.
 * @type {{ context: import("./query-context.js").Context, cursor: number, isRequested: boolean } | null}
 */
let completing = null;
/** @type {import("./query-suggestions.js").Suggestion[]} */
let suggestions = [];
let marked = -1;
/** Whether the user has moved the mark or asked for the list. */
let isChosen = false;

/**
 * @param {boolean} isRequested By Ctrl+Space, and not by typing.
 * @returns {void}
 */
function open(isRequested) {
  close();
  const cursor = editor.selectionEnd;
  if (editor.selectionStart !== cursor || frame.matches(".plain")) return;
  const context = contextAt(editor.value, cursor, database.value);
  if (!context) return;
  const expectsName = context.isQuoted || context.qualifiers.length > 0 || /table|database/.test(context.expects);
  const isInWord = /[\p{L}\p{N}_]/u.test(editor.value.charAt(cursor)) && !context.isQuoted;
  if (!isRequested && (isInWord || !(context.typed || (expectsName && editor.value[cursor - 1] !== "\n")))) return;
  completing = { context, cursor, isRequested };
  isChosen = isRequested;
  update();
}

/** @returns {void} */
function close() {
  completing = null;
  suggestions = [];
  popup.hidden = true;
  mark(-1);
}

/** @returns {void} */
function update() {
  if (!completing) return;
  const { context, cursor, isRequested } = completing;
  const typed = editor.value.slice(context.start, cursor);
  const chosen = isChosen ? suggestions[marked]?.text : undefined;
  suggestions = suggest(context, /^[^A-Z]*[a-z][^A-Z]*$/.test(typed));
  const isWhole = suggestions.some(({ text }) => text.toLowerCase() === typed.toLowerCase());
  popup.hidden = !suggestions.length || (isWhole && !isRequested && suggestions.length === 1);
  list.replaceChildren(...suggestions.map(option));
  list.scrollTop = 0;
  place();
  const hasStart = typed !== "" || context.qualifiers.length > 0;
  const kept = suggestions.findIndex(({ text }) => text === chosen);
  mark(popup.hidden ? -1 : kept >= 0 ? kept : isRequested || (hasStart && !isWhole) ? 0 : -1);
}

/**
 * @param {import("./query-suggestions.js").Suggestion} suggestion
 * @param {number} index
 * @returns {HTMLElement}
 */
function option({ name, kind, detail }, index) {
  const item = Object.assign(document.createElement("li"), { id: `suggestion-${index}`, role: "option" });
  item.append(
    Object.assign(document.createElement("code"), { className: `sql-${kind}`, textContent: name }),
    Object.assign(document.createElement("small"), { className: "muted", textContent: detail }),
  );
  item.addEventListener("click", () => accept(index));
  return item;
}

/**
 * Puts the list below the typed text, or above it if only there is room, as above a phone's keyboard.
 * @returns {void}
 */
function place() {
  const at = completing && !popup.hidden ? placeOf(completing.context.start) : null;
  if (!at) return;
  const shown = frame.getBoundingClientRect();
  if (at.bottom < shown.top || at.top > shown.bottom) return close();
  const bottom = visualViewport ? visualViewport.offsetTop + visualViewport.height : innerHeight;
  const isAbove = at.bottom + popup.offsetHeight > bottom && at.top > popup.offsetHeight;
  const leftMax = document.documentElement.clientWidth - popup.offsetWidth - WINDOW_MARGIN_PX;
  popup.style.left = `${Math.max(Math.min(at.left - WINDOW_MARGIN_PX, leftMax), WINDOW_MARGIN_PX)}px`;
  popup.style.top = `${isAbove ? at.top - popup.offsetHeight - 2 : at.bottom + 2}px`;
}

/**
 * @param {number} index
 * @returns {void}
 */
function mark(index) {
  marked = index;
  [...list.children].forEach((item, at) => (item.ariaSelected = String(at === index)));
  const item = list.children[index];
  if (!item) return editor.removeAttribute("aria-activedescendant");
  editor.setAttribute("aria-activedescendant", item.id);
  item.scrollIntoView({ block: "nearest" });
}

/**
 * @param {number} index
 * @returns {void}
 */
function accept(index) {
  const suggestion = suggestions[index];
  if (!completing || !suggestion) return;
  const { context, cursor } = completing;
  const rest = editor.value.slice(cursor);
  const quote = context.isQuoted ? editor.value.charAt(context.start) : "";
  const replaced = quote ? (rest.startsWith(quote) ? quote : "") : (/^[\p{L}\p{N}_]*/u.exec(rest)?.[0] ?? "");
  const hasParenthesis = suggestion.kind === "function" && rest[replaced.length] === "(";
  editor.setSelectionRange(context.start, cursor + replaced.length);
  insert(hasParenthesis ? suggestion.name : suggestion.text);
  close();
}

editor.addEventListener("input", (event) => {
  const { inputType = "", data = null } = event instanceof InputEvent ? event : {};
  const isTyped = inputType === "insertCompositionText" || (inputType === "insertText" && data?.length === 1);
  if (isTyped || (inputType === "deleteContentBackward" && completing)) open(false);
  else close();
});
editor.addEventListener("keydown", (event) => {
  const { key } = event;
  const hasModifier = event.ctrlKey || event.metaKey || event.altKey || event.shiftKey;
  if (event.isComposing) return;
  if (event.ctrlKey && event.code === "Space") open(true);
  else if (popup.hidden || hasModifier)
    return /^(Enter|Escape|Arrow.*|Home|End|Page.*)$/.test(key) ? close() : undefined;
  else if (key === "Escape") close();
  else if (key === "ArrowDown" || (key === "ArrowUp" && isChosen)) {
    mark((marked + (key === "ArrowDown" ? 1 : suggestions.length - 1)) % suggestions.length);
    isChosen = true;
  } else if (marked >= 0 && (key === "Tab" || (key === "Enter" && isChosen))) accept(marked);
  else return /^(Arrow.*|Home|End|Page.*)$/.test(key) ? close() : undefined;
  event.preventDefault();
});
for (const type of ["blur", "pointerdown"]) editor.addEventListener(type, close);
// The text area keeps the focus, and a phone its keyboard.
popup.addEventListener("mousedown", (event) => event.preventDefault());
addEventListener("scroll", place, { capture: true });
addEventListener("resize", place);
arrivals.addEventListener("change", update);
