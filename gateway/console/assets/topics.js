// The forms of the Topics pages, and the start of the live tail.

import { find } from "./dom.js";
import { followTail } from "./topic-tail.js";

/**
 * Shows the fields whose `data-when` lists the value of the form's `[data-choice]`, and disables the others.
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function showChosenFields(form) {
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
 * The question before a reset, with its target and consequence.
 * @param {HTMLFormElement} form
 * @returns {string}
 */
function resetQuestion(form) {
  const { topic, name, to, time, vgroup, version } = Object.fromEntries(new FormData(form));
  const either = "Its consumers read everything from there on, and skip unread messages before it.";
  /** @type {Record<string, string>} */
  const targets = {
    earliest: "the earliest retained record? Its consumers read all retained messages again.",
    latest: "the end of the log? Its consumers skip all messages that they have not read.",
    time: `the first write at or after ${String(time).replace("T", " ")}? ${either}`,
    version: `version ${version} in vgroup ${vgroup}? ${either}`,
  };
  return `Reset the group ${name} on the topic ${topic} to ${targets[String(to)]}`;
}

for (const form of document.forms) {
  if (!form.querySelector("[data-choice]")) continue;
  showChosenFields(form);
  form.addEventListener("change", () => showChosenFields(form));
  // Going back to a page restores its fields without a change event.
  addEventListener("pageshow", () => showChosenFields(form));
}

const create = document.querySelector("#create");
if (create instanceof HTMLFormElement) {
  const output = find("[data-output]", HTMLElement, create);
  new MutationObserver(() => selectErrorPlace(create)).observe(output, { childList: true });
}

const reset = document.querySelector("#reset");
if (reset instanceof HTMLFormElement) {
  reset.addEventListener("submit", () => (reset.dataset["confirm"] = resetQuestion(reset)));
}

const tail = document.querySelector("#tail");
if (tail instanceof HTMLElement) followTail(tail);
