// Java's regular expressions, translated to JavaScript's. What has no translation is refused.

const $unsupported = (what) => $fail(`the regular expression has ${what}, which only Java supports`);
const $LINE_END = '\\n\\r\\x85\\u2028\\u2029';
// The members of a class, by the letter or the name after a backslash.
const $CLASSES = {
  __proto__: null,
  d: '0-9', w: '\\w', s: '\\t-\\r ', v: '\\n-\\r\\x85\\u2028\\u2029',
  h: '\\t \\xa0\\u1680\\u180e\\u2000-\\u200a\\u202f\\u205f\\u3000',
  Lower: 'a-z', Upper: 'A-Z', Alpha: 'a-zA-Z', Digit: '0-9', Alnum: 'a-zA-Z0-9', XDigit: '0-9a-fA-F', ASCII: '\\x00-\\x7f',
  Punct: '!-\\/:-@\\[-`\\{-~', Graph: '!-~', Print: ' -~', Blank: ' \\t', Cntrl: '\\x00-\\x1f\\x7f', Space: '\\t-\\r ',
};
const $CONTROLS = { __proto__: null, t: 9, n: 10, f: 12, r: 13, a: 7, e: 27 };
const $AT_END = `(?=(?:\\r\\n|[${$LINE_END}])?$)(?!(?<=\\r)\\n)`;
const $ANCHORS = {
  __proto__: null,
  A: '^', z: '$', Z: $AT_END, b: '\\b', B: '\\B', R: `(?:\\r\\n|[${$CLASSES.v}])`,
};
const $ESCAPE = /\\(?:[pP](?:\{\w+\}|\w)|x\{\w+\}|x\w\w|u\w{4}|0[0-3]?[0-7]{1,2}|[1-9]\d?|k<\w+>|c.|.)/suy;
const $OPERATOR = /\(\?[a-zA-Z]*(?:-[a-zA-Z]*)?[:)]|\((?:\?(?:<?[=!]|<\w+>|>))?|(?:[*+?]|\{\d+(?:,\d*)?\})[?+]?|\[\^?/y;

const $codePoint = (code) => `\\u{${code.toString(16)}}`;

class $Translator {
  constructor(pattern) {
    const quote = (_, text) => (text === undefined ? _ : Array.from(text, (c) => `\\x{${c.codePointAt(0).toString(16)}}`).join(''));
    this.pattern = pattern.replace(/\\Q(.*?)(?:\\E|$)|\\./gs, quote);
    this.at = 0;
    // The flags of each open group.
    this.groups = [''];
  }

  has(flag) {
    return this.groups.at(-1).includes(flag);
  }

  // The next escape, operator or character.
  next(operators) {
    if (this.has('x')) this.at += /^(?:\s|#.*)*/.exec(this.pattern.slice(this.at))[0].length;
    if (this.at >= this.pattern.length) return null;
    $ESCAPE.lastIndex = $OPERATOR.lastIndex = this.at;
    const match = $ESCAPE.exec(this.pattern) ?? (operators ? $OPERATOR.exec(this.pattern) : null);
    const token = match?.[0] ?? String.fromCodePoint(this.pattern.codePointAt(this.at));
    this.at += token.length;
    return token;
  }

  translate() {
    let source = '';
    for (let token; (token = this.next(true)) !== null; ) source += this.element(token);
    return source;
  }

  element(token) {
    if (token[0] === '(') return this.group(token);
    if (token[0] === '[') return this.set(token);
    if (/^([*+?]|\{\d)/.test(token)) return /.\+$/.test(token) ? $unsupported('a possessive quantifier') : token;
    if (token === ')' && this.groups.length > 1) this.groups.pop();
    if (token === ')' || token === '|' || token === '{') return token;
    if (token === '.') return this.has('s') ? '[^]' : `[^${$LINE_END}]`;
    if (token === '^') return this.has('m') ? `(?<![^${$LINE_END}])(?!$|(?<=\\r)\\n)` : '^';
    if (token === '$') return this.has('m') ? `(?![^${$LINE_END}])(?!(?<=\\r)\\n)` : $AT_END;
    if (/^\\[1-9k]/.test(token)) return this.has('i') ? `(?i:${token})` : `(?:${token})`;
    if (token[0] === '\\' && token[1] in $ANCHORS) return $ANCHORS[token[1]];
    const member = this.member(token);
    if (typeof member === 'number' && !this.has('i')) return $codePoint(member);
    return this.union(typeof member === 'number' ? [this.range(member, member)] : [member], false);
  }

  group(token) {
    if (token === '(?>') $unsupported('an atomic group');
    const [, on, off, end] = /^\(\?([a-zA-Z]*)-?([a-zA-Z]*)([:)])$/.exec(token) ?? [];
    if (end === undefined) {
      this.groups.push(this.groups.at(-1));
      return token;
    }
    if (/[^imsux]/.test(on)) $unsupported('a flag other than i, m, s, u and x');
    const flags = [...this.groups.at(-1), ...on].filter((flag) => !off.includes(flag)).join('');
    if (end === ')') this.groups.pop();
    this.groups.push(flags);
    return end === ')' ? '' : '(?:';
  }

  // The code point of one character, or else {members, isNegated}.
  member(token) {
    if (token[0] !== '\\' || token.length === 1) return token === '\\' ? $fail('the regular expression ends with \\') : token.codePointAt(0);
    const [letter, rest] = [token[1], token.slice(2).replace(/[{}]/g, '')];
    if (!/[a-zA-Z0-9]/.test(letter)) return token.codePointAt(1);
    if (letter in $CONTROLS) return $CONTROLS[letter];
    if (rest !== '' && 'xu0'.includes(letter)) return Number(`0${letter === '0' ? 'o' : 'x'}${rest}`);
    if (rest !== '' && letter === 'c') return rest.codePointAt(0) ^ 64;
    const lower = letter.toLowerCase();
    let members = lower === 'p' ? rest.length > 1 && $CLASSES[rest] : $CLASSES[lower];
    if (this.has('i') && (rest === 'Lower' || rest === 'Upper')) members = $CLASSES.Alpha;
    if (!members && lower === 'p' && /^(Is)?[A-Z][a-z]?$/.test(rest)) members = `\\p{${rest.replace(/^Is(?=.)/, '')}}`;
    return members ? { members, isNegated: letter !== lower } : $unsupported(token);
  }

  // Without the flag u, only ASCII letters have two cases.
  range(first, last) {
    let members = `${$codePoint(first)}-${$codePoint(last)}`;
    for (const [start, shift] of this.has('i') ? [[65, 32], [97, -32]] : []) {
      const [from, to] = [Math.max(first, start), Math.min(last, start + 25)];
      if (from <= to) members += `${$codePoint(from + shift)}-${$codePoint(to + shift)}`;
    }
    return { members, isNegated: false };
  }

  set(opening) {
    const parts = [];
    for (let token; (token = this.next(false)) !== ']' || parts.length === 0; ) {
      if (token === null) $fail('the regular expression has a [ that is not closed');
      if (token === '[' || (token === '&' && this.pattern[this.at] === '&')) $unsupported('a class inside a class');
      const first = this.member(token);
      let last = first;
      if (typeof first === 'number' && /^-[^\]]/.test(this.pattern.slice(this.at, this.at + 2))) {
        this.at++;
        last = this.member(this.next(false) ?? ']');
        if (typeof last !== 'number') $fail('the regular expression has a range that ends with a class');
      }
      parts.push(typeof first === 'number' ? this.range(first, last) : first);
    }
    return this.union(parts, opening === '[^');
  }

  union(parts, isNegated) {
    const included = parts.filter((part) => !part.isNegated).map((part) => part.members).join('');
    const others = parts.filter((part) => part.isNegated).map((part) => `|[^${part.members}]`).join('');
    const any = `(?:[${included}]${others})`;
    const source = others === '' ? `[${isNegated ? '^' : ''}${included}]` : isNegated ? `(?:(?!${any})[^])` : any;
    return this.has('i') && this.has('u') ? `(?i:${source})` : source;
  }
}

const $compiled = { whole: new Map(), first: new Map(), all: new Map() };

// `use` is a key of $compiled.
function $regex(pattern, use) {
  const cache = $compiled[use];
  let regex = cache.get(pattern);
  if (regex === undefined) {
    const source = new $Translator($string(pattern)).translate();
    regex = new RegExp(source, use === 'all' ? 'gu' : 'u');
    if (use === 'whole') regex = new RegExp(`^(?:${source})$`, 'u');
    if (cache.size >= 32) cache.clear();
    cache.set(pattern, regex);
  }
  return regex;
}

function $checkPattern(pattern, line, column) {
  try {
    $regex(pattern, 'all');
  } catch (error) {
    throw `line ${line}, column ${column}: ${error.name === 'SyntaxError' ? 'invalid regular expression: ' : ''}${error.message}`;
  }
}

const $matches = (text, pattern) => $regex(pattern, 'whole').test($text(text));

// Java's split: groups are not included, and without a limit, empty parts at the end are dropped.
function $split(text, pattern, limit) {
  const parts = [];
  let start = 0;
  for (const match of text.matchAll($regex(pattern, 'all'))) {
    if (limit > 0 && parts.length === limit - 1) break;
    if (match.index === 0 && match[0] === '') continue;
    parts.push(text.slice(start, match.index));
    start = match.index + match[0].length;
  }
  parts.push(text.slice(start));
  while (limit === 0 && text !== '' && parts.at(-1) === '') parts.pop();
  return parts;
}

// Converts Java's replacement syntax.
const $replacement = (text) =>
  $string(text).replace(/\\(.)|\$0|\$\{(\w+)\}/gs, (_, escaped, name) =>
    name ? `$<${name}>` : escaped === '$' ? '$$' : (escaped ?? '$&'));
