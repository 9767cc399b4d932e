// Time zones, and date patterns as Unicode and Java define them, such as `yyyy-MM-dd HH:mm`.
// A zone is a name or an offset, and `undefined` is the zone of the process. Times are in milliseconds.
(zoneOffset) => {
  const MONTHS = 'January February March April May June July August September October November December'.split(' ');
  const DAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ');
  const TYPES = {
    __proto__: null,
    y: 'year', u: 'year', M: 'month', L: 'month', d: 'day', E: 'weekday', a: 'dayPeriod', H: 'hour', h: 'hour', k: 'hour',
    K: 'hour', m: 'minute', s: 'second', S: 'fractionalSecond',
  };

  const fail = (problem) => {
    throw new RangeError(problem);
  };
  const padded = (value, width) => String(value).padStart(width, '0');

  // Remembers the results of a few recent arguments.
  function memoized(compute) {
    const results = new Map();
    return (key) => {
      if (!results.has(key)) {
        if (results.size >= 16) results.clear();
        results.set(key, compute(key));
      }
      return results.get(key);
    };
  }

  function offsetOf(zone, time, isLocal) {
    const seconds = zoneOffset(zone, Math.floor(time / 1000), isLocal);
    return 1000 * (seconds ?? fail(`unknown time zone ${zone.slice(0, 64)}; use a name such as Europe/Berlin`));
  }

  // A skipped or repeated wall-clock time has the offset from before the change.
  function instant(local, zone) {
    if (zone !== undefined) return local - offsetOf(zone, local, true);
    return new Date(new Date(local).toISOString().slice(0, -1)).getTime();
  }

  // Each is {letter, width} or {literal}.
  const tokens = memoized((pattern) => {
    return Array.from(pattern.matchAll(/([a-zA-Z])\1*|'((?:[^']|'')*)'|[^a-zA-Z'[\]]+|'/g), ([text, letter, quoted]) => {
      if (letter) return { letter, width: text.length };
      if (text === "'") fail('the pattern has a quote that is not closed');
      return { literal: text === "''" ? "'" : (quoted?.replaceAll("''", "'") ?? text) };
    });
  });

  // The words for a field. `locale` has its `tag`, and the `periods` AM and PM.
  function names(letter, width, locale) {
    const tag = locale.tag.toLowerCase();
    if (letter === 'a' && locale.periods.length > 0) return locale.periods;
    if (letter === 'a' || width > 4 || !['', 'en', 'en-us', 'en-gb'].includes(tag)) {
      fail(`there are no words for the ${TYPES[letter]} in the locale ${locale.tag}; use numbers, or the locale en-US`);
    }
    const short = (name) => name.slice(0, name === 'September' && tag === 'en-gb' ? 4 : 3);
    const all = letter === 'E' ? DAYS : MONTHS;
    return width === 4 && tag !== '' ? all : all.map(short);
  }

  function offsetText(letter, width, offset) {
    const total = Math.trunc(Math.abs(offset) / 60000);
    const [sign, hours, minutes] = [offset < 0 ? '-' : '+', Math.trunc(total / 60), padded(total % 60, 2)];
    if (letter === 'O' || (letter === 'Z' && width === 4)) {
      if (total === 0) return 'GMT';
      return width === 4 ? `GMT${sign}${padded(hours, 2)}:${minutes}` : `GMT${sign}${hours}${total % 60 ? `:${minutes}` : ''}`;
    }
    if (total === 0 && (letter === 'X' || (letter === 'Z' && width === 5))) return 'Z';
    const form = letter === 'Z' && width < 4 ? 2 : width;
    if (form === 1 && total % 60 === 0) return sign + padded(hours, 2);
    return `${sign}${padded(hours, 2)}${form === 3 || form === 5 ? ':' : ''}${minutes}`;
  }

  // `local` has the wall-clock time as its UTC time.
  function field(letter, width, local, locale) {
    const hour = local.getUTCHours();
    switch (letter) {
      case 'y':
      case 'u': return width === 2 ? padded(local.getUTCFullYear() % 100, 2) : padded(local.getUTCFullYear(), width);
      case 'M':
      case 'L': return width > 2 ? names(letter, width, locale)[local.getUTCMonth()] : padded(local.getUTCMonth() + 1, width);
      case 'd': return padded(local.getUTCDate(), width);
      case 'D': return padded(Math.floor((local - Date.UTC(local.getUTCFullYear(), 0, 0)) / 864e5), width);
      case 'E': return names(letter, width, locale)[local.getUTCDay()];
      case 'a': return names(letter, width, locale)[Number(hour >= 12)];
      case 'H': return padded(hour, width);
      case 'k': return padded(hour || 24, width);
      case 'K': return padded(hour % 12, width);
      case 'h': return padded(hour % 12 || 12, width);
      case 'm': return padded(local.getUTCMinutes(), width);
      case 's': return padded(local.getUTCSeconds(), width);
      case 'S': return padded(local.getUTCMilliseconds(), 3).padEnd(width, '0').slice(0, width);
      default: return fail(`the pattern letter ${letter} is not supported`);
    }
  }

  // The parts of the text, each with a type and a value.
  function format(pattern, time, zone, locale) {
    if (Number.isNaN(time)) fail('the date is not valid');
    const offset = zone === undefined ? -60000 * new Date(time).getTimezoneOffset() : offsetOf(zone, time, false);
    const local = new Date(time + offset);
    return tokens(pattern).map(({ letter, width, literal }) => {
      if (literal !== undefined) return { type: 'literal', value: literal };
      if ('XxZO'.includes(letter)) return { type: 'timeZoneName', value: offsetText(letter, width, offset) };
      return { type: TYPES[letter], value: field(letter, width, local, locale) };
    });
  }

  // The row of `table` whose key lists the tag.
  const find = (table, tag) => table[Object.keys(table).find((key) => key.split(' ').includes(tag.toLowerCase()))];

  return { memoized, offsetOf, instant, tokens, names, format, find };
};
