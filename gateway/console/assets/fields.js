// Fields of a form that depend on a choice, or that an error points at.

import { find } from "./dom.js";

/**
 * Shows the fields whose `data-when` lists the value of the form's `[data-choice]`, and disables the others.
 * @param {HTMLFormElement} form
 * @returns {void}
 */
export function showChosenFields(form) {
  const choice = find("[data-choice]", HTMLSelectElement, form).value;
  for (const field of form.querySelectorAll("[data-when]")) {
    const isShown = field.getAttribute("data-when")?.split(" ").includes(choice) ?? false;
    field.toggleAttribute("hidden", !isShown);
    for (const control of field.querySelectorAll("[name]")) control.toggleAttribute("disabled", !isShown);
  }
}

/**
 * Selects the text at which the form's error points.
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function selectErrorPlace(form) {
  const place = form.querySelector(".error[data-line]");
  const editor = form.querySelector("textarea:enabled");
  if (!(place instanceof HTMLElement && editor instanceof HTMLTextAreaElement)) return;
  const lines = editor.value.split("\n").slice(0, Number(place.dataset["line"]));
  // The server counts characters, and a selection counts UTF-16 units.
  const before = [...(lines.pop() ?? "")].slice(0, Number(place.dataset["column"]) - 1).join("");
  const start = [...lines, before].join("\n").length;
  const word = /^([\p{L}\p{N}_]+|\S)?/u.exec(editor.value.slice(start))?.[0] ?? "";
  editor.focus();
  editor.setSelectionRange(start, start + word.length);
}

/**
 * Calls `selectErrorPlace` whenever the form's output changes.
 * @param {HTMLFormElement} form
 * @returns {void}
 */
export function pointAtErrors(form) {
  const output = find("[data-output]", HTMLElement, form);
  new MutationObserver(() => selectErrorPlace(form)).observe(output, { childList: true });
}
