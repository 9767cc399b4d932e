// The rules pages: reads the chosen chain files, and puts the cursor at an error in the node editor.

import { errorNotice, find, toast } from "./dom.js";

/**
 * As on the command line, a file is UTF-8 unless its byte order mark says otherwise.
 * @param {Uint8Array} bytes
 * @returns {string}
 */
function encodingOf(bytes) {
  const start = [...bytes.subarray(0, 4)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  if (/^(fffe0000|0000feff)/.test(start)) throw new Error("it is UTF-32; save it as UTF-8");
  if (start.startsWith("1f8b")) throw new Error("it is compressed with gzip; decompress it with gunzip");
  if (/^([0-7].00|00[0-7].)/.test(start)) throw new Error("it is UTF-16 without a byte order mark; save it as UTF-8");
  if (start.startsWith("fffe")) return "UTF-16LE";
  return start.startsWith("feff") ? "UTF-16BE" : "UTF-8";
}

/**
 * Invalid bytes are an error and are never replaced.
 * @param {File} file
 * @param {number} bytesMax The limit for the text in UTF-8.
 * @returns {Promise<string>}
 */
async function readText(file, bytesMax) {
  if (file.size === 0) throw new Error("it is empty");
  if (file.size > 2 * bytesMax + 2) throw new Error(`it is larger than ${bytesMax >> 20} MiB; import fewer chains`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = encodingOf(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    const [valid = ""] = new TextDecoder(encoding).decode(bytes).split("\ufffd", 1);
    const lines = valid.split(/\r\n?|\n/);
    const place = `line ${lines.length}, column ${[...(lines.at(-1) ?? "")].length + 1}`;
    throw new Error(`the text is not valid ${encoding} at ${place}; save it as UTF-8`);
  }
}

/**
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function handleImport(form) {
  const chooser = find("[type=file]", HTMLInputElement, form);
  const text = find("textarea", HTMLTextAreaElement, form);
  const output = find("[data-output]", HTMLElement, form);
  // A question about replacing applies only to the input that it was asked for.
  form.addEventListener("input", () => output.querySelector("[name=agreed]") && output.replaceChildren());
  // Otherwise choosing the same file again, after correcting it, would be no change.
  chooser.addEventListener("click", () => (chooser.value = ""));
  chooser.addEventListener("change", async () => {
    const files = [...(chooser.files ?? [])];
    if (files.length === 0) return;
    text.value = "";
    output.replaceChildren();
    const texts = [];
    for (const file of files) {
      try {
        const json = await readText(file, Number(chooser.dataset["bytesMax"]));
        // The server could name only a place in the joined text.
        if (files.length > 1) JSON.parse(json);
        texts.push(json);
      } catch (error) {
        output.append(errorNotice(`Cannot read ${file.name}: ${error instanceof Error ? error.message : error}`));
        return;
      }
    }
    text.value = texts.length > 1 ? `[${texts.join(",\n")}]` : texts.join("");
  });
}

/**
 * Selects the character at a line and column, which count from 1.
 * @param {HTMLTextAreaElement} area
 * @param {number} line
 * @param {number} column
 * @returns {void}
 */
function selectPlace(area, line, column) {
  const lines = area.value.split("\n");
  const before = [...(lines[line - 1] ?? "")].slice(0, column - 1).join("");
  const offset = [...lines.slice(0, line - 1), before].join("\n").length;
  area.setSelectionRange(offset, offset + 1);
  area.focus({ preventScroll: true });
  area.scrollTop = (area.scrollHeight * (line - 1)) / lines.length - area.clientHeight / 2;
}

/**
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function handleEditor(form) {
  const output = find("[data-output]", HTMLElement, form);
  const areas = [...form.querySelectorAll("textarea")];
  new MutationObserver(() => {
    const { field, line, column } = output.querySelector("div")?.dataset ?? {};
    for (const area of areas) {
      area.ariaInvalid = String(area.name === field);
      if (area.name === field && line) selectPlace(area, Number(line), Number(column));
    }
  }).observe(output, { childList: true });

  let isSaving = false;
  form.addEventListener("submit", () => (isSaving = true));
  form.addEventListener("input", () => (isSaving = false));
  const isEdited = () => areas.some((area) => area.value !== area.defaultValue.replaceAll("\r\n", "\n"));
  addEventListener("beforeunload", (event) => {
    const isSaved = isSaving && !output.hasChildNodes();
    if (!isSaved && isEdited()) event.preventDefault();
  });
  const panel = find("#panel", HTMLElement);
  // Another change loads the page again, which would discard the edits.
  panel.addEventListener("submit", (event) => {
    if (event.target === form || !isEdited()) return;
    event.preventDefault();
    toast(errorNotice("Save the configuration first, or reload the page to discard your changes."));
  });
  document.addEventListener("refreshed", () => {
    const revision = find("#chain-status", HTMLElement).dataset["revision"];
    find("#node-stale", HTMLElement).hidden = revision === panel.dataset["revision"];
  });
}

/**
 * Keeps the form's question about the selected queue.
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function handleRootChoice(form) {
  const queues = find("select", HTMLSelectElement, form);
  form.addEventListener("submit", () => (form.dataset["confirm"] = queues.selectedOptions[0]?.dataset["confirm"]));
}

for (const form of document.forms) {
  if (form.id === "import") handleImport(form);
  if (form.id === "node") handleEditor(form);
  if (form.id === "root") handleRootChoice(form);
}
