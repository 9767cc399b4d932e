// The methods of TBEL's values. They are not on prototypes, where the keys of a map would hide them.
// library.rs reads each name and its parameters from the lines of the form `  name: (self, parameters) =>`.

function $invoke(x, name, values) {
  const method = x != null && ($get($methods[$kind(x)] ?? {}, name) ?? $get($anyMethods, name));
  return method ? (method(x, ...values) ?? null) : $fail(`${$kind(x)} has no method ${name}`);
}

const $compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

// Sorts strings as text, and anything else as numbers.
function $sort(items, isAscending, keyOf) {
  const key = items.every((item) => typeof keyOf(item) === 'string') ? keyOf : (item) => $plain($typed(keyOf(item)));
  const sign = $test(isAscending) ? 1 : -1;
  return items.sort((a, b) => sign * $compare(key(a), key(b)));
}

function $sortMap(map, isAscending, keyOf) {
  const entries = $sort($entries(map), isAscending, keyOf);
  for (const { key, value } of entries) {
    delete map[key];
    $assign(map, key, value);
  }
  // JavaScript always lists integer keys first, in ascending order.
  if (Object.keys(map).some((key, i) => key !== entries[i].key)) $fail('cannot reorder integer keys');
}

function $put(map, key, value) {
  const old = $index(map, key);
  $assign(map, key, value);
  return old;
}

function $replace(map, key, values) {
  if (values.length === 1) return Object.hasOwn(map, key) ? $put(map, key, values[0]) : null;
  const isExpected = Object.hasOwn(map, key) && $same(map[key], values[0]);
  if (isExpected) $assign(map, key, values[1]);
  return isExpected;
}

// `values` are the items, or an index and the items.
function $insert(list, values, itemsOf) {
  const at = values.length === 2 ? $position(values[0], list.length + 1) : list.length;
  const items = itemsOf(values.at(-1));
  for (const item of items.concat(list.splice(at))) list.push(item);
  return items.length > 0;
}

function $remove(list, x) {
  if ($isWhole(x)) return list.splice($position(x, list.length), 1)[0];
  const at = list.findIndex((item) => $same(item, x));
  return at >= 0 && list.splice(at, 1).length > 0;
}

function $substring(text, start, end) {
  const last = $position(end, text.length + 1);
  return text.slice($position(start, last + 1), last);
}

const $needle = (x) => ($isNumber(x) ? String.fromCodePoint($integer(x)) : $string(x));

const $anyMethods = {
  toString: (self) => $text(self),
  equals: (self, other) => $same(self, other),
};

$methods.map = {
  get: (self, key) => $index(self, key),
  getOrDefault: (self, key, otherwise) => $index(self, key) ?? otherwise,
  put: (self, key, value) => $put(self, key, value),
  putIfAbsent: (self, key, value) => $index(self, key) ?? $put(self, key, value),
  putAll: (self, other) =>
    ($isMap(other) ? $entries(other) : $wrongType(other, 'a map')).forEach((e) => $put(self, e.key, e.value)),
  replace: (self, key, value, newValue = undefined) =>
    $replace(self, key, newValue === undefined ? [value] : [value, newValue]),
  remove: (self, key) => $put(self, key, null),
  clear: (self) => Object.keys(self).forEach((key) => delete self[key]),
  containsKey: (self, key) => Object.hasOwn(self, key),
  containsValue: (self, value) => $contains(Object.values(self), value),
  keys: (self) => Object.keys(self),
  keySet: (self) => Object.keys(self),
  values: (self) => Object.values(self),
  entrySet: (self) => $entries(self),
  size: (self) => Object.keys(self).length,
  isEmpty: (self) => Object.keys(self).length === 0,
  sortByKey: (self, isAscending = true) => $sortMap(self, isAscending, (entry) => entry.key),
  sortByValue: (self, isAscending = true) => $sortMap(self, isAscending, (entry) => entry.value),
  toUnmodifiable: (self) => Object.freeze({ ...self }),
};

$methods.entry = {
  getKey: (self) => self.key,
  getValue: (self) => self.value,
};

$methods.list = {
  get: (self, index) => $index(self, index),
  set: (self, index, value) => $put(self, index, value),
  add: (self, first, second = undefined) => $insert(self, second === undefined ? [first] : [first, second], (x) => [x]),
  addAll: (self, first, second = undefined) => $insert(self, second === undefined ? [first] : [first, second], $list),
  push: (self, value) => self.push(value) > 0,
  pop: (self) => self.pop(),
  shift: (self) => $remove(self, 0),
  unshift: (self, value) => void self.unshift(value),
  remove: (self, indexOrValue) => $remove(self, indexOrValue),
  clear: (self) => void self.splice(0),
  contains: (self, value) => $contains(self, value),
  indexOf: (self, value, from = 0) => self.findIndex((item, i) => i >= from && $same(item, value)),
  lastIndexOf: (self, value) => self.findLastIndex((item) => $same(item, value)),
  size: (self) => self.length,
  length: (self) => self.length,
  isEmpty: (self) => self.length === 0,
  join: (self, separator = undefined) => self.map($text).join(separator),
  concat: (self, other) => self.concat($list(other)),
  slice: (self, start = 0, end = self.length) => self.slice($integer(start), $integer(end)),
  splice: (self, start, count = self.length, ...items) => self.splice($integer(start), $integer(count), ...items),
  toSpliced: (self, start, count = 0, ...items) => self.toSpliced($integer(start), $integer(count), ...items),
  fill: (self, value, start = 0, end = self.length) => self.fill(value, $integer(start), $integer(end)),
  sort: (self, isAscending = true) => void $sort(self, isAscending, (item) => item),
  toSorted: (self, isAscending = true) => $sort(self.slice(), isAscending, (item) => item),
  reverse: (self) => void self.reverse(),
  toReversed: (self) => self.toReversed(),
  toUnmodifiable: (self) => Object.freeze(self.slice()),
};

$methods.string = {
  length: (self) => self.length,
  isEmpty: (self) => self === '',
  isBlank: (self) => self.trim() === '',
  charAt: (self, index) => $index(self, index),
  codePointAt: (self, index) => self.codePointAt($position(index, self.length)),
  substring: (self, start, end = self.length) => $substring(self, start, end),
  indexOf: (self, part, from = 0) => self.indexOf($needle(part), $integer(from)),
  lastIndexOf: (self, part) => self.lastIndexOf($needle(part)),
  contains: (self, part) => self.includes($string(part)),
  startsWith: (self, part, from = 0) => self.startsWith($string(part), $integer(from)),
  endsWith: (self, part) => self.endsWith($string(part)),
  equalsIgnoreCase: (self, other) => other != null && self.toLowerCase() === $string(other).toLowerCase(),
  toLowerCase: (self) => self.toLowerCase(),
  toUpperCase: (self) => self.toUpperCase(),
  trim: (self) => self.replace(/^[\0- ]+|[\0- ]+$/g, ''),
  concat: (self, other) => self + $string(other),
  repeat: (self, count) => self.repeat($integer(count)),
  replace: (self, part, replacement) => self.replaceAll($string(part), () => $string(replacement)),
  replaceAll: (self, pattern, replacement) => self.replace($regex(pattern, 'all'), $replacement(replacement)),
  replaceFirst: (self, pattern, replacement) => self.replace($regex(pattern, 'first'), $replacement(replacement)),
  matches: (self, pattern) => $matches(self, pattern),
  split: (self, pattern, limit = 0) => $split(self, pattern, $integer(limit)),
};

$methods.number = {
  intValue: (self) => $convert('int', self),
  longValue: (self) => $convert('long', self),
  floatValue: (self) => $float(Number(self)),
  doubleValue: (self) => $double(Number(self)),
};

const $addSeconds = (date, seconds) => void date.setTime(date.getTime() + 1000 * seconds);

// A day that the new month lacks becomes its last day.
function $addMonths(date, months) {
  const day = date.getUTCDate();
  date.setUTCMonth(date.getUTCMonth() + months + 1, 0);
  date.setUTCDate(Math.min(day, date.getUTCDate()));
}

// Months start at 1, and the days of the week go from Monday, 1, to Sunday, 7.
$methods.date = {
  getTime: (self) => BigInt(self.getTime()),
  valueOf: (self) => BigInt(self.getTime()),
  setTime: (self, time) => void self.setTime($integer(time)),
  addYears: (self, years) => $addMonths(self, 12 * $integer(years)),
  addMonths: (self, months) => $addMonths(self, $integer(months)),
  addWeeks: (self, weeks) => $addSeconds(self, 604800 * $integer(weeks)),
  addDays: (self, days) => $addSeconds(self, 86400 * $integer(days)),
  addHours: (self, hours) => $addSeconds(self, 3600 * $integer(hours)),
  addMinutes: (self, minutes) => $addSeconds(self, 60 * $integer(minutes)),
  addSeconds: (self, seconds) => $addSeconds(self, $integer(seconds)),
  toISOString: (self) => $isoText(self),
  getUTCFullYear: (self) => self.getUTCFullYear(),
  getUTCMonth: (self) => self.getUTCMonth() + 1,
  getUTCDate: (self) => self.getUTCDate(),
  getUTCDay: (self) => self.getUTCDay() || 7,
  getUTCHours: (self) => self.getUTCHours(),
  getUTCMinutes: (self) => self.getUTCMinutes(),
  getUTCSeconds: (self) => self.getUTCSeconds(),
  getUTCMilliseconds: (self) => self.getUTCMilliseconds(),
  getFullYear: (self) => self.getFullYear(),
  getMonth: (self) => self.getMonth() + 1,
  getDate: (self) => self.getDate(),
  getDay: (self) => self.getDay() || 7,
  getHours: (self) => self.getHours(),
  getMinutes: (self) => self.getMinutes(),
  getSeconds: (self) => self.getSeconds(),
  getMilliseconds: (self) => self.getMilliseconds(),
};
