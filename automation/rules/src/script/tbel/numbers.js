// TBEL's numbers and their operators.
//
// An int is a number that fits 32 bits, and a long is a BigInt. A double is any other number, unless it is whole: then
// it is a $Whole, so that `ts / 1000.0` differs from `ts / 1000`. A float is the double with the same decimal digits.
// A byte or a short is a $Narrow if the script can tell it from an int, and otherwise an int.

// A key that no map has.
const $VALUE = Symbol();

class $Whole {
  constructor(value) {
    this[$VALUE] = value;
  }
  valueOf() {
    return this[$VALUE];
  }
  toString() {
    return String(this[$VALUE]);
  }
  // Without its fraction, the next script would read a large one as a long.
  toJSON() {
    const x = this[$VALUE];
    return (x | 0) === x || Math.abs(x) >= 1e21 ? x : JSON.rawJSON(`${x}.0`);
  }
}

// A whole double of the message. The device may have sent an integer, which a table has stored as a double.
class $Stored extends $Whole {}

class $Narrow extends $Whole {
  constructor(value, bits) {
    super(value);
    this.bits = bits;
  }
}

// One object for each byte, made at its first use.
const $BYTES = [];
const $asByte = (x) => ($hasNarrowIntegers ? ($BYTES[x & 255] ??= new $Narrow((x << 24) >> 24, 8)) : (x << 24) >> 24);
const $asShort = (x) => ($hasNarrowIntegers ? new $Narrow((x << 16) >> 16, 16) : (x << 16) >> 16);
const $widened = (x) => (x instanceof $Narrow ? x[$VALUE] : x);

BigInt.prototype.toJSON = function () {
  const x = Number(this);
  return Number.isSafeInteger(x) ? x : JSON.rawJSON(String(this));
};

const $isInteger = Number.isInteger;
const $double = (x) => ($isInteger(x) ? new $Whole(x) : x);
const $plain = (x) => x?.[$VALUE] ?? x;
const $isInt = (x) => typeof x === 'number' && (x | 0) === x;
const $isIntegral = (x) => (typeof x === 'number' ? (x | 0) === x : typeof x === 'bigint');
const $isNumber = (x) => typeof x === 'number' || typeof x === 'bigint' || x?.[$VALUE] !== undefined;
const $isWhole = (x) => $isIntegral(x) || x instanceof $Whole;
const $isNumeric = (x) => (typeof x === 'string' ? /^-?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$/.test(x) : $isNumber(x));
const $number = (x) =>
  typeof x === 'number' ? x : (x?.[$VALUE] ?? ($isNumeric(x) ? Number(x) : $wrongType(x, 'a number')));
const $integer = (x) => ($isInt(x) ? x : Number.isInteger($number(x)) ? Number(x) : $fail('expected an integer'));

// The number that a text spells.
function $literal(text) {
  const x = Number(text);
  if (!$isInteger(x)) return x;
  if (text.includes('.') || text.includes('e') || text.includes('E')) return new $Whole(x);
  return (x | 0) === x ? x | 0 : BigInt(text);
}

function $fromMessage(text) {
  const x = $literal(text);
  return x instanceof $Whole ? new $Stored(x[$VALUE]) : x;
}

// An int, a long or a double.
function $typed(x) {
  if (typeof x === 'number' || typeof x === 'bigint') return x;
  if (x instanceof $Whole) return x.bits === undefined ? x : x[$VALUE];
  return $isNumeric(x) ? $literal(x) : $wrongType(x, 'a number');
}

// The shortest decimal that identifies the 32-bit float, as Java prints it.
function $float(x) {
  const exact = Math.fround(x);
  for (let digits = 1; digits <= 9; digits++) {
    const short = Number(exact.toPrecision(digits));
    if (Math.fround(short) === exact) return $double(short);
  }
  return exact;
}

// Java's casts: an integer loses its high bits, and a double stops at the end of the range.
function $toInt(value) {
  if ($isInt(value)) return value;
  const x = $typed(value);
  return typeof x === 'bigint' ? Number(BigInt.asIntN(32, x)) : Math.max(-(2 ** 31), Math.min(x, 2 ** 31 - 1)) | 0;
}

function $toLong(value) {
  const x = $plain($typed(value));
  if (typeof x === 'bigint') return BigInt.asIntN(64, x);
  return x >= 2 ** 63 ? $LONG_MAX : BigInt(Math.trunc(Math.max(x, -(2 ** 63))) || 0);
}

const $LONG_MAX = 2n ** 63n - 1n;
const $LONG_MIN = -(2n ** 63n);
const $isLong = (big) => big <= $LONG_MAX && big >= $LONG_MIN;
const $fitted = (x) => ($isLong(x) ? x : $fail('the result does not fit a long; use (double)'));
const $divisor = (x) => (x == 0 ? $fail('division by zero') : x);

// A replacer for JSON.stringify, which would write null. ThingsBoard writes "NaN", "Infinity" and "-Infinity".
var $spellNonFinite = (key, x) => (typeof x === 'number' && !Number.isFinite(x) ? String(x) : x);

const $mayBeInteger = (x) => x instanceof $Stored || $isIntegral(x);

// `operate` takes two numbers or two BigInts. Integers are exact, and two ints give a long if they must.
function $arithmetic(left, right, operate) {
  const a = typeof left === 'number' || typeof left === 'bigint' ? left : $typed(left);
  const b = typeof right === 'number' || typeof right === 'bigint' ? right : $typed(right);
  if (typeof a === 'object' || typeof b === 'object') {
    const x = operate($number(a), $number(b));
    return !$isInteger(x) ? x : $mayBeInteger(a) && $mayBeInteger(b) ? new $Stored(x) : new $Whole(x);
  }
  if ((typeof a === 'number' && (a | 0) !== a) || (typeof b === 'number' && (b | 0) !== b)) {
    return $double(operate(Number(a), Number(b)));
  }
  if (typeof a === 'number' && typeof b === 'number') {
    const x = operate(a, b);
    if ((x | 0) === x) return x | 0;
  }
  const exact = operate(typeof a === 'number' ? BigInt(a) : a, typeof b === 'number' ? BigInt(b) : b);
  // A message can have integers of any size.
  return $isLong(exact) || !$isLong(a) || !$isLong(b) ? exact : $fitted(exact);
}

const $sum = (a, b) => a + b;
const $difference = (a, b) => a - b;
const $product = (a, b) => a * b;
const $remainder = (a, b) => a % (typeof b === 'bigint' ? $divisor(b) : b);

function $sub(a, b) {
  if (typeof a === 'number' && typeof b === 'number') {
    const x = a - b;
    if ((x | 0) === x ? (a | 0) === a : !$isInteger(x)) return x;
  }
  return $arithmetic(a, b, $difference);
}

function $mul(a, b) {
  if (typeof a === 'number' && typeof b === 'number') {
    const x = a * b;
    if ((a | 0) !== a || (b | 0) !== b) return $isInteger(x) ? new $Whole(x) : x;
    if ((x | 0) === x) return x | 0;
  }
  return $arithmetic(a, b, $product);
}

function $mod(a, b) {
  if (typeof a === 'number' && typeof b === 'number' && (a | 0) === a && (b | 0) === b && b !== 0) return (a % b) | 0;
  return $arithmetic(a, b, $remainder);
}

// Drops the fraction if both values are integers.
function $quotient(a, b) {
  if (!$isIntegral(a) || !$isIntegral(b)) {
    return a instanceof $Narrow || b instanceof $Narrow ? $quotient($widened(a), $widened(b)) : $div(a, b);
  }
  // Only -1 can take a quotient out of its type.
  if ($divisor(b) == -1) return $mul(a, b);
  return typeof a === 'number' && typeof b === 'number' ? (a / b) | 0 : BigInt(a) / BigInt(b);
}

const $ratio = (a, b) => $double($number(a) / $number(b));

// Two integers of one type keep the fraction. Those of different types drop it, and so do an integer and a text.
function $div(a, b) {
  if (typeof a === 'number' && typeof b === 'number') {
    const x = a / b;
    return $isInteger(x) ? new $Whole(x) : x;
  }
  if (typeof a === 'bigint' && typeof b === 'number' && (b | 0) === b && b > 0) return a / BigInt(b);
  if (a instanceof $Narrow || b instanceof $Narrow) return a?.bits === b?.bits ? $ratio(a, b) : $quotient(a, b);
  if (typeof a !== typeof b && typeof a !== 'object' && typeof b !== 'object') {
    if ($isIntegral(a) && $isIntegral(b)) return $quotient(a, b);
    if ($isIntegral(a) || $isIntegral(b)) {
      const [x, y] = [$typed(a), $typed(b)];
      if ($isIntegral(x) && $isIntegral(y)) return $quotient(x, y);
      if (typeof a === 'string' || typeof b === 'string') {
        const whole = BigInt($fitted(Math.trunc(Number(x) / $divisor(Number(y)))));
        return typeof a === 'bigint' || typeof b === 'bigint' ? whole : $literal(String(whole));
      }
    }
  }
  return $ratio(a, b);
}

function $pow(left, right) {
  const [a, b] = [$typed(left), $typed(right)];
  const x = Number(a) ** Number(b);
  if (!$isIntegral(a) || !$isIntegral(b) || b < 0) return $double(x);
  if (typeof a === 'number' && typeof b === 'number') return (x | 0) === x ? x : $double(x);
  return Math.abs(x) < 2 ** 63 ? BigInt(a) ** BigInt(b) : $double(x);
}

const $negate = (x) => (typeof x === 'number' && x !== 0 && x > -(2 ** 31) ? -x : $mul(x, -1));

// Bit operations use 32 bits, unless an operand is a long. A whole double counts as the integer with its value.
function $bits(value) {
  const x = $typed(value);
  return $isIntegral(x) ? x : $literal(String($integer(x)));
}

const $big = (x) => BigInt($bits(x));

function $bitwise(left, right, operate) {
  const a = $bits(left);
  const b = $bits(right);
  return typeof a === 'number' && typeof b === 'number' ? operate(a, b) : operate(BigInt(a), BigInt(b));
}

function $shift(left, right, ofInt, ofLong) {
  if (left instanceof $Narrow && $isInt(right)) return ofInt(left[$VALUE], right);
  const [a, count] = [$bits(left), $big(right) & 63n];
  return typeof a === 'number' ? ofInt(a, Number(count)) : BigInt.asIntN(64, ofLong(a, count));
}

const $areInts = (a, b) => typeof a === 'number' && typeof b === 'number' && (a | 0) === a && (b | 0) === b;
const $left = (a, b) => a << b;
const $right = (a, b) => a >> b;
const $and = (a, b) => ($areInts(a, b) ? a & b : $bitwise(a, b, (x, y) => x & y));
const $or = (a, b) => ($areInts(a, b) ? a | b : $bitwise(a, b, (x, y) => x | y));
const $xor = (a, b) => ($areInts(a, b) ? a ^ b : $bitwise(a, b, (x, y) => x ^ y));
const $shl = (a, b) => ($areInts(a, b) ? a << b : $shift(a, b, $left, $left));
const $shr = (a, b) => ($areInts(a, b) ? a >> b : $shift(a, b, $right, $right));
const $ushr = (a, b) =>
  $areInts(a, b) ? (a >>> b) | 0 : $shift(a, b, (x, n) => (x >>> n) | 0, (x, n) => BigInt.asUintN(64, x) >> n);
