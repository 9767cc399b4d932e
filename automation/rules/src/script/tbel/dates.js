// TBEL's dates in a named zone. The formats are those of Java 17, and `$calendar` is the object of ../calendar.js.
// library.rs reads each name and its parameters from the lines of the form `  name: (self, parameters) =>`.

// The short, medium, long and full date, what follows it before the time, the medium time, and AM and PM.
// A style that is left out would need the names of the language's months.
const $LOCALES = {
  __proto__: null,
  '': 'y-MM-dd|y MMM d|y MMM d|y MMM d, E| |HH:mm:ss|AM|PM',
  'en en-us': 'M/d/yy|MMM d, y|MMMM d, y|EEEE, MMMM d, y|, |h:mm:ss a|AM|PM',
  'en-gb': 'dd/MM/y|d MMM y|d MMMM y|EEEE, d MMMM y|, |HH:mm:ss|am|pm',
  'en-au': 'd/M/yy||||, |h:mm:ss a|am|pm',
  'en-ca': 'y-MM-dd||||, |h:mm:ss a|a.m.|p.m.',
  'en-in': 'dd/MM/yy||||, |h:mm:ss a|am|pm',
  'cs cs-cz': 'dd.MM.yy|d. M. y||| |H:mm:ss',
  'de de-de de-at de-ch': 'dd.MM.yy|dd.MM.y|||, |HH:mm:ss|AM|PM',
  'es es-es': 'd/M/yy|||| |H:mm:ss',
  'es-mx': 'dd/MM/yy|||| |HH:mm:ss',
  'fr fr-fr pt pt-br': 'dd/MM/y|||| |HH:mm:ss|AM|PM',
  'id id-id': 'dd/MM/yy|||| |HH.mm.ss|AM|PM',
  'it it-it': 'dd/MM/yy||||, |HH:mm:ss|AM|PM',
  'ja ja-jp': 'y/MM/dd|y/MM/dd||| |H:mm:ss|午前|午後',
  'ko ko-kr': 'yy. M. d.|y. M. d.||| |a h:mm:ss|오전|오후',
  'nl nl-nl': 'dd-MM-y|||| |HH:mm:ss|a.m.|p.m.',
  'pl pl-pl ru ru-ru': 'dd.MM.y||||, |HH:mm:ss|AM|PM',
  'pt-pt': 'dd/MM/yy|dd/MM/y|||, |HH:mm:ss',
  'sv sv-se': 'y-MM-dd|||| |HH:mm:ss|fm|em',
  'tr tr-tr': 'd.MM.y|||| |HH:mm:ss|ÖÖ|ÖS',
  'uk uk-ua': 'dd.MM.yy||||, |HH:mm:ss|дп|пп',
  'zh zh-cn': 'y/M/d|y年M月d日||| |ah:mm:ss|上午|下午',
};
const $STYLES = ['short', 'medium', 'long', 'full'];

// A pattern of numbers works in any locale, so an unknown one is no error yet.
const $locale = $calendar.memoized((tag) => {
  const row = $calendar.find($LOCALES, tag)?.split('|') ?? [];
  return { tag, dates: row.slice(0, 4), glue: row[4], time: row[5], periods: row.slice(6) };
});

// `text` is a zone, or a JSON object with timeZone, dateStyle, timeStyle and pattern.
function $formatOptions(text) {
  const options = text?.trimStart?.().startsWith('{') ? JSON.parse(text) : { timeZone: text == null ? '' : $string(text) };
  const unknown = Object.keys(options).find((key) => !['timeZone', 'dateStyle', 'timeStyle', 'pattern'].includes(key));
  if (unknown !== undefined) $fail(`a date has no option ${unknown}`);
  // ThingsBoard takes these for UTC.
  if (/^(UTC?)?[+-]/.test(options.timeZone)) $fail('write an offset as GMT+03:00, or name the zone');
  return options;
}

function $localText(date, tag, optionsText, dateStyle, timeStyle) {
  const [locale, options] = [$locale(tag == null || tag === '' ? 'en' : tag === $ROOT ? '' : $string(tag)), $formatOptions(optionsText)];
  const style = (given, otherwise) => ($STYLES.includes(given?.toLowerCase()) ? given.toLowerCase() : otherwise);
  const refuse = (what) => $fail(`the locale ${locale.tag} has no ${what} here; give a pattern such as {"pattern": "yyyy-MM-dd HH:mm"}`);
  const patterns = [];
  if (dateStyle && !options.pattern) {
    const chosen = dateStyle === 'full' ? dateStyle : style(options.dateStyle, dateStyle);
    patterns.push(locale.dates[$STYLES.indexOf(chosen)] || refuse(`${chosen} date`));
  }
  if (timeStyle && !options.pattern) {
    const chosen = style(options.timeStyle, timeStyle);
    if (!locale.time || $STYLES.indexOf(chosen) > 1) refuse(`${chosen} time`);
    patterns.push(chosen === 'short' ? locale.time.replace(/.ss/, '') : locale.time);
  }
  const parts = $calendar.format(options.pattern || patterns.join(locale.glue), date.getTime(), $zone(options.timeZone), locale);
  return parts.map((part) => part.value).join('');
}

// Stands for the locale of a method without arguments.
const $ROOT = Symbol();
const $zone = (name) => (name == null || name === '' ? undefined : $string(name).replace(/^(GMT|UTC?)(?=[+-])/, ''));

function $wallClock([year, month, day, hour = 0, minute = 0, second = 0, milli = 0]) {
  const date = new Date(Date.UTC(year, month - 1, day, hour, minute, second, milli));
  const found = [date.getUTCMonth() + 1, date.getUTCDate(), date.getUTCHours(), date.getUTCMinutes(), date.getUTCSeconds()];
  return String(found) === String([month, day, hour, minute, second]) ? date.getTime() : $fail('there is no such date or time');
}

// `zone` replaces an offset in the text.
function $parseDate(text, pattern, tag = 'en', zone = undefined) {
  const [locale, fields] = [$locale(tag), {}];
  let rest = text;
  const take = (regex) => {
    const [taken] = regex.exec(rest) ?? $fail(`the text does not match the pattern ${pattern}`);
    rest = rest.slice(taken.length);
    return taken;
  };
  const choose = (names) => {
    const index = names.findIndex((name) => rest.startsWith(name));
    take(index < 0 ? /(?!)/ : new RegExp(`^.{${names[index].length}}`, 's'));
    return index;
  };
  for (const { letter, width, literal } of $calendar.tokens(pattern)) {
    if (literal !== undefined) choose([literal]);
    else if (letter === 'E' || letter === 'a' || (letter === 'M' && width > 2)) {
      fields[letter] = choose($calendar.names(letter, width, locale)) + Number(letter === 'M');
    } else if ('XxZ'.includes(letter)) fields.offset = take(/^(Z|[+-]\d\d(:?\d\d)?)/);
    else if ('yuMdHhmsS'.includes(letter)) {
      const digits = take(new RegExp(width > 1 || letter === 'S' ? `^\\d{${width}}` : '^\\d{1,4}'));
      const year = (width === 2 ? 2000 : 0) + Number(digits);
      if (letter === 'y' || letter === 'u') fields.y = year;
      else fields[letter] = Number(letter === 'S' ? digits.padEnd(3, '0').slice(0, 3) : digits);
    } else $fail(`the pattern letter ${letter} is not supported`);
  }
  take(/^$/);
  const hour = fields.H ?? (fields.h % 12) + 12 * fields.a;
  if (Number.isNaN(hour + fields.y + fields.M + fields.d)) $fail('the pattern needs a date and a time of day');
  const local = $wallClock([fields.y, fields.M, fields.d, hour, fields.m, fields.s, fields.S]);
  return $calendar.instant(local, $zone(zone ?? fields.offset));
}

// `new Date` with several arguments.
function $dateOf(first, more) {
  if (typeof first === 'string') return new Date($parseDate(first, ...more.map($string)));
  const zone = more.at(-1) == null || typeof more.at(-1) === 'string' ? more.pop() : undefined;
  if (![2, 4, 5, 6].includes(more.length)) $fail('a date needs year, month and day, and optionally hour, minute and more');
  const year = $integer(first);
  const local = $wallClock([year + (year < 70 ? 2000 : year < 100 ? 1900 : 0), ...more.map($integer)]);
  return new Date($calendar.instant(local, $zone(zone)));
}

Object.assign($methods.date, {
  toLocaleString: (self, locale = $ROOT, options = null) => $localText(self, locale, options, 'short', 'medium'),
  toLocaleDateString: (self, locale = $ROOT, options = undefined) =>
    $localText(self, locale, options, options === undefined ? 'full' : 'short', null),
  toLocaleTimeString: (self, locale = null, options = null) => $localText(self, locale, options, null, 'medium'),
  toDateString: (self, locale = $ROOT, options = null) => $localText(self, locale, options, 'full', null),
  toUTCString: (self, locale = $ROOT) => $localText(self, locale, 'UTC', 'full', 'medium'),
});
