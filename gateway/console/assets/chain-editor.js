// The page of a chain: searches the node types, and starts a connection when a node is dragged onto another.

import { find } from "./dom.js";

/**
 * @param {HTMLInputElement} search
 * @returns {void}
 */
function handlePalette(search) {
  const links = [...find("#palette", HTMLElement).querySelectorAll("a")];
  search.addEventListener("input", () => {
    const words = search.value.toLowerCase().split(/\s+/);
    for (const link of links) link.hidden = !words.every((word) => link.text.toLowerCase().includes(word));
  });
  search.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    const shown = links.filter((link) => !link.hidden);
    const typed = search.value.trim().toLowerCase();
    (shown.find((link) => link.querySelector("strong")?.textContent === typed) ?? shown[0])?.click();
  });
}

/**
 * @param {Event} event
 * @returns {HTMLAnchorElement | null}
 */
function nodeOf({ target }) {
  return target instanceof Element ? target.closest("a.graph-node") : null;
}

/**
 * A drop opens the dragged node with the other one as its target, so that the user only chooses the relation.
 * @param {Element} graph
 * @returns {void}
 */
function handleDragging(graph) {
  let from = "";
  graph.addEventListener("dragstart", (event) => (from = nodeOf(event)?.href ?? ""));
  graph.addEventListener("dragend", () => (from = ""));
  graph.addEventListener("dragover", (event) => {
    const to = nodeOf(event);
    if (from && to && to.href !== from) event.preventDefault();
  });
  graph.addEventListener("drop", (event) => {
    const to = nodeOf(event);
    if (!from || !to) return;
    event.preventDefault();
    const url = new URL(from);
    url.searchParams.set("to", new URL(to.href).searchParams.get("node") ?? "");
    location.assign(url);
  });
}

const search = document.querySelector("#type-search");
if (search instanceof HTMLInputElement) handlePalette(search);
const graph = document.querySelector("#chain-graph[data-is-editable]");
if (graph) handleDragging(graph);
// Before the load, the browser would move the focus to the panel that the URL names.
addEventListener("load", () => {
  const next = document.querySelector("#connect[data-is-wanted] [name=relation], #type-search");
  // On a phone, the keyboard would cover the list.
  if (next instanceof HTMLElement && matchMedia("(pointer: fine)").matches) next.focus();
});
