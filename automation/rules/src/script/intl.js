// Date's toLocaleString and its siblings, and Intl.DateTimeFormat, with the formats of Node.js.
// A locale or a combination of options that is not listed here is an error. `calendar` is the object of calendar.js.
(calendar) => {
  // The numeric date, what follows it before the time, the usual time, the time in the other hour cycle, the hour
  // alone, the date of dateStyle short, and AM and PM.
  const LOCALES = {
    __proto__: null,
    'en en-us': 'M/d/y|, |h:mm:ss a|HH:mm:ss|HH|M/d/yy|AM|PM',
    'en-gb': 'dd/MM/y|, |HH:mm:ss|h:mm:ss a|HH|dd/MM/y|am|pm',
    'en-au': 'dd/MM/y|, |h:mm:ss a|HH:mm:ss|HH|d/M/yy|am|pm',
    'en-ca': 'y-MM-dd|, |h:mm:ss a|HH:mm:ss|HH|y-MM-dd|a.m.|p.m.',
    'en-in': 'd/M/y|, |h:mm:ss a|HH:mm:ss|HH|dd/MM/yy|am|pm',
    'cs cs-cz': 'd. M. y| |H:mm:ss||H|dd.MM.yy',
    'de de-de de-at de-ch': "d.M.y|, |HH:mm:ss|h:mm:ss a|HH 'Uhr'|dd.MM.yy|AM|PM",
    'es es-es': 'd/M/y|, |H:mm:ss||H|d/M/yy',
    'es-mx': 'd/M/y|, |h:mm:ss a|HH:mm:ss|HH|dd/MM/yy|a.m.|p.m.',
    'fr fr-fr': "dd/MM/y| |HH:mm:ss|h:mm:ss a|HH 'h'|dd/MM/y|AM|PM",
    'id id-id': 'd/M/y|, |HH.mm.ss|h.mm.ss a|HH|dd/MM/yy|AM|PM',
    'it it-it': 'dd/MM/y|, |HH:mm:ss|h:mm:ss a|H|dd/MM/yy|AM|PM',
    'ja ja-jp': 'y/M/d| |H:mm:ss||H時|y/MM/dd',
    'nl nl-nl': 'd-M-y|, |HH:mm:ss|h:mm:ss a|HH|dd-MM-y|a.m.|p.m.',
    'pl pl-pl': 'd.MM.y|, |HH:mm:ss|h:mm:ss a|HH|d.MM.y|AM|PM',
    'pt pt-br': 'dd/MM/y|, |HH:mm:ss|h:mm:ss a|HH|dd/MM/y|AM|PM',
    'pt-pt': 'dd/MM/y|, |HH:mm:ss||HH|dd/MM/yy',
    'ru ru-ru': 'dd.MM.y|, |HH:mm:ss|h:mm:ss a|H|dd.MM.y|AM|PM',
    'sv sv-se': 'y-MM-dd| |HH:mm:ss|h:mm:ss a|HH|y-MM-dd|fm|em',
    'tr tr-tr': 'dd.MM.y| |HH:mm:ss|a h:mm:ss|HH|d.MM.y|ÖÖ|ÖS',
    'uk uk-ua': 'dd.MM.y|, |HH:mm:ss|h:mm:ss a|H|dd.MM.yy|дп|пп',
    'zh zh-cn': 'y/M/d| |HH:mm:ss||H时|y/M/d',
  };
  const DATE = ['weekday', 'year', 'month', 'day'];
  const TIME = ['hour', 'minute', 'second', 'fractionalSecondDigits'];
  const WIDTHS = { __proto__: null, numeric: 1, '2-digit': 2, short: 3, long: 4 };
  const DATE_STYLES = {
    __proto__: null,
    medium: { year: 'numeric', month: 'short', day: 'numeric' },
    long: { year: 'numeric', month: 'long', day: 'numeric' },
    full: { weekday: 'long', year: 'numeric', month: 'long', day: 'numeric' },
  };
  const ZONE_NAMES = { __proto__: null, shortOffset: ' O', longOffset: ' OOOO' };

  const refuse = (what) => {
    throw new RangeError(`${what} is not supported; see \`tidemark manual rule-scripts\``);
  };
  const hasAny = (options, names) => names.some((name) => options[name] !== undefined);

  function localeOf(locales) {
    const tags = [locales ?? []].flat().map((tag) => (tag === 'default' ? 'en-US' : String(tag)));
    const tag = tags[0] ?? 'en-US';
    const row = calendar.find(LOCALES, tag) ?? refuse(`the locale ${tag.slice(0, 64)}`);
    const [date, glue, time, otherTime, hour, shortDate, ...periods] = row.split('|');
    return { tag, date, glue, time, otherTime, hour, shortDate, periods, isEnglish: /^en(-us|-gb)?$/i.test(tag) };
  }

  function widthOf(options, name, min, max) {
    const width = options[name] === undefined ? 0 : WIDTHS[options[name]];
    return width === 0 || (width >= min && width <= max) ? width : refuse(`${name}: ${options[name]}`);
  }

  function datePattern(locale, options) {
    const [weekday, month] = [widthOf(options, 'weekday', 3, 4), widthOf(options, 'month', 1, 4)];
    const [year, day] = [widthOf(options, 'year', 1, 2), widthOf(options, 'day', 1, 2)];
    const [E, y, M, d] = ['E'.repeat(weekday), 'y'.repeat(year), 'M'.repeat(month), 'd'.repeat(day)];
    const fields = [E, y, M, d].filter(Boolean);
    if (!locale.isEnglish && (weekday || !year || !day || !month || month > 2)) refuse(`this form of date in ${locale.tag}`);
    if (fields.length === 1) return fields[0];
    if (!month || (weekday && !day)) refuse('this form of date');
    const isDayFirst = locale.date.startsWith('d');
    let pattern = isDayFirst ? [d, M, y].filter(Boolean).join(' ') : `${M}${d && ` ${d}`}${y && `${d && ','} ${y}`}`;
    if (month <= 2) {
      pattern = locale.date.replace(/y|M+|d+/g, (letters) => {
        const wanted = { y, M, d }[letters[0]];
        return wanted.length === 1 && letters[0] !== 'y' ? letters : wanted;
      });
      pattern = pattern.replace('//', '/').replace(/^\/|\/$/, '');
    }
    return weekday ? `${E}${isDayFirst && !year ? '' : ','} ${pattern}` : pattern;
  }

  function timePattern(locale, options) {
    const [hour, minute, second] = ['hour', 'minute', 'second'].map((name) => widthOf(options, name, 1, 2));
    const fraction = options.fractionalSecondDigits;
    if (!hour && minute && !second && fraction === undefined && locale.isEnglish) return 'm';
    if (!hour || (second && !minute) || (fraction !== undefined && !(second && locale.isEnglish && fraction <= 3))) {
      refuse('this form of time');
    }
    const cycle = options.hour12 === undefined ? options.hourCycle : options.hour12 ? 'h12' : 'h23';
    if (![undefined, 'h12', 'h23'].includes(cycle)) refuse(`hourCycle: ${cycle}`);
    const isUsual = cycle === undefined || (cycle === 'h12') === locale.time.includes('a');
    let pattern = (isUsual ? locale.time : locale.otherTime) || refuse(`this hour cycle in ${locale.tag}`);
    if (!minute && !pattern.includes('a')) pattern = locale.hour;
    else if (!minute) pattern = locale.isEnglish ? 'h a' : refuse(`this form of time in ${locale.tag}`);
    else pattern = second ? pattern.replace('ss', fraction ? `ss.${'S'.repeat(fraction)}` : 'ss') : pattern.replace(/.ss/, '');
    if (hour === 2) return pattern.replace(/(?<!')([hH])+/, '$1$1');
    return minute === 2 && !locale.time.includes('a') ? pattern.replace('HH', 'H') : pattern;
  }

  // `needed` says which fields the method must show, and `defaults` which it shows if the options name none of those.
  function formatter(locales, given, needed, defaults) {
    const [locale, options] = [localeOf(locales), { ...given }];
    for (const name of ['era', 'dayPeriod']) if (options[name] !== undefined) refuse(`the option ${name}`);
    if ((options.calendar ?? 'gregory') !== 'gregory') refuse('another calendar');
    if ((options.numberingSystem ?? 'latn') !== 'latn') refuse('another numbering system');
    const { dateStyle, timeStyle, timeZoneName } = options;
    if (dateStyle !== undefined || timeStyle !== undefined) {
      if (hasAny(options, [...DATE, ...TIME])) throw new TypeError('dateStyle and timeStyle exclude the options of single fields');
      if (dateStyle !== undefined && dateStyle !== 'short') Object.assign(options, DATE_STYLES[dateStyle] ?? refuse(`dateStyle: ${dateStyle}`));
      if (![undefined, 'short', 'medium'].includes(timeStyle)) refuse(`timeStyle: ${timeStyle}`);
      if (timeStyle) Object.assign(options, { hour: 'numeric', minute: 'numeric', second: timeStyle === 'medium' ? 'numeric' : undefined });
    } else if (!hasAny(options, needed)) {
      for (const name of defaults) options[name] = 'numeric';
    }
    const date = dateStyle === 'short' ? locale.shortDate : hasAny(options, DATE) ? datePattern(locale, options) : '';
    let time = hasAny(options, TIME) ? timePattern(locale, options) : '';
    const zone = options.timeZone === undefined ? undefined : String(options.timeZone);
    if (zone !== undefined) calendar.offsetOf(zone, 0, false);
    if (timeZoneName !== undefined) {
      const name = timeZoneName === 'short' && zone === 'UTC' ? " 'UTC'" : ZONE_NAMES[timeZoneName];
      time += name && time && locale.isEnglish ? name : refuse(`timeZoneName: ${timeZoneName} here`);
    }
    const glue = date.includes('MMMM') ? " 'at' " : /^E+$/.test(date) ? ' ' : locale.glue;
    const pattern = date && time ? date + glue + time : date + time;
    const parts = (instant) => calendar.format(pattern, instant, zone, locale);
    return { locale: locale.tag, zone, parts, text: (instant) => parts(instant).map((part) => part.value).join('') };
  }

  const [YMD, HMS] = [DATE.slice(1), TIME.slice(0, 3)];
  for (const [name, needed, defaults] of [
    ['toLocaleString', [...DATE, ...TIME], [...YMD, ...HMS]],
    ['toLocaleDateString', DATE, YMD],
    ['toLocaleTimeString', TIME, HMS],
  ]) {
    const cached = calendar.memoized((key) => formatter(...JSON.parse(key), needed, defaults));
    Date.prototype[name] = function (locales, options) {
      const time = this.getTime();
      return Number.isNaN(time) ? 'Invalid Date' : cached(JSON.stringify([locales, options])).text(time);
    };
  }

  // It can be called with or without `new`.
  function DateTimeFormat(locales, options) {
    const { locale, zone, parts, text } = formatter(locales, options, [...DATE, ...TIME], YMD);
    const instant = (date) => (date === undefined ? Date.now() : new Date(Number(date)).getTime());
    return Object.assign(Object.create(DateTimeFormat.prototype), {
      format: (date) => text(instant(date)),
      formatToParts: (date) => parts(instant(date)),
      resolvedOptions: () => ({ ...options, locale, timeZone: zone ?? processZone() }),
    });
  }

  // The process's zone has no name here, unless it is UTC.
  function processZone() {
    const year = new Date().getUTCFullYear();
    const isUtc = [0, 6].every((month) => new Date(Date.UTC(year, month)).getTimezoneOffset() === 0);
    return isUtc ? 'UTC' : undefined;
  }

  globalThis.Intl = { DateTimeFormat };
};
