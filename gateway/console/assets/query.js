// The Query page: runs and cancels scripts, and keeps the database and the SQL mode.

import { errorNotice, find, parse, toast } from "./dom.js";
import { confirmAction } from "./forms.js";
import { draw, setWords } from "./query-colours.js";
import { append, editor, moveCursor, textToRun } from "./query-editor.js";
import "./query-completion.js";
import { readDraft, readHistory, remember, saveDraft } from "./query-history.js";
import { contentOf, showReport } from "./query-result.js";
import { openQuery, setOpenQuery } from "./query-saved.js";
import { forgetNames, loadWords } from "./query-suggestions.js";
import { statementAt } from "./query-tokens.js";
import { reloadTree } from "./query-tree.js";
import { request } from "./request.js";

/**
 * @typedef {object} Answer
 * @property {string} [question] If it is present, nothing else is, and nothing has run.
 * @property {string} markup
 * @property {string} database
 * @property {string} databaseOptions
 * @property {string} dialect
 * @property {boolean} isSecret
 * @property {boolean} hasWritten
 */

const CANCEL_RETRY_MS = 200;
/** A longer query does not fit into a URL. */
const LINK_LENGTH_MAX = 6000;
const NO_ANSWER = "The server did not answer. If the script makes changes, check them before you run it again.";
/** Names this page to the server, which keeps one running script and its results for each. */
const tab = crypto.getRandomValues(new Uint32Array(2)).join("-");

const runButton = find("#run", HTMLButtonElement);
const cancelButton = find("#cancel", HTMLButtonElement);
const database = find("#database", HTMLSelectElement);
const dialect = find("#dialect", HTMLSelectElement);
const progress = find("#progress", HTMLElement);
const output = find("#output", HTMLElement);
/**
 * The request of the running script.
 * @type {Promise<Response> | null}
 */
let running = null;

/** @returns {Promise<void>} */
async function run() {
  if (runButton.disabled) return;
  const text = editor.value;
  const fields = { ...textToRun(), database: database.value, dialect: dialect.value, tab };
  runButton.disabled = true;
  let answer = await send(fields);
  if (isAnswer(answer) && answer.question) {
    answer = (await confirmAction(answer.question, "Run")) ? await send({ ...fields, confirmed: "true" }) : null;
  }
  runButton.disabled = false;
  if (document.activeElement === document.body || document.activeElement === cancelButton) runButton.focus();
  if (answer instanceof Node) showReport(answer);
  if (!isAnswer(answer)) return;
  if (!answer.isSecret) {
    remember({ sql: fields.sql.trim(), database: fields.database, dialect: fields.dialect, time: Date.now() });
  }
  follow(answer, fields);
  showReport(parse(answer.markup));
  const error = output.querySelector(".error[data-line]");
  if (error instanceof HTMLElement && editor.value === text) {
    moveCursor(Number(error.dataset["line"]), Number(error.dataset["column"]));
  }
}

/**
 * @param {Answer | Node | null} answer
 * @returns {answer is Answer}
 */
function isAnswer(answer) {
  return answer !== null && !(answer instanceof Node);
}

/**
 * @param {Record<string, string>} fields
 * @returns {Promise<Answer | Node | null>} A node is an error to show.
 */
async function send(fields) {
  running = request("/console/query/run", { fields: new URLSearchParams(fields) });
  cancelButton.disabled = false;
  output.ariaBusy = "true";
  progress.textContent = "Running…";
  try {
    const response = await running;
    return response.ok ? await response.json() : await contentOf(response);
  } catch {
    return errorNotice(NO_ANSWER);
  } finally {
    running = null;
    cancelButton.disabled = true;
    output.ariaBusy = null;
    progress.textContent = "";
  }
}

/**
 * Applies what USE, SET and DDL have changed. A choice that the user made while the script ran stays.
 * @param {Answer} answer
 * @param {{ database: string, dialect: string }} sent
 * @returns {void}
 */
function follow(answer, sent) {
  const chosen = answer.database === sent.database ? database.value : answer.database;
  database.replaceChildren(parse(answer.databaseOptions));
  select(database, chosen);
  if (answer.dialect !== sent.dialect) select(dialect, answer.dialect);
  if (!answer.hasWritten) return;
  forgetNames();
  reloadTree();
}

/**
 * Chooses `value`, or else the first option.
 * @param {HTMLSelectElement} selector
 * @param {string} value
 * @returns {void}
 */
function select(selector, value) {
  selector.value = value;
  if (selector.selectedIndex < 0) selector.selectedIndex = 0;
  selector.dispatchEvent(new Event("change"));
}

/**
 * The request stays open, so that its answer can say what has run.
 * @returns {Promise<void>}
 */
async function cancel() {
  const script = running;
  progress.textContent = "Cancelling…";
  // This request can overtake the one that starts the script.
  while (script && script === running) {
    const status = await request("/console/query/cancel", { fields: new URLSearchParams({ tab }) })
      .then((response) => (response.ok ? response.json() : Promise.reject()))
      .catch(() => "The server did not get the cancellation. Try again.");
    if (status && script === running) progress.textContent = status;
    if (status) return;
    await new Promise((resolve) => setTimeout(resolve, CANCEL_RETRY_MS));
  }
}

/**
 * @param {{ database: string, dialect: string }} entry
 * @returns {void}
 */
function restoreSettings(entry) {
  select(database, entry.database);
  select(dialect, entry.dialect);
}

/** @returns {void} */
function addToDashboard() {
  const { value, selectionStart, selectionEnd } = editor;
  const selection = value.slice(selectionStart, selectionEnd).trim();
  const sql = selection ? selection.replace(/;$/, "") : statementAt(value, selectionStart);
  if (!sql) return toast("Write a query first.");
  const params = new URLSearchParams({ sql, database: database.value, dialect: dialect.value });
  if (params.toString().length > LINK_LENGTH_MAX) {
    sessionStorage.setItem("tidemark.panel-sql", sql);
    params.delete("sql");
  }
  location.assign(`/console/dashboards/panel?${params}`);
}

/** @returns {Promise<void>} */
async function followDialect() {
  setWords(await loadWords());
}

dialect.addEventListener("change", followDialect);
database.addEventListener("change", () => {
  find("#upload", HTMLAnchorElement).search = String(new URLSearchParams({ database: database.value }));
});
find("#add-panel", HTMLElement).addEventListener("click", addToDashboard);
find("#reload-schema", HTMLElement).addEventListener("click", forgetNames);
document.addEventListener("settings", (event) => event instanceof CustomEvent && restoreSettings(event.detail));
runButton.addEventListener("click", run);
cancelButton.addEventListener("click", cancel);
document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || document.querySelector("dialog[open]")) return;
  event.preventDefault();
  if (!event.repeat) run();
});
document.addEventListener("recall", (event) => {
  if (!(event instanceof CustomEvent)) return;
  restoreSettings(event.detail);
  append(event.detail.sql);
});
addEventListener("pagehide", () => {
  saveDraft({
    sql: editor.value,
    database: database.value,
    dialect: dialect.value,
    time: Date.now(),
    saved: openQuery,
  });
});

// A link fills the editor once, so that a reload does not undo later edits.
history.replaceState(null, "", location.pathname);
const draft = readDraft();
const last = draft ?? readHistory()[0];
if (last && !editor.value) {
  restoreSettings(last);
  editor.value = last.sql;
  setOpenQuery(draft?.saved ?? null);
} else {
  followDialect();
}
draw();
reloadTree();
