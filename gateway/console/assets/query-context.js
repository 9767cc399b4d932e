// Works out from the text around the cursor what can be completed there.

import { nameOf, tokenize } from "./query-tokens.js";

/** @typedef {import("./query-tokens.js").Token} Token */
/** @typedef {{ database: string, table: string, alias: string | null }} TableReference */
/**
 * @typedef {object} Context
 * @property {"statement" | "database" | "table" | "expression"} expects
 * @property {string} typed The part of the name that is before the cursor, in lower case.
 * @property {boolean} isQuoted
 * @property {boolean} isInQuery Whether the statement has reached its SELECT.
 * @property {boolean} isOperand Whether a value must follow, and not an operator or a clause.
 * @property {number} start Where a suggestion starts.
 * @property {string[]} qualifiers The names and dots before it.
 * @property {string} database The current one, after each USE before the cursor.
 * @property {TableReference[]} tables Those of the statement.
 */

const BEFORE_TABLE = /^(from|join|into|using|table|stable|view|describe)$/i;
const BEFORE_DATABASE = /^(use|database)$/i;
const BEFORE_OPERAND = /^(select|distinct|where|by|having|and|or|when|then|else|[-(,+/=<>])$/i;
const CLAUSE = /^(select|from|where|by|having|limit|window|union|values|interval|range|set)$/i;

/**
 * @param {string} script
 * @param {number} cursor
 * @param {string} database That of the selector.
 * @returns {Context | null} Nothing is completed in strings, comments and numbers.
 */
export function contextAt(script, cursor, database) {
  // A quote that is being typed must not swallow the text after the cursor.
  let before = tokenize(script.slice(0, cursor));
  const last = before.at(-1);
  const current = last && last.start + last.text.length === cursor && last.kind !== "sign" ? before.pop() : undefined;
  if (current && current.kind !== "word" && !(current.kind === "quoted" && current.opener)) return null;
  before = before.filter(({ kind }) => kind !== "comment");
  before.forEach((token, index) => {
    const isUse = /^use$/i.test(token.text) && (before[index - 1]?.text ?? ";") === ";";
    if (isUse) database = nameOf(before[index + 1]) ?? database;
  });
  before = before.slice(before.findLastIndex(({ text }) => text === ";") + 1);
  const rest = script.slice(current?.opener && script[cursor] === current.opener ? cursor + 1 : cursor);
  const after = tokenize(rest).filter(({ kind }) => kind !== "comment");
  const end = after.findIndex(({ text }) => text === ";");
  /** @type {Token} */
  const gap = { kind: "sign", text: "?", start: cursor, opener: "" };
  const tables = tablesOf([...before, gap, ...after.slice(0, end < 0 ? undefined : end)], database);
  const qualifiers = [];
  while (before.at(-1)?.text === "." && nameOf(before.at(-2)) !== null) {
    qualifiers.unshift(nameOf(before.splice(-2)[0]) ?? "");
  }
  return {
    expects: expectedAt(before, before.length),
    typed: (nameOf(current) ?? "").toLowerCase(),
    isQuoted: current?.kind === "quoted",
    isInQuery: before.some(({ text }) => /^select$/i.test(text)),
    isOperand: BEFORE_OPERAND.test(before.at(-1)?.text ?? ""),
    start: current?.start ?? cursor,
    qualifiers,
    database,
    tables,
  };
}

/**
 * @param {Token[]} tokens One statement.
 * @param {number} index
 * @returns {Context["expects"]}
 */
function expectedAt(tokens, index) {
  while (/^(if|not|exists)$/i.test(tokens[index - 1]?.text ?? "") && /^(create|drop)$/i.test(tokens[0]?.text ?? "")) {
    index--;
  }
  const previous = tokens[index - 1]?.text;
  if (previous === undefined) return "statement";
  if (BEFORE_DATABASE.test(previous)) return "database";
  if (BEFORE_TABLE.test(previous) || (index === 1 && /^desc$/i.test(previous))) return "table";
  if (/^on$/i.test(previous) && /^alert$/i.test(tokens[index - 3]?.text ?? "")) return "table";
  if (previous !== ",") return "expression";
  for (let [at, depth] = [index - 1, 0]; at >= 0 && depth >= 0; at--) {
    const text = tokens[at]?.text ?? "";
    depth += Number(text === ")") - Number(text === "(");
    if (depth === 0 && CLAUSE.test(text)) return /^from$/i.test(text) ? "table" : "expression";
  }
  return "expression";
}

/**
 * @param {Token[]} tokens
 * @param {string} current
 * @returns {TableReference[]}
 */
function tablesOf(tokens, current) {
  /** @type {TableReference[]} */
  const tables = [];
  tokens.forEach((token, index) => {
    const first = nameOf(token);
    if (first === null || expectedAt(tokens, index) !== "table") return;
    const isQualified = tokens[index + 1]?.text === ".";
    const [database, table] = isQualified ? [first, nameOf(tokens[index + 2])] : [current, first];
    const next = index + (isQualified ? 3 : 1);
    const alias = nameOf(tokens[/^as$/i.test(tokens[next]?.text ?? "") ? next + 1 : next]);
    if (database && table) tables.push({ database, table, alias });
  });
  return tables;
}
