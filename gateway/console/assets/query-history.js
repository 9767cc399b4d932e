// The scripts that a user has run, newest first, in the browser's local storage, and the draft of this tab.

import { find } from "./dom.js";
import { confirmAction } from "./forms.js";

/** @typedef {{ sql: string, database: string, dialect: string, time: number }} Entry */
/** @typedef {Entry & { saved?: import("./query-saved.js").Saved | null }} Draft */

const ENTRIES_MAX = 100;
const SCRIPT_LENGTH_MAX = 10000;
const USER = find(".workbench", HTMLElement).dataset["user"];
const KEY = `tidemark.history.${USER}`;
const DRAFT_KEY = `tidemark.draft.${USER}`;
/** The server has not seen a draft, so this is a coarser form of its test for secrets. */
const SECRET_HINT = /pass|token|crypt|integration|source|chain|[{]|\b(md5|sha\d*|digest)\b|\bwith\s*[(]/i;

const panel = find("#history", HTMLElement);
const toggle = find("#show-history", HTMLButtonElement);

/**
 * Storage may be disabled, or hold something else.
 * @returns {Entry[]}
 */
export function readHistory() {
  try {
    /** @type {Entry[]} */
    const entries = JSON.parse(localStorage.getItem(KEY) ?? "[]");
    return entries.filter((entry) => typeof entry?.sql === "string");
  } catch {
    return [];
  }
}

/**
 * @param {Entry[]} entries
 * @returns {void}
 */
function store(entries) {
  try {
    localStorage.setItem(KEY, JSON.stringify(entries.slice(0, ENTRIES_MAX)));
  } catch {
    // The storage is full or disabled. Queries work without a history.
  }
  if (!panel.hidden) show();
}

/**
 * The caller has checked that the script holds no secret.
 * @param {Entry} entry
 * @returns {void}
 */
export function remember(entry) {
  if (entry.sql.length <= SCRIPT_LENGTH_MAX) store([entry, ...readHistory().filter(({ sql }) => sql !== entry.sql)]);
}

/**
 * Keeps the editor's text for the next visit in this tab, unless it may hold a secret.
 * @param {Draft} draft
 * @returns {void}
 */
export function saveDraft(draft) {
  try {
    sessionStorage.removeItem(DRAFT_KEY);
    const isSecret = [draft, draft.saved].some((script) => script && SECRET_HINT.test(script.sql));
    if (!isSecret) sessionStorage.setItem(DRAFT_KEY, JSON.stringify(draft));
  } catch {
    // The storage is full or disabled.
  }
}

/** @returns {Draft | null} */
export function readDraft() {
  try {
    return JSON.parse(sessionStorage.getItem(DRAFT_KEY) ?? "null");
  } catch {
    return null;
  }
}

/** @returns {void} */
function show() {
  const items = readHistory().map((entry) => {
    const button = document.createElement("button");
    const time = Object.assign(document.createElement("span"), { className: "muted" });
    time.textContent = new Date(entry.time).toLocaleString();
    button.append(Object.assign(document.createElement("code"), { textContent: entry.sql }), time);
    button.addEventListener("click", () => {
      setOpen(false);
      document.dispatchEvent(new CustomEvent("recall", { detail: entry }));
    });
    const item = document.createElement("li");
    item.append(button);
    return item;
  });
  const empty = Object.assign(document.createElement("li"), { textContent: "Run a statement, and it appears here." });
  find("ol", HTMLElement, panel).replaceChildren(...(items.length ? items : [empty]));
}

/**
 * @param {boolean} isOpen
 * @returns {void}
 */
function setOpen(isOpen) {
  panel.hidden = !isOpen;
  toggle.ariaExpanded = String(isOpen);
  if (isOpen) show();
}

toggle.addEventListener("click", () => setOpen(toggle.ariaExpanded !== "true"));
find("#clear-history", HTMLElement).addEventListener("click", async () => {
  if (await confirmAction("Remove all your scripts from this browser's history?", "Clear history")) store([]);
});
