// Each `details.fold` stays open for the life of the browser tab, so that its pager and its forms can load a page.

/**
 * @param {Element} fold
 * @returns {string}
 */
function keyOf(fold) {
  return `tidemark.fold.${location.pathname}#${fold.id}`;
}

/** @returns {void} */
export function rememberFolds() {
  for (const fold of document.querySelectorAll("details.fold")) {
    if (sessionStorage.getItem(keyOf(fold))) fold.toggleAttribute("open", true);
  }
  /** @type {(event: Event) => void} */
  const remember = ({ target }) => {
    if (!(target instanceof HTMLDetailsElement && target.matches(".fold"))) return;
    if (target.open) sessionStorage.setItem(keyOf(target), "open");
    else sessionStorage.removeItem(keyOf(target));
  };
  // The event does not bubble.
  document.addEventListener("toggle", remember, { capture: true });
}
