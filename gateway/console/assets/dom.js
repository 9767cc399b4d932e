// Finding and updating elements.

/**
 * Returns the first match of `selector`, which must be a `type`.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} [root]
 * @returns {T}
 */
export function find(selector, type, root = document) {
  const element = root.querySelector(selector);
  if (!(element instanceof type)) throw new Error(`the page has no ${type.name} for ${selector}`);
  return element;
}

/**
 * Parses markup that the server rendered. Never pass other text: assign it to `textContent`.
 * @param {string} markup
 * @returns {DocumentFragment}
 */
export function parse(markup) {
  const template = document.createElement("template");
  // eslint-disable-next-line no-restricted-properties -- the server has escaped every value
  template.innerHTML = markup;
  labelCells(template.content);
  return template.content;
}

/**
 * Copies the headings of each `table.records` to its cells, where the style sheet shows them on a phone.
 * @param {ParentNode} root
 * @returns {void}
 */
export function labelCells(root) {
  for (const table of root.querySelectorAll("table.records")) {
    const headings = [...table.querySelectorAll(":scope > thead th")].map((heading) => heading.textContent ?? "");
    for (const row of table.querySelectorAll(":scope > tbody > tr")) {
      if (row.children.length !== headings.length) continue;
      headings.forEach((heading, index) => row.children[index]?.setAttribute("data-label", heading));
    }
  }
}

/**
 * Gives `target` the attributes and children of `source`. Elements that stay keep their focus, selection, scroll
 * position and input. One with another `id` or `data-key` is replaced, and one with `data-keep` is left alone.
 * @param {Element} target
 * @param {Element} source
 * @returns {void}
 */
export function morph(target, source) {
  if (target.hasAttribute("data-keep") || target.isEqualNode(source)) return;
  if (target instanceof HTMLDetailsElement) source.toggleAttribute("open", target.open);
  for (const name of target.getAttributeNames()) if (!source.hasAttribute(name)) target.removeAttribute(name);
  for (const { name, value } of source.attributes) {
    if (target.getAttribute(name) !== value) target.setAttribute(name, value);
  }
  if (target.hasAttribute("data-output")) return;
  const children = [...source.childNodes];
  const keys = new Set(children.map(keyOf));
  for (const child of [...target.childNodes]) if (keyOf(child) && !keys.has(keyOf(child))) child.remove();
  const known = new Set([...target.childNodes].map(keyOf));
  let next = target.firstChild;
  for (const child of children) {
    const current = next;
    if (!current || (keyOf(child) && !known.has(keyOf(child)))) {
      target.insertBefore(child, current);
      continue;
    }
    next = current.nextSibling;
    if (current.nodeName !== child.nodeName || keyOf(current) !== keyOf(child)) current.replaceWith(child);
    else if (current instanceof Element && child instanceof Element) morph(current, child);
    else if (current.nodeValue !== child.nodeValue) current.nodeValue = child.nodeValue;
  }
  while (target.childNodes.length > children.length) target.lastChild?.remove();
}

/**
 * @param {Node} node
 * @returns {string}
 */
function keyOf(node) {
  return node instanceof Element ? (node.getAttribute("id") ?? node.getAttribute("data-key") ?? "") : "";
}

/**
 * Shows a message at the bottom of the page until the next one, or until the user dismisses it.
 * @param {Node | string} content
 * @param {number} [lifetimeMs] Without it, the message stays.
 * @returns {void}
 */
export function toast(content, lifetimeMs) {
  const box = document.createElement("div");
  const dismiss = Object.assign(document.createElement("button"), { textContent: "Dismiss", className: "quiet" });
  dismiss.addEventListener("click", () => box.remove());
  box.append(content, dismiss);
  find("#toast", HTMLElement).replaceChildren(box);
  if (lifetimeMs) setTimeout(() => box.remove(), lifetimeMs);
}

/**
 * An error that looks like those of the server.
 * @param {string} text
 * @returns {HTMLElement}
 */
export function errorNotice(text) {
  const properties = { className: "notice bad error", role: "alert", textContent: text };
  return Object.assign(document.createElement("div"), properties);
}
