// The user's saved queries, which the server keeps in its catalog.

import { errorNotice, find, toast } from "./dom.js";
import { confirmAction } from "./forms.js";
import { editor, replaceAll } from "./query-editor.js";
import { contentOf } from "./query-result.js";
import { request } from "./request.js";

/** @typedef {{ id: string, revision: string, name: string, sql: string, database: string, dialect: string }} Saved */

const PATH = "/console/query/saved";
const NOTICE_MS = 4000;
const PREVIEW_LENGTH = 300;

const panel = find("#saved", HTMLElement);
const toggle = find("#show-saved", HTMLButtonElement);
const title = find("#open-query", HTMLElement);
const dialog = find("#name-query", HTMLDialogElement);
const nameInput = find("input", HTMLInputElement, dialog);
const dialogOutput = find("[data-output]", HTMLElement, dialog);
/**
 * The query in the editor, as it was last saved.
 * @type {Saved | null}
 */
export let openQuery = null;
/**
 * The fields that the dialog saves under a name.
 * @type {(name: string) => Partial<Saved>}
 */
let fieldsFor = (name) => ({ name });
let isRenaming = false;
let isSaving = false;

/**
 * @param {Saved | null} query
 * @returns {void}
 */
export function setOpenQuery(query) {
  openQuery = query;
  title.hidden = !query;
  title.textContent = query ? `${query.name}${query.sql === editor.value ? "" : " (edited)"}` : "";
}

/**
 * @param {string} url
 * @param {Partial<Saved>} [fields]
 * @returns {Promise<any>} The answer, or an error as a node.
 */
async function call(url, fields) {
  try {
    const response = await request(url, { fields: fields && new URLSearchParams(Object.entries(fields)) });
    return response.ok ? await response.json() : await contentOf(response);
  } catch {
    return errorNotice("The server did not answer. Try again when it is back.");
  }
}

/**
 * @param {string} name
 * @returns {Partial<Saved>} The open query under its own name, and a new one under any other.
 */
function edited(name) {
  const [database, dialect] = ["#database", "#dialect"].map((id) => find(id, HTMLSelectElement).value);
  return { ...(openQuery?.name === name ? openQuery : {}), name, sql: editor.value, database, dialect };
}

/**
 * @param {Partial<Saved>} fields
 * @param {boolean} isInEditor
 * @returns {Promise<Node | null>} An error.
 */
async function save(fields, isInEditor) {
  if (isSaving) return null;
  isSaving = true;
  /** @type {Saved | Node} */
  const saved = await call(PATH, fields);
  isSaving = false;
  if (saved instanceof Node) return saved;
  const isUpToDate = openQuery?.id === saved.id && openQuery.revision === fields.revision;
  if (isInEditor || isUpToDate) setOpenQuery(saved);
  dialog.close();
  toast(`Saved ${saved.name}.`, NOTICE_MS);
  if (!panel.hidden) await show();
  return null;
}

/**
 * @param {Saved | null} renamed Without it, the dialog saves the editor's text.
 * @returns {void}
 */
function askForName(renamed) {
  isRenaming = renamed !== null;
  fieldsFor = renamed ? (name) => ({ ...renamed, name }) : edited;
  find("h2", HTMLElement, dialog).textContent = renamed ? "Rename query" : "Save query";
  find("p", HTMLElement, dialog).textContent =
    openQuery && !renamed
      ? "Another name saves a copy."
      : "Only you can open it. Backups hold its text, so leave passwords out.";
  nameInput.value = (renamed ?? openQuery)?.name ?? "";
  dialogOutput.replaceChildren();
  dialog.showModal();
  nameInput.select();
}

/**
 * @param {Saved} query
 * @returns {Promise<void>}
 */
async function open(query) {
  const isEdited = openQuery && editor.value.trim() && openQuery.sql !== editor.value;
  if (isEdited && !(await confirmAction(`Discard your changes to ${openQuery?.name}?`, "Discard"))) return;
  setShown(false);
  document.dispatchEvent(new CustomEvent("settings", { detail: query }));
  replaceAll(query.sql);
  setOpenQuery(query);
}

/**
 * @param {Saved} query
 * @returns {Promise<void>}
 */
async function remove(query) {
  if (!(await confirmAction(`Delete the saved query ${query.name}?`, "Delete"))) return;
  const answer = await call(`${PATH}/delete`, { id: query.id });
  if (answer instanceof Node) toast(answer);
  else if (openQuery?.id === query.id) setOpenQuery(null);
  await show();
  toggle.focus();
}

/**
 * @param {Saved} query
 * @returns {HTMLElement}
 */
function item(query) {
  /** @type {(verb: string, className: string, action: (query: Saved) => void) => HTMLElement} */
  const button = (verb, className, action) => {
    const properties = { className, textContent: verb, ariaLabel: `${verb} ${query.name}` };
    const created = Object.assign(document.createElement("button"), properties);
    created.addEventListener("click", () => action(query));
    return created;
  };
  const opener = button("Open", "open", open);
  opener.replaceChildren(
    Object.assign(document.createElement("b"), { textContent: query.name }),
    Object.assign(document.createElement("code"), { textContent: query.sql.slice(0, PREVIEW_LENGTH) }),
  );
  const created = document.createElement("li");
  created.append(opener, button("Rename", "quiet", askForName), button("Delete", "quiet", remove));
  return created;
}

/** @returns {Promise<void>} */
async function show() {
  /** @type {Saved[] | Node} */
  const queries = await call(PATH);
  const other = Object.assign(document.createElement("li"), { className: "muted" });
  other.append(queries instanceof Node ? queries : "No saved queries. Write one, and choose Save.");
  const items = queries instanceof Node ? [] : queries.map(item);
  find("ol", HTMLElement, panel).replaceChildren(...(items.length ? items : [other]));
}

/**
 * @param {boolean} isShown
 * @returns {void}
 */
function setShown(isShown) {
  panel.hidden = !isShown;
  toggle.ariaExpanded = String(isShown);
  if (isShown) show();
}

toggle.addEventListener("click", () => setShown(toggle.ariaExpanded !== "true"));
find("#save", HTMLElement).addEventListener("click", () => askForName(null));
find("[type=button]", HTMLElement, dialog).addEventListener("click", () => dialog.close());
dialog.addEventListener("submit", async (event) => {
  event.preventDefault();
  dialogOutput.replaceChildren((await save(fieldsFor(nameInput.value.trim()), !isRenaming)) ?? "");
});
document.addEventListener("keydown", async (event) => {
  if (event.key !== "s" || !(event.ctrlKey || event.metaKey) || document.querySelector("dialog[open]")) return;
  event.preventDefault();
  if (!openQuery) return askForName(null);
  const error = await save(edited(openQuery.name), true);
  if (error) toast(error);
});
// An emptied editor starts a new query.
editor.addEventListener("input", () => setOpenQuery(editor.value ? openQuery : null));
