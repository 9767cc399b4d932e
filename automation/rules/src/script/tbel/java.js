// `instanceof`, and the functions that decoders use beside those of helpers.js. Release 0.4.0 has none of them.
// library.rs reads each name and its parameters from the lines of the form `  name: (parameters) =>`.

function $numberType(x) {
  if (x instanceof $Narrow) return x.bits === 8 ? 'byte' : 'short';
  return typeof x === 'bigint' ? 'long' : $isInt(x) ? 'int' : 'double';
}

function $isInstance(x, type) {
  const kind = $kind(x);
  return type === 'object' ? kind !== 'null' : type === kind || (kind === 'number' && type === $numberType(x));
}

// The flags that each conversion of java.util.Formatter takes.
const $FLAGS = {
  __proto__: null,
  s: '-', b: '-', c: '-', d: '-+ 0,(', o: '-#0', x: '-#0', e: '-#+ 0(', f: '-#+ 0,(', '%': '-', n: '',
};
const $SPECIFIER = /%(?:(\d+)\$)?([-#+ 0,(<]*)(\d+)?(?:\.(\d+))?([a-zA-Z%]?)/g;

// Replaces each specifier of `format` with what `write` makes of its parts.
function $eachSpecifier(format, write) {
  return format.replace($SPECIFIER, (text, index, flags, width, precision, letter) => {
    const conversion = 'SBCXE'.includes(letter) ? letter.toLowerCase() : letter;
    const allowed = $FLAGS[conversion] ?? $fail(`the format ${text} is not supported`);
    const isValid =
      [...flags].every((flag) => flag === '<' || allowed.includes(flag)) &&
      !/(.).*\1|-.*0|0.*-|\+.* | .*\+/.test(flags) &&
      (width !== undefined || !/[-0]/.test(flags)) &&
      (precision === undefined || 'sbef'.includes(conversion));
    if (!isValid) $fail(`the format ${text} is invalid`);
    const places = precision === undefined ? undefined : Number(precision);
    return write({ text, index, flags, width: Number(width ?? 0), places, conversion, isUpper: conversion !== letter });
  });
}

function $checkFormat(format, line, column) {
  try {
    $eachSpecifier(format, () => '');
  } catch (error) {
    throw `line ${line}, column ${column}: ${error.message}`;
  }
}

// The digits of `x * 10 ** places`. Java rounds the shortest decimal of a double, with halves away from zero.
function $scaledDigits(x, places) {
  const [mantissa, exponent] = x.toExponential().split('e');
  const digits = mantissa.replace('.', '');
  const kept = Number(exponent) + 1 + places;
  if (kept >= digits.length) return digits.padEnd(kept, '0');
  return kept < 0 ? '0' : String(BigInt(digits.slice(0, kept)) + (digits[kept] >= '5' ? 1n : 0n));
}

function $formatReal(x, { conversion, flags, places = 6 }) {
  const pointed = (digits, at) => digits.slice(0, at) + (places > 0 || flags.includes('#') ? '.' : '') + digits.slice(at);
  if (conversion === 'f') {
    const digits = (x === 0 ? '' : $scaledDigits(x, places)).padStart(places + 1, '0');
    return pointed(digits, digits.length - places);
  }
  const power = Number(x.toExponential().split('e')[1]);
  const digits = $scaledDigits(x, places - power);
  // Rounding can add a digit.
  const exponent = power + digits.length - (places + 1);
  return `${pointed(digits.slice(0, places + 1), 1)}e${exponent < 0 ? '-' : '+'}${String(Math.abs(exponent)).padStart(2, '0')}`;
}

// Unlike in Java, a whole number fits every conversion: a column or an earlier script can change its type.
function $formatNumber(value, specifier) {
  const { text, conversion, flags, width } = specifier;
  const isReal = conversion === 'e' || conversion === 'f';
  if (!(isReal ? $isNumber(value) : $isWhole(value))) $fail(`the format ${text} needs ${isReal ? 'a number' : 'an integer'}`);
  const filled = (prefix, digits, suffix) =>
    prefix + digits.padStart(flags.includes('0') ? width - prefix.length - suffix.length : 0, '0') + suffix;
  const x = isReal ? Number(value) : $bits(value);
  if (conversion === 'o' || conversion === 'x') {
    const digits = BigInt.asUintN(value.bits ?? (typeof x === 'bigint' ? 64 : 32), BigInt(x)).toString(conversion === 'x' ? 16 : 8);
    return filled(flags.includes('#') ? (conversion === 'x' ? '0x' : '0') : '', digits, '');
  }
  if (x !== x) return 'NaN';
  const isNegative = x < 0 || (isReal && Object.is(x, -0));
  const [prefix, suffix] = isNegative ? (flags.includes('(') ? '()' : ['-', '']) : [/[+ ]/.exec(flags)?.[0] ?? '', ''];
  if (x === Infinity || x === -Infinity) return `${prefix}Infinity${suffix}`;
  const digits = isReal ? $formatReal(Math.abs(x), specifier) : String(isNegative ? -x : x);
  const grouped = flags.includes(',') ? digits.replace(/^\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ',')) : digits;
  return filled(prefix, grouped, suffix);
}

function $formatValue(x, specifier) {
  const { conversion, places } = specifier;
  if (conversion === 'b') return String(x != null && x !== false).slice(0, places);
  if (conversion === 's' || x == null) return $text(x).slice(0, places);
  if (conversion !== 'c') return $formatNumber(x, specifier);
  return typeof x === 'string' && x.length === 1 ? x : String.fromCodePoint($integer(x));
}

function $format(format, values) {
  let [next, last] = [0, -1];
  return $eachSpecifier(format, (specifier) => {
    const { text, index, flags, width, conversion, isUpper } = specifier;
    let part = conversion === 'n' ? '\n' : '%';
    if (conversion !== 'n' && conversion !== '%') {
      if (!flags.includes('<')) last = index === undefined ? next++ : index - 1;
      if (last < 0 || last >= values.length) $fail(`the format ${text} has no argument`);
      part = $formatValue(values[last], specifier);
    }
    if (isUpper) part = part.toUpperCase();
    return flags.includes('-') ? part.padEnd(width) : part.padStart(width);
  });
}

function $joinTexts(separator, parts) {
  const items = parts.length === 1 && $isList(parts[0]) ? parts[0] : parts;
  return items.map($text).join($string(separator));
}

// What lies beyond the end is filled with zeros, or with nulls if the elements are no numbers.
function $copyOfRange(items, from, to) {
  const start = $position(from, items.length + 1);
  if (to < start) $fail(`the range from ${start} to ${to} is reversed`);
  const copy = items.slice(start, to);
  const zero = items.length === 0 || items[0] instanceof $Narrow ? $asByte(0) : $isNumber(items[0]) ? 0 : null;
  while (copy.length < to - start) copy.push(zero);
  return copy;
}

function $signedInteger(x, bits) {
  const value = $toLong(x);
  return BigInt.asIntN(bits, value) === value ? value : $fail(`the integer does not fit ${bits} bits`);
}

const $signedText = (x, bits, radix) => $signedInteger(x, bits).toString(radix >= 2 && radix <= 36 ? radix : 10);
const $unsignedText = (x, bits, radix) => BigInt.asUintN(bits, $signedInteger(x, bits)).toString(radix);

function $toBinaryArray(x, length, isBigEndian) {
  const byte = ($toInt(x) << 24) >> 24;
  const bits = Array.from({ length: $position(length, Infinity) }, (_, i) => $asByte((byte >> i) & 1));
  return $test(isBigEndian) ? bits.reverse() : bits;
}

// Eight bits that are read from the start have a sign.
function $fromBinaryArray(bits, offset, length) {
  const start = $position(offset, Infinity);
  const part = bits.slice(start, start + $position(length ?? bits.length, Infinity));
  const value = part.reduce((sum, bit) => (sum << 1) | (bit & 1), 0);
  return bits.length === 8 && start === 0 && bits[0] === 1 ? value - (1 << part.length) : value;
}

Object.assign($helpers, {
  'String.format': (format, ...values) => $format($string(format), values),
  'String.join': (separator, ...parts) => $joinTexts(separator, parts),
  'Arrays.copyOfRange': (items, from, to) => $copyOfRange($list(items), from, $integer(to)),
  'Integer.toString': (x, radix = 10) => $signedText(x, 32, $integer(radix)),
  'Integer.toHexString': (x) => $unsignedText(x, 32, 16),
  'Integer.toBinaryString': (x) => $unsignedText(x, 32, 2),
  'Long.toString': (x, radix = 10) => $signedText(x, 64, $integer(radix)),
  'Long.toHexString': (x) => $unsignedText(x, 64, 16),
  'Long.toBinaryString': (x) => $unsignedText(x, 64, 2),
  parseByteToBinaryArray: (x, length = 8, isBigEndian = true) => $toBinaryArray(x, length, isBigEndian),
  parseBinaryArrayToInt: (bits, offset = 0, length = null) => $fromBinaryArray($bytes(bits), offset, length),
});
