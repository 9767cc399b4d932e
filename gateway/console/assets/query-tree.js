// The schema tree. Each branch is fetched when it is opened.

import { errorNotice, find } from "./dom.js";
import { append, editor, insert } from "./query-editor.js";
import { contentOf } from "./query-result.js";
import { request } from "./request.js";

const SEARCH_DELAY_MS = 300;

const tree = find("#tree", HTMLElement);
const searchForm = find("#schema-search", HTMLFormElement);
const search = find("input", HTMLInputElement, searchForm);
/**
 * The URLs of the open branches, which open again after a reload.
 * @type {Set<string>}
 */
const opened = new Set();
let loading = new AbortController();
let searchTimer = 0;

/**
 * Fetches list items. A failure becomes an item too.
 * @param {string} url
 * @returns {Promise<Element[]>}
 */
async function fetchItems(url) {
  const holder = document.createElement("li");
  try {
    const response = await request(url, { signal: loading.signal });
    holder.append(await contentOf(response));
    if (!response.ok) return [holder];
  } catch {
    holder.append(errorNotice("The server did not answer. Reload the schema when it is back."));
    return [holder];
  }
  return [...holder.children];
}

/**
 * Loads what new items still lack.
 * @param {Element[]} items
 * @returns {void}
 */
function complete(items) {
  for (const item of items) {
    const url = item.getAttribute("data-load");
    if (url) replace(item, url);
    for (const toggle of item.querySelectorAll("[data-branch]")) {
      if (opened.has(toggle.getAttribute("data-branch") ?? "")) setOpen(toggle, true);
    }
  }
}

/**
 * @param {Element} placeholder
 * @param {string} url
 * @returns {Promise<void>}
 */
async function replace(placeholder, url) {
  const items = await fetchItems(url);
  if (!placeholder.isConnected) return;
  const hadFocus = placeholder.contains(document.activeElement);
  placeholder.replaceWith(...items);
  if (hadFocus) items[0]?.querySelector("button")?.focus();
  complete(items);
}

/**
 * @param {Element} toggle
 * @param {boolean} isOpen
 * @returns {void}
 */
function setOpen(toggle, isOpen) {
  const url = toggle.getAttribute("data-branch") ?? "";
  const item = toggle.closest("li");
  toggle.ariaExpanded = String(isOpen);
  item?.querySelector("ul")?.remove();
  opened.delete(url);
  if (!isOpen) return;
  opened.add(url);
  const placeholder = Object.assign(document.createElement("li"), { className: "muted", textContent: "Loading…" });
  item?.appendChild(document.createElement("ul")).append(placeholder);
  replace(placeholder, url);
}

/** @returns {Promise<void>} */
export async function reloadTree() {
  clearTimeout(searchTimer);
  loading.abort();
  const { signal } = (loading = new AbortController());
  tree.ariaBusy = "true";
  const items = await fetchItems(`${tree.dataset["source"]}?${new URLSearchParams({ search: search.value.trim() })}`);
  if (signal.aborted) return;
  const isUnfolded = tree.querySelector(".fold[open]") !== null;
  tree.replaceChildren(...items);
  tree.querySelector(".fold")?.toggleAttribute("open", isUnfolded);
  tree.ariaBusy = null;
  complete(items);
}

tree.addEventListener("click", ({ target }) => {
  const button = target instanceof Element ? target.closest("button") : null;
  if (!button) return;
  const { branch, more, [find("#dialect", HTMLSelectElement).value]: text = "" } = button.dataset;
  if (branch) setOpen(button, button.ariaExpanded !== "true");
  else if (more) replace(button.closest("li") ?? button, more);
  else if (button.matches(".sample")) append(text);
  else insert(/[\w`"*]/.test(editor.value.charAt(editor.selectionStart - 1)) ? ` ${text}` : text);
});
search.addEventListener("input", () => {
  clearTimeout(searchTimer);
  searchTimer = setTimeout(reloadTree, SEARCH_DELAY_MS);
});
searchForm.addEventListener("submit", (event) => {
  event.preventDefault();
  reloadTree();
});
find("#reload-schema", HTMLElement).addEventListener("click", reloadTree);
