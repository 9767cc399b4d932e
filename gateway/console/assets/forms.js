// Submits each `form[method=post]` in the background, so that its input survives an error.
//
// `data-confirm` on the form or its button asks first. Markup in the response goes to the form's `[data-output]`, or
// else to the toast. A JSON response names a notice and the next page.

import { errorNotice, find, parse, toast } from "./dom.js";
import { refresh } from "./live.js";
import { isMarkup, request } from "./request.js";

const NOTICE_KEY = "tidemark.notice";
const NOTICE_MS = 10000;

/**
 * Asks a question in a modal dialog, whose default answer is no.
 * @param {string} question
 * @param {string} action The label of the confirming button.
 * @returns {Promise<boolean>}
 */
export function confirmAction(question, action) {
  const dialog = find("#confirm", HTMLDialogElement);
  find("p", HTMLElement, dialog).textContent = question;
  find("[value=confirm]", HTMLElement, dialog).textContent = action;
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "confirm"), { once: true });
  });
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} button
 * @returns {Promise<void>}
 */
async function submit(form, button) {
  // Read first: a refresh may change the form while the question is open.
  const entries = [...new FormData(form, button)];
  const url = button?.getAttribute("formaction") ?? form.getAttribute("action") ?? "";
  const question = button?.dataset["confirm"] ?? form.dataset["confirm"];
  if (question && !(await confirmAction(question, button?.textContent ?? "Confirm"))) return;
  const output = form.querySelector("[data-output]");
  /** @type {(content: Node) => void} */
  const show = (content) => {
    if (!output?.isConnected) return toast(content);
    output.replaceChildren(content);
    output.scrollIntoView({ block: "nearest" });
  };
  output?.replaceChildren();
  try {
    const fields = new URLSearchParams();
    for (const [name, value] of entries) fields.append(name, typeof value === "string" ? value : await value.text());
    const response = await request(url, { fields });
    if (isMarkup(response)) show(parse(await response.text()));
    else if (response.ok) await proceed(await response.json());
    else show(errorNotice(`The server answered with status ${response.status}: ${await response.text()}`));
  } catch {
    show(errorNotice("The server did not answer. Check whether the change was made before you try again."));
  }
}

/**
 * @param {{ location: string | null, notice: string }} reply
 * @returns {Promise<void>}
 */
async function proceed(reply) {
  if (reply.location) {
    sessionStorage.setItem(NOTICE_KEY, reply.notice);
    location.assign(reply.location);
  } else {
    await refresh();
    toast(reply.notice, NOTICE_MS);
  }
}

/** @returns {void} */
export function handleForms() {
  const notice = sessionStorage.getItem(NOTICE_KEY);
  sessionStorage.removeItem(NOTICE_KEY);
  if (notice) toast(notice, NOTICE_MS);
  /** @type {WeakSet<HTMLFormElement>} */
  const busy = new WeakSet();
  document.addEventListener("submit", async (event) => {
    const form = event.target;
    if (!(form instanceof HTMLFormElement) || form.getAttribute("method") !== "post" || event.defaultPrevented) return;
    event.preventDefault();
    if (busy.has(form)) return;
    busy.add(form);
    form.ariaBusy = "true";
    await submit(form, event.submitter);
    form.ariaBusy = null;
    busy.delete(form);
  });
}
