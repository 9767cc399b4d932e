// TBEL's operators, members and conversions. A map is an object, a list is an array, and undefined counts as null.

class $Entry {
  constructor(key, value) {
    this.key = key;
    this.value = value;
  }
}

const $isList = Array.isArray;
const $isMap = (x) => typeof x === 'object' && x !== null && Object.getPrototypeOf(x) === Object.prototype;

function $kind(x) {
  if (x == null) return 'null';
  if (typeof x !== 'object') return typeof x;
  return $isList(x) ? 'list' : x instanceof Date ? 'date' : x instanceof $Entry ? 'entry' : 'map';
}

function $fail(problem) {
  throw new Error(problem);
}

const $wrongType = (x, expected) => $fail(`expected ${expected}, found ${$kind(x)}`);
const $test = (x) => (typeof x === 'boolean' ? x : $wrongType(x, 'a boolean'));
const $isNumeric = (x) =>
  typeof x === 'number' || (typeof x === 'string' && /^-?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$/.test(x));
const $number = (x) => (typeof x === 'number' ? x : $isNumeric(x) ? Number(x) : $wrongType(x, 'a number'));
const $integer = (x) => (Number.isInteger($number(x)) ? Number(x) : $fail('expected an integer'));
const $list = (x) => ($isList(x) ? x : $wrongType(x, 'a list'));
const $string = (x) => (x == null || typeof x === 'object' ? $wrongType(x, 'a string') : String(x));
const $entries = (map) => Object.keys(map).map((key) => new $Entry(key, map[key]));
const $isoText = (date) => date.toISOString().replace('.000Z', 'Z');
Date.prototype.toJSON = function () {
  return $isoText(this);
};

// Java's toString.
function $text(x) {
  switch ($kind(x)) {
    case 'null': return 'null';
    case 'list': return `[${x.map($text).join(', ')}]`;
    case 'map': return `{${$entries(x).map($text).join(', ')}}`;
    case 'entry': return `${x.key}=${$text(x.value)}`;
    case 'date': return $fail('convert a date with toISOString() or getTime()');
    default: return String(x);
  }
}

// The shortest decimal that identifies the 32-bit float, as Java prints it.
function $float(x) {
  const exact = Math.fround(x);
  for (let digits = 1; digits <= 9; digits++) {
    const short = Number(exact.toPrecision(digits));
    if (Math.fround(short) === exact) return short;
  }
  return exact;
}

function $truth(x) {
  if (typeof x === 'string') return !['false', 'no', 'off', '0', ''].includes(x.toLowerCase());
  return typeof x === 'number' ? x > 0 : $test(x);
}

function $convert(type, x) {
  if (x == null) return null;
  switch (type) {
    case 'byte': return ($number(x) << 24) >> 24;
    case 'short': return ($number(x) << 16) >> 16;
    case 'int': return $number(x) | 0;
    case 'long': return Math.trunc($number(x));
    case 'float': return $float($number(x));
    case 'double': return $number(x);
    case 'boolean': return $truth(x);
    case 'string': return $text(x);
    default: return x;
  }
}

// Java's equals.
function $same(a, b) {
  if (a === b) return true;
  const kind = $kind(a);
  if (kind !== $kind(b)) return false;
  switch (kind) {
    case 'null': return true;
    case 'date': return a.getTime() === b.getTime();
    case 'list': return a.length === b.length && a.every((item, i) => $same(item, b[i]));
    case 'map':
    case 'entry': {
      const keys = Object.keys(a);
      return keys.length === Object.keys(b).length && keys.every((k) => Object.hasOwn(b, k) && $same(a[k], b[k]));
    }
    default: return false;
  }
}

function $eq(a, b) {
  if (a == null || b == null) return a == null && b == null;
  if (typeof a === typeof b) return a === b || (typeof a === 'object' && $same(a, b));
  if (typeof a === 'boolean' || typeof b === 'boolean') return $truth(a) === $truth(b);
  return $isNumeric(a) && $isNumeric(b) && Number(a) === Number(b);
}

// Whether JavaScript's comparison applies. Every comparison with null is false.
function $ordered(a, b) {
  if (a == null || b == null) return false;
  if (typeof a === typeof b ? typeof a !== 'object' : $isNumeric(a) && $isNumeric(b)) return true;
  return $fail(`cannot compare ${$kind(a)} with ${$kind(b)}`);
}

function $add(a, b) {
  if (typeof a === 'number' && typeof b === 'number') return a + b;
  return $isList(a) ? a.concat($isList(b) ? b : [b]) : $text(a) + $text(b);
}

const $ne = (a, b) => !$eq(a, b);
const $lt = (a, b) => $ordered(a, b) && a < b;
const $le = (a, b) => $ordered(a, b) && a <= b;
const $gt = (a, b) => $ordered(a, b) && a > b;
const $ge = (a, b) => $ordered(a, b) && a >= b;
const $sub = (a, b) => $number(a) - $number(b);
const $mul = (a, b) => $number(a) * $number(b);
const $div = (a, b) => $number(a) / $number(b);
const $mod = (a, b) => $number(a) % $number(b);
const $pow = (a, b) => $number(a) ** $number(b);

// Bit operations use 32 bits, unless an operand is a long.
const $isInt = (x) => (x | 0) === x;
const $big = (x) => BigInt($integer(x));
function $long(big) {
  const value = BigInt.asIntN(64, big);
  return BigInt(Number(value)) === value ? Number(value) : $fail('the result would lose bits beyond 2^53');
}
const $and = (a, b) => ($isInt(a) && $isInt(b) ? a & b : $long($big(a) & $big(b)));
const $or = (a, b) => ($isInt(a) && $isInt(b) ? a | b : $long($big(a) | $big(b)));
const $xor = (a, b) => ($isInt(a) && $isInt(b) ? a ^ b : $long($big(a) ^ $big(b)));
const $shl = (a, b, isLong) => (!isLong && $isInt(a) ? a << $integer(b) : $long($big(a) << ($big(b) & 63n)));
const $shr = (a, b, isLong) => (!isLong && $isInt(a) ? a >> $integer(b) : $long($big(a) >> ($big(b) & 63n)));
const $ushr = (a, b, isLong) =>
  !isLong && $isInt(a) ? (a >>> $integer(b)) | 0 : $long(BigInt.asUintN(64, $big(a)) >> ($big(b) & 63n));

function $contains(whole, part) {
  if (typeof whole === 'string') return whole.includes($text(part));
  return $isList(whole) ? whole.some((item) => $same(item, part)) : $isMap(whole) && Object.hasOwn(whole, part);
}

// Refuses Java syntax to which JavaScript would give another meaning.
function $regex(pattern, flags) {
  const source = $string(pattern);
  if (/\\[AEGHPQRVXZaehpvz]|\[[^\]]*(&&|\[)/.test(source.replace(/\\[^A-Za-z]/g, '.'))) {
    $fail('the regular expression uses syntax that only Java has');
  }
  return new RegExp(source, flags);
}

const $matches = (text, pattern) => $regex(`^(?:${$string(pattern)})$`).test($text(text));
const $unlessNull = (x, rest) => (x == null ? null : rest(x));
const $get = (map, key) => (Object.hasOwn(map, key) ? map[key] : null);

// An index below `end`.
function $position(index, end) {
  const position = $integer(index);
  return position >= 0 && position < end ? position : $fail(`index ${position} is out of bounds`);
}

function $member(x, name) {
  if (typeof x === 'object' && x !== null && Object.hasOwn(x, name)) return x[name];
  if ($isMap(x)) return name === 'size' ? Object.keys(x).length : null;
  if ($isList(x) || typeof x === 'string') {
    if (name === 'length' || name === 'size') return x.length;
    if (name === 'empty') return x.length === 0;
  }
  return $fail(`cannot read ${name} of ${$kind(x)}`);
}

function $index(x, key) {
  if ($isList(x) || typeof x === 'string') return x[$position(key, x.length)];
  return $isMap(x) ? $get(x, $text(key)) : $wrongType(x, 'a list or a map');
}

// A map holds no null: storing one removes the key.
function $assign(x, key, value) {
  if ($isList(x)) return (x[$position(key, x.length)] = value);
  if (!$isMap(x)) $wrongType(x, 'a list or a map');
  if (value == null) delete x[$text(key)];
  else Object.defineProperty(x, $text(key), { value, writable: true, enumerable: true, configurable: true });
  return value;
}

function $update(x, key, change, isPostfix) {
  const old = $index(x, key);
  const value = $assign(x, key, change(old));
  return isPostfix ? old : value;
}

function $map(keysAndValues) {
  const map = {};
  for (let i = 0; i < keysAndValues.length; i += 2) $assign(map, keysAndValues[i], keysAndValues[i + 1]);
  return map;
}

function $dropNulls(root) {
  for (const pending = [root]; pending.length > 0; ) {
    const x = pending.pop();
    if (typeof x !== 'object' || x === null) continue;
    for (const key of Object.keys(x)) {
      if (x[key] === null && !$isList(x)) delete x[key];
      else pending.push(x[key]);
    }
  }
  return root;
}

function* $count(last) {
  for (let i = 1; i <= last; i++) yield i;
}

function $items(x) {
  if ($isList(x)) return x;
  if (typeof x === 'string') return x.split('');
  return $isMap(x) ? $entries(x) : Number.isInteger(x) ? $count(x) : $wrongType(x, 'a list or a map');
}
