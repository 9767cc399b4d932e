// TBEL's global functions and static methods. A list of bytes holds Java's signed bytes, from -128 to 127.
// library.rs reads each name and its parameters from the lines of the form `  name: (parameters) =>`.

function $byte(x) {
  if (x instanceof $Narrow && x.bits === 8) return x[$VALUE];
  const value = typeof x === 'string' ? $parseInteger(x, 0, 32) : $isInt(x) ? x : $isWhole(x) && Number(x);
  return $isInt(value) && value >= -128 && value <= 255 ? value : $fail('expected a byte, from -128 to 255');
}

const $bytes = (list) => Uint8Array.from($list(list), $byte);
const $signed = (bytes) => Array.from(new Int8Array(bytes), $hasNarrowIntegers ? $asByte : undefined);
const $latin1 = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join('');
const $fromBase64 = (text) => Uint8Array.fromBase64($string(text));
const $toHex = (bytes) => bytes.toHex().toUpperCase();

function $isUtf8(charset) {
  if (/^utf-?8$/i.test(charset)) return true;
  return /^(iso-8859-1|latin1)$/i.test(charset) ? false : $fail('the charset must be UTF-8 or ISO-8859-1');
}

function $encode(text, charset) {
  if (typeof text !== 'string') $wrongType(text, 'a string');
  const binary = $isUtf8(charset) ? unescape(encodeURIComponent(text)) : text.replace(/[^\0-\xff]/gu, '?');
  return Uint8Array.from(binary, (c) => c.charCodeAt(0));
}

function $decode(bytes, charset) {
  if (!$isUtf8(charset)) return $latin1(bytes);
  const sequences = /[\xc2-\xdf][\x80-\xbf]?|[\xe0-\xef][\x80-\xbf]{0,2}|[\xf0-\xf4][\x80-\xbf]{0,3}|[\x80-\xff]/g;
  return $latin1(bytes).replace(sequences, (sequence) => {
    try {
      return decodeURIComponent(escape(sequence));
    } catch {
      return '\ufffd';
    }
  });
}

const $DECIMAL = /^[+-]?\d+(\.\d+)?([eE][+-]?\d+)?$/;
const $HEX = /^-?(0[xX])?[0-9a-fA-F]+$/;
const $radixIf = (pattern, text, radix) => (text != null && pattern.test(text) ? radix : -1);
const $isBlank = (text) => text == null || $string(text).trim() === '';
const $digits = (text) => $string(text).trim().replace(/0x/gi, '').replaceAll(',', '.');
const $fromHex = (text) => Uint8Array.fromHex($digits(text));
const $hexInOrder = (text, isBigEndian) => ($test(isBigEndian) ? text : $fromHex(text).reverse().toHex());

// The radix 0 means decimal if the text looks so, and otherwise hexadecimal.
function $radix(text, radix) {
  const isHex = /^\s*-?0x/i.test(text) || (radix === 0 && !$DECIMAL.test($digits(text)));
  const chosen = isHex ? 16 : $integer(radix) || 10;
  if (chosen === 16 && $digits(text).replace('-', '').length % 2 > 0) $fail('expected pairs of hexadecimal digits');
  return chosen;
}

const $ofWidth = (big, bits) => (bits === 32 ? Number(big) : big);

function $strictInteger(text, radix, bits) {
  const [, sign, digits] = /^([+-]?)(\w+)$/.exec(text) ?? $fail('the text is not an integer');
  let value = 0n;
  for (const c of digits) {
    const digit = parseInt(c, radix);
    if (Number.isNaN(digit)) $fail(`the text is not an integer of radix ${radix}`);
    value = value * BigInt(radix) + BigInt(digit);
    if (value >> 64n) break;
  }
  if (sign === '-') value = -value;
  return BigInt.asIntN(bits, value) === value ? $ofWidth(value, bits) : $fail(`the integer does not fit ${bits} bits`);
}

function $parseInteger(text, radix, bits) {
  if ($isBlank(text)) return null;
  const [digits, chosen] = [$digits(text), $radix(text, radix)];
  // Binary digits of the full width are a two's complement.
  if (chosen === 2 && digits.length === bits) return $ofWidth(BigInt.asIntN(bits, BigInt(`0b${digits}`)), bits);
  return $strictInteger(digits, chosen, bits);
}

// `length` bytes as the low end of a big-endian value of `width` bytes.
function $view(bytes, offset, length, isBigEndian, width) {
  const start = $position(offset, bytes.length + 1);
  const count = $position(length ?? Math.min(bytes.length - start, width), Math.min(bytes.length - start, width) + 1);
  const part = bytes.slice(start, start + count);
  const whole = new Uint8Array(width);
  whole.set($test(isBigEndian) ? part : part.reverse(), width - count);
  return new DataView(whole.buffer);
}

const $notNaN = (x) => (Number.isNaN(x) ? $fail('the bytes are not a number') : x);
const $real = (view) => (view.byteLength === 4 ? $float(view.getFloat32(0)) : $double(view.getFloat64(0)));

// Hexadecimal digits are the bits of an IEEE 754 value of `width` bytes.
function $parseReal(text, radix, width) {
  if ($isBlank(text)) return null;
  if ($radix(text, radix) === 16) return $real($view($fromHex(text), 0, $fromHex(text).length, true, width));
  const value = $DECIMAL.test($digits(text)) ? Number($digits(text)) : $fail('the text is not a number');
  return width === 4 ? $float(value) : $double(value);
}

// Rounds the decimal digits, with halves away from zero.
function $round(x, places) {
  const shift = (value, by) => {
    const [mantissa, exponent] = value.toExponential().split('e');
    return Number(`${mantissa}e${Number(exponent) + by}`);
  };
  if (!Number.isFinite(x)) $fail('expected a finite number');
  const scaled = shift(Math.abs(x), places);
  return scaled >= 2 ** 53 ? x : Math.sign(x) * shift(Math.round(scaled), -places) + 0;
}

// A negative number keeps one leading FF byte.
function $integerToHex(x, isBigEndian, hasPrefix, length, digitsMax) {
  let hex = BigInt.asUintN(4 * digitsMax, $big(x)).toString(16).toUpperCase();
  if (x < 0) hex = hex.replace(/^F+(?!$)/, '');
  if (hex.length % 2 > 0) hex = (x < 0 ? 'F' : '0') + hex;
  if (x < 0 && hex.length < digitsMax) hex = `FF${hex}`;
  hex = $hexInOrder(hex, isBigEndian).toUpperCase();
  return ($test(hasPrefix) ? '0x' : '') + hex.slice(hex.length - $position(length ?? hex.length, hex.length + 1));
}

function $flatten(x, path, excluded, hasPathInKey, flat) {
  if ($isList(x)) {
    x.forEach((item, i) => $flatten(item, `${path}.${i}`, excluded, hasPathInKey, flat));
  } else if ($isMap(x)) {
    for (const key of Object.keys(x).filter((name) => !excluded.includes(name))) {
      $flatten(x[key], path === '' ? key : `${path}.${key}`, excluded, hasPathInKey, flat);
    }
  } else {
    const parts = path.split('.');
    $assign(flat, hasPathInKey ? path : parts.slice(/^\d+$/.test(parts.at(-1)) ? -2 : -1).join('.'), x);
  }
  return flat;
}

// Text without an offset is in the process's zone.
function $date(x) {
  const isIso = typeof x === 'string' && /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)?$/.test(x);
  const date = new Date($isNumber(x) ? Number(x) : isIso ? x.replace(' ', 'T') : NaN);
  return Number.isNaN(date.getTime()) ? $fail('a date needs milliseconds, or a date and time in ISO 8601') : date;
}

function $revive(key, value, { source }) {
  if (typeof value === 'number') return $literal(source);
  return value === null && key !== '' && !$isList(this) ? undefined : value;
}

// The result is a long if either value is one and the other is an int.
function $extreme(left, right, isFirst) {
  const [a, b] = [$typed(left), $typed(right)];
  if (a !== a || b !== b) return NaN;
  const x = isFirst(a, b) ? a : b;
  return typeof a === typeof b || !$isIntegral(a) || !$isIntegral(b) ? x : BigInt(x);
}

const $rounded = (x) => (x < 2 ** 53 && x > -(2 ** 53) ? BigInt(Math.round(x)) : $toLong($double(x)));
const $parseJson = (text) => (text == null ? null : JSON.parse($string(text), $revive));
const $pad = (x) => ($string(x).length === 1 ? String(x) : $fail('expected one character'));

const $helpers = {
  btoa: (text) => $encode(text, 'UTF-8').toBase64(),
  atob: (text) => $decode($fromBase64(text), 'UTF-8'),
  bytesToString: (bytes, charset = 'UTF-8') => $decode($bytes(bytes), charset),
  decodeToString: (bytes) => $decode($bytes(bytes), 'UTF-8'),
  decodeToJson: (input) => $parseJson($isList(input) ? $decode($bytes(input), 'UTF-8') : input),
  stringToBytes: (text, charset = 'UTF-8') => $signed($encode(text, charset)),
  hexToBytes: (hex) => $signed($fromHex(hex)),
  hexToBytesArray: (hex) => $signed($fromHex(hex)),
  bytesToHex: (bytes) => $toHex($bytes(bytes)),
  base64ToHex: (text) => $toHex($fromBase64(text)),
  hexToBase64: (hex) => $fromHex(hex).toBase64(),
  base64ToBytes: (text) => $signed($fromBase64(text)),
  base64ToBytesList: (text) => $signed($fromBase64(text)),
  bytesToBase64: (bytes) => $bytes(bytes).toBase64(),
  bytesToExecutionArrayList: (bytes) => $signed($bytes(bytes)),
  printUnsignedBytes: (bytes) => Array.from($bytes(bytes)),
  parseInt: (text, radix = 0) => $parseInteger(text, radix, 32),
  parseLong: (text, radix = 0) => $parseInteger(text, radix, 64),
  parseFloat: (text, radix = 0) => $parseReal(text, radix, 4),
  parseDouble: (text) => $parseReal(text, 0, 8),
  parseHexToInt: (hex, isBigEndian = true) => $parseInteger($hexInOrder(hex, isBigEndian), 16, 32),
  parseHexToLong: (hex, isBigEndian = true) => $parseInteger($hexInOrder(hex, isBigEndian), 16, 64),
  parseHexToFloat: (hex, isBigEndian = true) => $parseReal($hexInOrder(hex, isBigEndian), 16, 4),
  parseHexToDouble: (hex, isBigEndian = true) => $parseReal($hexInOrder(hex, isBigEndian), 16, 8),
  parseBigEndianHexToInt: (hex) => $helpers.parseHexToInt(hex),
  parseBigEndianHexToLong: (hex) => $helpers.parseHexToLong(hex),
  parseBigEndianHexToFloat: (hex) => $helpers.parseHexToFloat(hex),
  parseBigEndianHexToDouble: (hex) => $helpers.parseHexToDouble(hex),
  parseLittleEndianHexToInt: (hex) => $helpers.parseHexToInt(hex, false),
  parseLittleEndianHexToLong: (hex) => $helpers.parseHexToLong(hex, false),
  parseLittleEndianHexToFloat: (hex) => $helpers.parseHexToFloat(hex, false),
  parseLittleEndianHexToDouble: (hex) => $helpers.parseHexToDouble(hex, false),
  parseBytesToInt: (bytes, offset = 0, length = null, isBigEndian = true) =>
    $view($bytes(bytes), offset, length, isBigEndian, 4).getInt32(0),
  parseBytesToLong: (bytes, offset = 0, length = null, isBigEndian = true) =>
    $view($bytes(bytes), offset, length, isBigEndian, 8).getBigInt64(0),
  parseBytesToUnsignedInt: (bytes, offset = 0, length = null, isBigEndian = true) =>
    BigInt($view($bytes(bytes), offset, length, isBigEndian, 4).getUint32(0)),
  parseBytesToFloat: (bytes, offset = 0, length = null, isBigEndian = true) =>
    $notNaN($real($view($bytes(bytes), offset, length, isBigEndian, 4))),
  parseBytesToDouble: (bytes, offset = 0, length = null, isBigEndian = true) =>
    $notNaN($real($view($bytes(bytes), offset, length, isBigEndian, 8))),
  parseBytesIntToFloat: (bytes, offset = 0, length = null, isBigEndian = true) =>
    $float($view($bytes(bytes), offset, length, isBigEndian, 4).getUint32(0)),
  parseBytesLongToDouble: (bytes, offset = 0, length = null, isBigEndian = true) =>
    $double(Number($view($bytes(bytes), offset, length, isBigEndian, 8).getBigUint64(0))),
  intToHex: (x, isBigEndian = true, hasPrefix = false, length = null) =>
    $integerToHex(x, isBigEndian, hasPrefix, length, 8),
  longToHex: (x, isBigEndian = true, hasPrefix = false, length = null) =>
    $integerToHex(x, isBigEndian, hasPrefix, length, 16),
  toFixed: (x, places) => $double($round($number(x), $integer(places))),
  toInt: (x) => $round($number(x), 0) | 0,
  isNaN: (x) => Number.isNaN($number(x)),
  isBinary: (text) => $radixIf(/^[01]+$/, text, 2),
  isOctal: (text) => $radixIf(/^[0-7]+$/, text, 8),
  isDecimal: (text) => $radixIf($DECIMAL, text, 10),
  isHexadecimal: (text) => $radixIf($HEX, text, 16),
  isMap: (x) => $isMap(x),
  isList: (x) => $isList(x),
  toFlatMap: (map, second = true, third = true) =>
    $isList(second) ? $flatten(map, '', second, $test(third), {}) : $flatten(map, '', [], $test(second), {}),
  padStart: (text, length, pad) => $string(text).padStart($integer(length), $pad(pad)),
  padEnd: (text, length, pad) => $string(text).padEnd($integer(length), $pad(pad)),
  encodeURI: (text) => encodeURI($string(text)),
  decodeURI: (text) => decodeURIComponent($string(text)),
  isInsidePolygon: (latitude, longitude, perimeter) =>
    $isInside(false, $number(latitude), $number(longitude), $string(perimeter)),
  isInsideCircle: (latitude, longitude, perimeter) =>
    $isInside(true, $number(latitude), $number(longitude), $string(perimeter)),
  raiseError: (message) => $fail($text(message)),
  Date: (time = Date.now(), ...more) => (more.length > 0 ? $dateOf(time, more) : $date(time)),
  'Date.now': () => BigInt(Date.now()),
  'JSON.parse': (text) => $parseJson(text),
  'JSON.stringify': (x) => JSON.stringify(x ?? null, $spellNonFinite),
  'String.valueOf': (x) => $text(x),
  'Boolean.parseBoolean': (text) => $text(text).toLowerCase() === 'true',
  'Integer.parseInt': (text, radix = 10) => $strictInteger($string(text), $integer(radix), 32),
  'Integer.MAX_VALUE': () => 2 ** 31 - 1,
  'Integer.MIN_VALUE': () => -(2 ** 31),
  'Long.parseLong': (text, radix = 10) => $strictInteger($string(text), $integer(radix), 64),
  'Long.MAX_VALUE': () => $LONG_MAX,
  'Long.MIN_VALUE': () => $LONG_MIN,
  'Float.parseFloat': (text) => $float($number($string(text).trim())),
  'Double.parseDouble': (text) => $double($number($string(text).trim())),
  'Math.PI': () => Math.PI,
  'Math.E': () => Math.E,
  'Math.random': () => $double(Math.random()),
  'Math.abs': (x) => (typeof x === 'number' && x > -(2 ** 31) ? Math.abs(x) : $typed(x) < 0 ? $negate(x) : $typed(x)),
  'Math.signum': (x) => $double(Math.sign($number(x))),
  'Math.round': (x) => (typeof x === 'bigint' ? x : $rounded($number(x))),
  'Math.floor': (x) => $double(Math.floor($number(x))),
  'Math.ceil': (x) => $double(Math.ceil($number(x))),
  'Math.min': (a, b) => $extreme(a, b, $le),
  'Math.max': (a, b) => $extreme(a, b, $ge),
  'Math.pow': (a, b) => $double($number(a) ** $number(b)),
  'Math.sqrt': (x) => $double(Math.sqrt($number(x))),
  'Math.exp': (x) => $double(Math.exp($number(x))),
  'Math.log': (x) => $double(Math.log($number(x))),
  'Math.log10': (x) => $double(Math.log10($number(x))),
  'Math.sin': (x) => $double(Math.sin($number(x))),
  'Math.cos': (x) => $double(Math.cos($number(x))),
  'Math.tan': (x) => $double(Math.tan($number(x))),
  'Math.asin': (x) => $double(Math.asin($number(x))),
  'Math.acos': (x) => $double(Math.acos($number(x))),
  'Math.atan': (x) => $double(Math.atan($number(x))),
  'Math.atan2': (y, x) => $double(Math.atan2($number(y), $number(x))),
  'Math.toRadians': (x) => $double($number(x) * (Math.PI / 180)),
  'Math.toDegrees': (x) => $double($number(x) * (180 / Math.PI)),
};
