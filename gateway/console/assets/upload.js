// The Upload page: sends a file once, previews it after each change of the form, and imports it.

import { errorNotice, find, parse } from "./dom.js";
import { csrfToken, isMarkup, request } from "./request.js";

/** @typedef {{ markup: string, columns: string[], tags: string[], isValid: boolean }} Answer */

const PREVIEW_DELAY_MS = 400;
const TABLE_NAME_LENGTH_MAX = 60;
/** Names this page to the server, which keeps one file for each. */
const tab = crypto.getRandomValues(new Uint32Array(2)).join("-");

const chooser = find("#file", HTMLInputElement);
const drop = find("#drop", HTMLElement);
const failure = find("#upload-error", HTMLElement);
const form = find("#settings", HTMLFormElement);
const tags = find("#tags", HTMLElement);
const importButton = find("#import", HTMLButtonElement);
const status = find("#upload-status", HTMLElement);
const report = find("#report", HTMLElement);
/** The server's number for the file, once it has all of it. */
let file = "";
/** Whether the server may choose the tags, because the user has not. */
let guessesTags = true;
let shownColumns = "";
let pending = new AbortController();
let previewTimer = 0;

/**
 * Ends the upload or the preview that is running.
 * @returns {AbortSignal} That of the next one.
 */
function restart() {
  clearTimeout(previewTimer);
  pending.abort();
  importButton.disabled = true;
  return (pending = new AbortController()).signal;
}

/**
 * @param {File | undefined} chosen
 * @returns {void}
 */
function upload(chosen) {
  if (!chosen || chooser.disabled) return;
  const signal = restart();
  [file, guessesTags, form.hidden, report.hidden] = ["", true, true, true];
  failure.replaceChildren();
  if (chosen.size > Number(chooser.dataset["bytesMax"])) {
    return failure.append(errorNotice(chooser.dataset["tooLarge"] ?? ""));
  }
  find("span", HTMLElement, drop).textContent = chosen.name;
  const database = find("[name=database]", HTMLInputElement);
  database.defaultValue = database.value;
  form.reset();
  showColumns([], []);
  find("[name=table]", HTMLInputElement).value = tableName(chosen.name);
  form.hidden = false;
  status.textContent = "Uploading…";
  // Only this API reports the progress of a request's body.
  const sending = new XMLHttpRequest();
  signal.addEventListener("abort", () => sending.abort());
  sending.upload.addEventListener("progress", ({ loaded, total }) => {
    status.textContent = `Uploading… ${Math.floor((100 * loaded) / (total || 1))}%`;
  });
  sending.addEventListener("loadend", () => {
    if (signal.aborted) return;
    if (sending.status === 200) {
      file = JSON.parse(sending.responseText).file;
      return run(false);
    }
    form.hidden = true;
    const isRendered = sending.getResponseHeader("content-type")?.startsWith("text/html");
    const cause = sending.status ? `status ${sending.status}` : "no answer, or the file cannot be read";
    failure.append(isRendered ? parse(sending.responseText) : errorNotice(`The upload failed: ${cause}.`));
  });
  sending.open("POST", `/console/query/upload/file?${new URLSearchParams({ name: chosen.name, tab })}`);
  sending.setRequestHeader("x-csrf-token", csrfToken(document) ?? "none");
  sending.send(chosen);
}

/**
 * A name that needs no quotes.
 * @param {string} fileName
 * @returns {string}
 */
function tableName(fileName) {
  const stem = fileName.toLowerCase().replace(/(\.[a-z]\w*)?(\.gz)?$/, "");
  const name = (
    stem
      .normalize("NFD")
      .replace(/\p{M}/gu, "")
      .match(/[a-z\d]+/g) ?? ["upload"]
  ).join("_");
  return name.replace(/^\d/, "t_$&").slice(0, TABLE_NAME_LENGTH_MAX);
}

/**
 * @param {boolean} isImport
 * @returns {Promise<void>}
 */
async function run(isImport) {
  const signal = restart();
  if (!form.checkValidity()) return void (status.textContent = "Name a database and a table.");
  const fields = new URLSearchParams({ file, write: String(isImport), guess: String(guessesTags) });
  for (const [name, value] of new FormData(form)) fields.append(name, String(value));
  status.textContent = isImport ? "Importing…" : "Checking every line…";
  report.ariaBusy = "true";
  setLocked(isImport);
  const answer = await send(fields, signal);
  if (signal.aborted) return;
  setLocked(false);
  [report.ariaBusy, report.hidden, status.textContent] = [null, false, ""];
  report.replaceChildren(answer instanceof Node ? answer : parse(answer.markup));
  if (isImport) report.scrollIntoView({ block: "nearest" });
  if (answer instanceof Node) return void (importButton.disabled = !isImport);
  if (answer.columns.length) showColumns(answer.columns, answer.tags);
  // An import that failed can be repeated.
  importButton.disabled = answer.isValid === isImport;
  const [good, bad] = isImport ? ["Imported.", "The import stopped."] : ["", "See the preview."];
  status.textContent = answer.isValid ? good : bad;
}

/**
 * @param {URLSearchParams} fields
 * @param {AbortSignal} signal
 * @returns {Promise<Answer | Node>} A node is an error to show.
 */
async function send(fields, signal) {
  try {
    const response = await request("/console/query/upload/run", { fields, signal });
    if (response.ok) return await response.json();
    const text = await response.text();
    return isMarkup(response) ? parse(text) : errorNotice(`The server answered with status ${response.status}.`);
  } catch {
    return errorNotice("The server did not answer. An import may have written rows; repeating it is safe.");
  }
}

/**
 * @param {boolean} isLocked
 * @returns {void}
 */
function setLocked(isLocked) {
  for (const control of [chooser, ...form.querySelectorAll("input, select")]) {
    control.toggleAttribute("disabled", isLocked);
  }
}

/**
 * @param {string[]} columns
 * @param {string[]} chosenTags
 * @returns {void}
 */
function showColumns(columns, chosenTags) {
  if (shownColumns !== JSON.stringify(columns)) {
    shownColumns = JSON.stringify(columns);
    for (const select of form.querySelectorAll("select")) {
      if (select.name !== "ts") continue;
      // A choice that the file no longer has stays, so that the form shows what the error is about.
      const chosen = select.value;
      const names = new Set(chosen ? [...columns, chosen] : columns);
      select.length = 1;
      select.append(...[...names].map((name) => new Option(name, name, false, name === chosen)));
    }
    tags.replaceChildren(
      ...columns.map((value) => {
        const label = document.createElement("label");
        label.append(Object.assign(document.createElement("input"), { type: "checkbox", name: "tags", value }), value);
        return label;
      }),
    );
  }
  // As for the importer, case matters only between columns that differ in nothing else.
  const inexact = chosenTags.filter((tag) => !columns.includes(tag)).map((tag) => tag.toLowerCase());
  for (const box of tags.querySelectorAll("input")) {
    box.checked = chosenTags.includes(box.value) || inexact.includes(box.value.toLowerCase());
  }
}

chooser.addEventListener("change", () => upload(chooser.files?.[0]));
// The same file can be chosen again after it has been corrected.
chooser.addEventListener("click", () => (chooser.value = ""));
for (const type of ["dragover", "dragleave", "drop"]) {
  document.addEventListener(type, (event) => {
    if (!(event instanceof DragEvent) || !event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    drop.classList.toggle("over", type === "dragover");
    if (type === "drop") upload(event.dataTransfer.files[0]);
  });
}
form.addEventListener("input", ({ target }) => {
  if (target instanceof HTMLInputElement && target.name === "tags") guessesTags = false;
  if (target instanceof HTMLSelectElement && target.name === "encoding") {
    // The columns may get other names.
    for (const select of form.querySelectorAll("select")) if (select.name === "ts") select.value = "";
    showColumns([], []);
    guessesTags = true;
  }
  if (!file) return;
  restart();
  previewTimer = setTimeout(() => run(false), PREVIEW_DELAY_MS);
});
form.addEventListener("submit", (event) => event.preventDefault());
importButton.addEventListener("click", () => run(true));
const zones = new Set([Intl.DateTimeFormat().resolvedOptions().timeZone, "UTC", ...Intl.supportedValuesOf("timeZone")]);
find("#zones", HTMLElement).append(...[...zones].map((zone) => new Option("", zone)));
// The user may have been quicker than this script.
upload(chooser.files?.[0]);
