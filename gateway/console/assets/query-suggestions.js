// The suggestions for a context, from the server's lists. A list is fetched when it is first needed.

import { dialect } from "./query-tokens.js";
import { request } from "./request.js";

/** @typedef {import("./query-context.js").Context} Context */
/** @typedef {[word: string, isInQueries: boolean, isCommon: boolean]} Keyword */
/** @typedef {{ keywords: Keyword[], functions: string[], columns: string[] }} Words */
/** @typedef {{ name: string, text: string, kind: string, detail: string }} Suggestion */
/** @typedef {{ names: Suggestion[], isComplete: boolean }} List */

const SUGGESTIONS_MAX = 50;
/** The most tables whose columns are fetched, and databases whose tables are, for one context. */
const SOURCES_MAX = 8;
const LIST_LIFETIME_MS = 60000;
const SEARCH_DELAY_MS = 250;
const NO_NAMES = { names: [], isComplete: true };
const KINDS = ["column", "tag", "table", "database", "child", "keyword", "function", "pseudo", "rare", "internal"];
const FIRST_WORDS =
  /^(SELECT|SHOW|INSERT|CREATE|ALTER|DROP|DELETE|DESCRIBE|EXPLAIN|USE|SET|WITH|GRANT|REVOKE|COMPACT|FLUSH|KILL)$/;

/** Fires "change" when a list has arrived. */
export const arrivals = new EventTarget();
/** @type {Words} */
let words = { keywords: [], functions: [], columns: [] };
/**
 * By URL. A list is empty while it loads.
 * @type {Map<string, { list: List, time: number }>}
 */
const lists = new Map();
/** @type {{ url: string, control: AbortController } | null} */
let search = null;

/**
 * Fetches the words of the SQL mode. If the server does not answer, those of the last mode stay.
 * @returns {Promise<Words>}
 */
export async function loadWords() {
  const mode = dialect.value;
  const loaded = await fetchJson(`/console/query/words?dialect=${mode}`);
  if (loaded && mode === dialect.value) words = loaded;
  return words;
}

/** @returns {void} */
export function forgetNames() {
  lists.clear();
}

/**
 * @param {string} url
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>} `null` after any failure, because the editor works without suggestions.
 */
function fetchJson(url, signal) {
  return request(url, { signal })
    .then((response) => (response.ok ? response.json() : null))
    .catch(() => null);
}

/**
 * @param {Record<string, string>} params
 * @returns {string}
 */
function urlOf(params) {
  return `/console/query/names?${new URLSearchParams({ dialect: dialect.value, ...params })}`;
}

/**
 * What is known of a list so far.
 * @param {Record<string, string>} params
 * @returns {List}
 */
function listOf(params) {
  const url = urlOf(params);
  const known = lists.get(url);
  if (known && Date.now() - known.time < LIST_LIFETIME_MS) return known.list;
  const entry = { list: known?.list ?? NO_NAMES, time: Date.now() };
  lists.set(url, entry);
  fetchJson(url).then((list) => {
    entry.list = list ?? NO_NAMES;
    arrivals.dispatchEvent(new Event("change"));
  });
  return entry.list;
}

/**
 * The tables whose names contain `typed`. The server reads all names for that, so only one search runs, after a pause.
 * @param {string} database
 * @param {string} typed
 * @returns {Suggestion[]}
 */
function searched(database, typed) {
  /** @type {(length: number) => string} */
  const urlAt = (length) => urlOf({ list: "tables", database, search: typed.slice(0, length) });
  let length = typed.length;
  while (length > 0 && !lists.has(urlAt(length))) length--;
  const known = lists.get(urlAt(length));
  const url = urlAt(typed.length);
  const isFresh = known && Date.now() - known.time < LIST_LIFETIME_MS;
  if (!(isFresh && (known.list.isComplete || length === typed.length)) && search?.url !== url) {
    search?.control.abort();
    const { signal } = (search = { url, control: new AbortController() }).control;
    setTimeout(async () => {
      const list = await fetchJson(url, signal);
      if (signal.aborted) return;
      search = null;
      lists.set(url, { list: list ?? { names: [], isComplete: false }, time: Date.now() });
      arrivals.dispatchEvent(new Event("change"));
    }, SEARCH_DELAY_MS);
  }
  return known?.list.names ?? [];
}

/**
 * @param {string} database
 * @param {string | null} typed Without it, only the first names of a large database.
 * @returns {Suggestion[]}
 */
function tablesOf(database, typed) {
  const [catalog, first] = ["catalog", "tables"].map((list) => listOf({ list, database }));
  const more = typed && !first?.isComplete ? searched(database, typed) : [];
  return [...(catalog?.names ?? []), ...(first?.names ?? []), ...more];
}

/**
 * @param {{ database: string, table: string }[]} tables
 * @returns {Suggestion[]}
 */
function columnsOf(tables) {
  const first = tables.slice(0, SOURCES_MAX);
  return first.flatMap(({ database, table }) => listOf({ list: "columns", database, table }).names);
}

/**
 * @param {Context} context
 * @returns {Suggestion[]}
 */
function namesFor({ expects, typed, qualifiers, database, tables }) {
  const databases = listOf({ list: "databases" }).names;
  const [first, second] = qualifiers;
  if (first !== undefined && second !== undefined) return columnsOf([{ database: first, table: second }]);
  if (first !== undefined) {
    const named = expects === "table" ? [] : tables.filter(({ table, alias }) => alias === first || table === first);
    if (named.length) return columnsOf(named);
    return databases.some(({ name }) => name === first) ? tablesOf(first, typed) : [];
  }
  if (expects === "database") return databases;
  if (expects !== "table") return expects === "expression" ? columnsOf(tables) : [];
  if (database) return [...tablesOf(database, typed), ...databases];
  const own = databases.filter(({ kind }) => kind === "database").slice(0, SOURCES_MAX);
  const qualified = own.flatMap((parent) =>
    tablesOf(parent.name, null).map((table) => ({
      ...table,
      text: `${parent.text}.${table.text}`,
      detail: `${table.detail} in ${parent.name}`,
    })),
  );
  return [...qualified, ...databases];
}

/**
 * @param {Context} context
 * @param {boolean} isLowerCase Whether the user types keywords so.
 * @returns {Suggestion[]}
 */
function wordsFor({ expects, typed, isQuoted, isInQuery, isOperand, qualifiers }, isLowerCase) {
  if (isQuoted || qualifiers.length || (!typed && (expects === "table" || expects === "database"))) return [];
  /** @type {(name: string, kind: string, detail: string, suffix?: string) => Suggestion} */
  const word = (name, kind, detail, suffix = "") => {
    const cased = isLowerCase || kind === "pseudo" ? name.toLowerCase() : name.toUpperCase();
    return { name: cased, text: cased + suffix, kind, detail };
  };
  const keywords = words.keywords.filter(([name, isInQueries]) =>
    expects === "statement" ? FIRST_WORDS.test(name) : isInQueries || !isInQuery,
  );
  const isLikely = !(isInQuery && isOperand);
  const found = keywords.map(([name, , isCommon]) => word(name, isCommon && isLikely ? "keyword" : "rare", "keyword"));
  if (expects !== "expression") return found;
  return [
    ...found,
    ...words.functions.map((name) => word(name, "function", "function", "(")),
    ...words.columns.map((name) => word(name, "pseudo", "pseudo column")),
  ];
}

/**
 * The best first: what starts with the typed text, and then the names that contain it.
 * @param {Context} context
 * @param {boolean} isLowerCase
 * @returns {Suggestion[]}
 */
export function suggest(context, isLowerCase) {
  const { typed } = context;
  /** @type {(suggestion: Suggestion) => boolean} */
  const starts = ({ name }) => name.toLowerCase().startsWith(typed);
  /** @type {(suggestion: Suggestion) => number} */
  const rank = (suggestion) => KINDS.indexOf(suggestion.kind) + (starts(suggestion) ? 0 : KINDS.length);
  const names = namesFor(context).filter(({ name }) => name.toLowerCase().includes(typed));
  const all = [...names, ...wordsFor(context, isLowerCase).filter(starts)].sort((a, b) => rank(a) - rank(b));
  const seen = new Set();
  return all.filter(({ text }) => !seen.has(text) && seen.add(text)).slice(0, SUGGESTIONS_MAX);
}
