// Divides SQL text into tokens, for colours and completion. Only the server's lexer decides what a script means.

import { find } from "./dom.js";

/**
 * @typedef {object} Token
 * @property {"comment" | "string" | "quoted" | "number" | "word" | "sign"} kind
 * @property {string} text
 * @property {number} start
 * @property {string} opener What opened it, if the text ends before it is closed.
 */

export const dialect = find("#dialect", HTMLSelectElement);

const START = /(--.*)|(\/\*|[eE]'|['"`]|\$\$)|(\.?\d(?:[eE][-+]\d|[\w.])*)|([\p{L}_][\p{L}\p{N}\p{M}_]*)|\S/gu;

/**
 * @param {string} text
 * @returns {Token[]}
 */
export function tokenize(text) {
  const isStandard = dialect.value === "standard";
  /** @type {Token[]} */
  const tokens = [];
  START.lastIndex = 0;
  for (let match; (match = START.exec(text));) {
    const [found, comment, opener, number, word] = match;
    const start = match.index;
    if (opener && (isStandard || opener !== "$$")) {
      const end = endOf(text, opener, START.lastIndex, isStandard);
      const isName = opener === "`" || (opener === '"' && isStandard);
      const kind = opener === "/*" ? "comment" : isName ? "quoted" : "string";
      START.lastIndex = end ?? text.length;
      tokens.push({ kind, text: text.slice(start, START.lastIndex), start, opener: end ? "" : opener });
    } else {
      const kind = comment ? "comment" : number ? "number" : word ? "word" : "sign";
      tokens.push({ kind, text: found, start, opener: "" });
    }
  }
  return tokens;
}

/**
 * @param {string} text
 * @param {string} opener
 * @param {number} from
 * @param {boolean} isStandard
 * @returns {number | null} The offset after the closing quote or the end of the comment.
 */
function endOf(text, opener, from, isStandard) {
  const closer = opener === "/*" ? "*/" : opener.replace(/^e/i, "");
  const isQuote = closer.length === 1;
  const hasEscapes = isQuote && closer !== "`" && (!isStandard || opener !== closer);
  for (let at = from; at < text.length; at++) {
    if (hasEscapes && text[at] === "\\") at++;
    else if (!text.startsWith(closer, at)) continue;
    else if (isQuote && text[at + 1] === closer) at++;
    else return at + closer.length;
  }
  return null;
}

/**
 * The name that a token stands for. Without quotes it is in lower case.
 * @param {Token | undefined} token
 * @returns {string | null}
 */
export function nameOf(token) {
  if (token?.kind === "word") return token.text.toLowerCase();
  if (token?.kind !== "quoted") return null;
  const quote = token.text.charAt(0);
  return token.text.slice(1, token.opener ? undefined : -1).replaceAll(quote + quote, quote);
}

/**
 * The statement at `offset`, or else the last one before it.
 * @param {string} script
 * @param {number} offset
 * @returns {string}
 */
export function statementAt(script, offset) {
  let [found, start, end] = ["", -1, 0];
  for (const token of tokenize(script)) {
    if (token.text === ";") {
      if (start >= 0) found = script.slice(start, end);
      start = -1;
    } else if (token.kind !== "comment") {
      if (start < 0 && found && token.start > offset) return found;
      if (start < 0) start = token.start;
      end = token.start + token.text.length;
    }
  }
  return start < 0 ? found : script.slice(start, end);
}
