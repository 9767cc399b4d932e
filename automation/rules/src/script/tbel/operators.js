// TBEL's members, comparisons and conversions. A map is an object, a list is an array, and undefined counts as null.

class $Entry {
  constructor(key, value) {
    this.key = key;
    this.value = value;
  }
}

// By the kind of value. methods.js fills it.
const $methods = {};
const $isList = Array.isArray;
const $isMap = (x) => typeof x === 'object' && x !== null && Object.getPrototypeOf(x) === Object.prototype;

function $kind(x) {
  if (x == null) return 'null';
  if (typeof x !== 'object') return typeof x === 'bigint' ? 'number' : typeof x;
  if ($isList(x)) return 'list';
  return x instanceof $Whole ? 'number' : x instanceof Date ? 'date' : x instanceof $Entry ? 'entry' : 'map';
}

function $fail(problem) {
  throw new Error(problem);
}

const $wrongType = (x, expected) => $fail(`expected ${expected}, found ${$kind(x)}`);
const $test = (x) => (typeof x === 'boolean' ? x : $wrongType(x, 'a boolean'));
const $list = (x) => ($isList(x) ? x : $wrongType(x, 'a list'));
const $string = (x) => (x == null || typeof $plain(x) === 'object' ? $wrongType(x, 'a string') : String(x));
const $entries = (map) => Object.keys(map).map((key) => new $Entry(key, map[key]));
const $isoText = (date) => date.toISOString().replace('.000Z', 'Z');
Date.prototype.toJSON = function () {
  return $isoText(this);
};

// Java's toString.
function $text(x) {
  if (typeof x === 'string') return x;
  switch ($kind(x)) {
    case 'null': return 'null';
    case 'list': return `[${x.map($text).join(', ')}]`;
    case 'map': return `{${$entries(x).map($text).join(', ')}}`;
    case 'entry': return `${x.key}=${$text(x.value)}`;
    case 'date': return $fail('convert a date with toISOString() or getTime()');
    // From 10^7 on, Java writes an exponent. Plain digits can still be read as a time.
    default: return String(x) + (x.constructor === $Whole && !$isLegacy && Math.abs(x) < 1e7 ? '.0' : '');
  }
}

// Equal numbers are the same key.
const $key = (x) => (typeof x === 'string' ? x : x instanceof $Whole ? String(x) : $text(x));

function $truth(x) {
  if (typeof x === 'string') return !['false', 'no', 'off', '0', ''].includes(x.toLowerCase());
  return $kind(x) === 'number' ? x > 0 : $test(x);
}

function $convert(type, x) {
  if (x == null) return null;
  switch (type) {
    case 'byte': return $asByte($toInt(x));
    case 'short': return $asShort($toInt(x));
    case 'Integer':
    case 'int': return $toInt(x);
    case 'Long':
    case 'long': return $toLong(x);
    case 'float': return $float($number(x));
    case 'double': return $double($number(x));
    case 'boolean': return $truth(x);
    case 'char': return typeof x === 'string' && x.length === 1 ? x : String.fromCharCode($toInt(x));
    case 'string': return $text(x);
    default: return x;
  }
}

// Java's equals, except that the type of a number does not count.
function $same(a, b) {
  if (a === b) return true;
  const kind = $kind(a);
  if (kind !== $kind(b)) return false;
  switch (kind) {
    case 'null': return true;
    case 'number': return $plain(a) == $plain(b);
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
  if (a === b) return true;
  if (a == null || b == null) return a == null && b == null;
  if (typeof a === typeof b) return typeof a === 'object' && $same(a, b);
  if (typeof a === 'boolean' || typeof b === 'boolean') return $truth(a) === $truth(b);
  return $isNumeric(a) && $isNumeric(b) && $plain($typed(a)) == $plain($typed(b));
}

// Below, at or above 0. It is NaN for null, so that every comparison is false.
function $order(a, b) {
  if (a == null || b == null) return NaN;
  a = a[$VALUE] ?? a;
  b = b[$VALUE] ?? b;
  if (typeof a !== typeof b || typeof a === 'object') {
    if (!$isNumeric(a) || !$isNumeric(b)) $fail(`cannot compare ${$kind(a)} with ${$kind(b)}`);
    a = $plain($typed(a));
    b = $plain($typed(b));
  }
  return a < b ? -1 : a > b ? 1 : a == b ? 0 : NaN;
}

const $ne = (a, b) => !$eq(a, b);
const $lt = (a, b) => (typeof a === 'number' && typeof b === 'number' ? a < b : $order(a, b) < 0);
const $le = (a, b) => (typeof a === 'number' && typeof b === 'number' ? a <= b : $order(a, b) <= 0);
const $gt = (a, b) => (typeof a === 'number' && typeof b === 'number' ? a > b : $order(a, b) > 0);
const $ge = (a, b) => (typeof a === 'number' && typeof b === 'number' ? a >= b : $order(a, b) >= 0);

function $add(a, b) {
  if (typeof a === 'number' && typeof b === 'number') {
    const sum = a + b;
    if ((sum | 0) === sum ? (a | 0) === a : !$isInteger(sum)) return sum;
  } else if (typeof a === 'string') {
    return a + $text(b);
  } else if (!$isNumber(a) || !$isNumber(b)) {
    return $isList(a) ? a.concat($isList(b) ? b : [b]) : $text(a) + $text(b);
  }
  return $arithmetic(a, b, $sum);
}

function $contains(whole, part) {
  if (typeof whole === 'string') return whole.includes($text(part));
  return $isList(whole) ? whole.some((item) => $same(item, part)) : $isMap(whole) && Object.hasOwn(whole, part);
}

const $unlessNull = (x, rest) => (x == null ? null : rest(x));
const $get = (map, key) => (Object.hasOwn(map, key) ? map[key] : null);

// An index below `end`.
function $position(index, end) {
  const position = $integer(index);
  return position >= 0 && position < end ? position : $fail(`index ${position} is out of bounds`);
}

const $MAP_GETTERS = { __proto__: null, keys: Object.keys, keySet: Object.keys, values: Object.values, entrySet: $entries };

// A member can also be a method without parameters: `text.trim`, or `date.time` for getTime().
function $member(x, name) {
  if (typeof x === 'object' && x !== null && Object.hasOwn(x, name)) return x[name];
  const isMap = $isMap(x);
  if (name === 'size' || name === 'empty' || name === 'isEmpty' || (name === 'length' && !isMap)) {
    const size = isMap ? Object.keys(x).length : $isList(x) || typeof x === 'string' ? x.length : null;
    if (size !== null) return name === 'size' || name === 'length' ? size : size === 0;
  }
  if (isMap) return $MAP_GETTERS[name]?.(x) ?? null;
  const methods = $methods[$kind(x)] ?? {};
  const getter = $get(methods, `get${name[0].toUpperCase()}${name.slice(1)}`) ?? $get(methods, name);
  if (getter?.length === 1) return getter(x) ?? null;
  return name === 'toString' && x != null ? $text(x) : $fail(`cannot read ${name} of ${$kind(x)}`);
}

function $index(x, key) {
  if ($isList(x) || typeof x === 'string') return x[$position(key, x.length)];
  return $isMap(x) ? $get(x, $key(key)) : $wrongType(x, 'a list or a map');
}

// A map holds no null: storing one removes the key.
function $assign(x, key, value) {
  if ($isList(x)) return (x[$position(key, x.length)] = value);
  if (!$isMap(x)) $wrongType(x, 'a list or a map');
  if (value == null) delete x[$key(key)];
  else if (typeof key === 'string' && key !== '__proto__') x[key] = value;
  else Object.defineProperty(x, $key(key), { value, writable: true, enumerable: true, configurable: true });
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
    if (typeof x !== 'object' || x === null || x instanceof $Whole) continue;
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
  return $isMap(x) ? $entries(x) : $isWhole(x) ? $count(Number(x)) : $wrongType(x, 'a list or a map');
}
