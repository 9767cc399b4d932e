// The form of a mapping: proposes its fields from the message, and keeps its preview current.

import { errorNotice, find, parse } from "./dom.js";
import { isMarkup, request } from "./request.js";

const PAUSE_MS = 250;

/**
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function runEditor(form) {
  const fields = find("#mapping-fields", HTMLElement, form);
  const preview = find("#preview", HTMLElement, form);
  let pending = new AbortController();
  let timer = 0;
  // A proposal replaces the fields by itself only until the user has changed one.
  let isEdited = form.hasAttribute("data-is-edited");
  let wantsProposal = false;

  /** @type {(action: string, signal: AbortSignal) => Promise<{ ok: boolean, content: Node }>} */
  const post = async (action, signal) => {
    const values = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]));
    const response = await request(form.dataset[action] ?? "", { fields: values, signal });
    const text = await response.text();
    return isMarkup(response) ? { ok: response.ok, content: parse(text) } : { ok: false, content: errorNotice(text) };
  };

  /** @type {(signal: AbortSignal) => Promise<void>} */
  const update = async (signal) => {
    try {
      const proposal = wantsProposal ? await post("propose", signal) : null;
      if (proposal?.ok) fields.replaceChildren(proposal.content);
      wantsProposal = false;
      preview.replaceChildren((await post("preview", signal)).content);
    } catch {
      if (signal.aborted) return;
      preview.replaceChildren(errorNotice("The server did not answer."));
    }
    preview.ariaBusy = null;
  };

  /** @type {(pauseMs: number) => void} */
  const schedule = (pauseMs) => {
    pending.abort();
    pending = new AbortController();
    clearTimeout(timer);
    timer = setTimeout(update, pauseMs, pending.signal);
    preview.ariaBusy = "true";
    find("[data-output]", HTMLElement, form).replaceChildren();
  };

  form.addEventListener("input", ({ target }) => {
    if (!(target instanceof Element)) return;
    // A proposal keeps the database.
    const isField = fields.contains(target);
    isEdited ||= isField && target.getAttribute("name") !== "database";
    wantsProposal = !isField && !isEdited;
    schedule(PAUSE_MS);
  });
  find("#propose", HTMLElement, form).addEventListener("click", () => {
    [isEdited, wantsProposal] = [false, true];
    schedule(0);
  });
}

const form = document.querySelector("#mapping-form");
if (form instanceof HTMLFormElement) runEditor(form);

// The list of all devices follows its selectors at once. Its form is replaced when the first device appears.
document.addEventListener("change", ({ target }) => {
  if (target instanceof HTMLSelectElement && target.form?.id === "series-search") target.form.requestSubmit();
});
