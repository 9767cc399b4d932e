// The forms of the Topics pages, and the start of the live tail.

import { pointAtErrors, showChosenFields } from "./fields.js";
import { followTail } from "./topic-tail.js";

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
if (create instanceof HTMLFormElement) pointAtErrors(create);

const reset = document.querySelector("#reset");
if (reset instanceof HTMLFormElement) {
  reset.addEventListener("submit", () => (reset.dataset["confirm"] = resetQuestion(reset)));
}

const tail = document.querySelector("#tail");
if (tail instanceof HTMLElement) followTail(tail);
