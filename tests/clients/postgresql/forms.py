"""The expressions of each type. `{int}` stands for an expression of that type, and `{unit}` for one of WORDS.

`{again}` repeats the first part of a form, which invites the optimizer to simplify it.
"""

from dataclasses import dataclass

from postgresql.dataset import TEXTS, ZONES, quoted
from postgresql.documented import Difference as D


@dataclass(frozen=True)
class Form:
    template: str
    # A documented difference, and the template that spells it out. `{0}` is the first placeholder of `template`.
    documented: tuple[D, str] | None = None


def same(templates: str) -> list[Form]:
    """Forms that are separated by semicolons or line ends."""
    return [Form(template.strip()) for template in templates.replace("\n", ";").split(";") if template.strip()]


def differs(template: str, difference: D, spelled_out: str) -> Form:
    return Form(template, (difference, spelled_out))


def strings(words: str) -> list[str]:
    return [quoted(word.strip()) for word in words.replace("\n", ";").split(";") if word.strip()]


INTERVALS = strings("""0; 1 second; 1.5 seconds; 90 minutes; 1 hour; -1 hour; 24 hours; 25 hours; 1 day; -1 day; 7 days
    30 days; 1 month; -1 month; 1 year; 1 day 02:30:00; 1 mon -1 day; -1 day +3 hours; 1h30m; 1.5 days; 2 weeks
    PT45M""")

# Timestamps and dates are taken from the rows.
LITERALS = {
    "small": ["0", "1", "1", "2", "2", "3", "5", "(-1)", "(-2)"],
    "int": ["0", "1", "2", "3", "7", "10", "(-1)", "(-7)", "100", "221", "65535", "2147483648", "9007199254740993"],
    "decimal": ["0.0", "0.1", "0.5", "1.0", "1.005", "2.5", "2.50", "3.49", "(-2.5)", "10.3", "200.0"],
    "double": [f"{text}::float8" for text in strings("0; -0; 0.1; 1; 2.5; -1.5; 1e15; 1e-7; NaN; Infinity; -Infinity")],
    "real": [f"{text}::real" for text in strings("0; 0.1; 2.5; 10.3; 1e6; NaN")],
    "text": [f"{quoted(text)}::text" for text in [*TEXTS, "north", "r1"]],
    "bool": ["true", "false"],
    "time": [f"TIME {text}" for text in strings("00:00; 01:30; 02:30:00.5; 12:00; 23:59:59")],
    "interval": [f"INTERVAL {text}" for text in INTERVALS],
}
SQL_TYPES = {
    "small": "int",
    "int": "bigint",
    "decimal": "numeric(10,2)",
    "double": "float8",
    "instant": "timestamptz",
    "wall": "timestamp",
}

WORDS = {
    "compare": ["=", "<>", "<", "<=", ">", ">="],
    "logic": ["AND", "OR"],
    "not": ["", "NOT "],
    "sign": ["+", "-"],
    "operator": ["+", "-", "*"],
    "digits": ["0", "1", "2", "3", "-1"],
    "count": ["1", "2", "3"],
    "string": [quoted(text) for text in TEXTS],
    "duration": INTERVALS,
    "stride": strings("1 second; 15 minutes; 1 hour; 90 minutes; 1 day; 7 days"),
    "zone": [quoted(zone) for zone in ZONES],
    "unit": strings("milliseconds; second; minute; hour; day; day; week; month; quarter; year; decade; century"),
    "date_field": "year quarter month week day dow isodow doy isoyear decade century epoch".split(),
    "time_field": "hour minute second milliseconds microseconds epoch".split(),
    "zone_field": "timezone timezone_hour timezone_minute".split(),
    "interval_field": "year month day hour minute second epoch".split(),
    "integer_text": strings("0; 7; -12; +5; 007") + ["' 42 '"],
    "number_text": strings("0; 2.5; -0.125; 1e3; .5; 3.") + ["' 1.5 '"],
    "bool_text": strings("true; false; t; f; yes; no; on; off; 1; 0; TRUE"),
    "like": strings(r"%; a%; %b; _; a_b; a\_b; %\%; %pump%; __; A%; %ü%; a.b; %\\%; _%_") + ["''"],
    "similar": strings(r"%; a_b; (a|b)%; [a-c]+; %[0-9]{2}%; pump_?; a.b; (ab|c)*"),
    "regex": strings(r"""a; ^a; b$; a.b; ^.*$; .*; ^$; [a-c]+; [^a]; \d+; \w+; \s; \mpump\M; \ypump; (a)(b)?; (b|c)a
        ^(a|b)$; [[:upper:]]; [[:alpha:]]+; a{2}|b; x*; \.; e$; ^b; (\d)(\d); [.\\]; \W; (?i)AB; a.*?c; \Aa; b\Z
        a|ab|abc; ^ab$; ^(ab|Ab)$; a_b; 50%; x\\y; b*; []a[]; \<a; (?n)^b; {; (a|ab)(c|bca)?"""),
    "flags": strings("g; i; gi; n; gn; c") + ["''"],
    "replacement": strings(r"_; <\&>; \1; \2\1; $1; \\") + ["''"],
    "time_pattern": strings("""YYYY-MM-DD HH24:MI:SS; HH12:MI AM; Dy, DD Mon YY; FMDay FMMonth FMDD; IYYY-IW-ID
        Q DDD WW W D
        SS.MS US; TZH:TZM OF; MONTH DAY; YYYY"q"Q; SSSS"""),
    "format": strings("%s and %s; %2$s %1$s; %L, %L; [%5s|%-5s]; %s%%; %1$L %s"),
}

# For every type `T`.
GENERIC = same("""
    coalesce({T}, {T}); coalesce(NULL, {T}, {T}); nullif({T}, {T})
    CASE WHEN {bool} THEN {T} ELSE {T} END; CASE WHEN {bool} THEN {T} WHEN {bool} THEN {T} END
    nullif({T}, {again}); CASE {small} WHEN 1 THEN {T} WHEN 2 THEN NULL ELSE {T} END
""")
# For the types whose equal values are identical.
EXTREMES = same("greatest({T}, {T}); least({T}, {T}, {T})")
CONDITIONS = same("""
    ({T} {compare} {T}); ({T} {compare} {T}); ({T} {compare} {literal}); ({column} {compare} {literal})
    ({column} {compare} {literal}); ({T} IS {not}NULL); ({T} IS {not}DISTINCT FROM {T})
    ({T} {not}BETWEEN {literal} AND {T}); ({T} {not}IN ({literal}, {literal})); ({T} {not}IN ({T}, {literal}, NULL))
    ({column} {not}IN ({literal}, {literal}, {literal}, {literal})); ({T} {compare} {again})
    ({column} {not}IN ({literal}, {literal}) {logic} {again} {not}IN ({literal}, {literal}))
    ({column} {compare} {literal} {logic} {again} {compare} {literal}); ({column} = {literal} OR {again} = {literal})
    (CASE {T} WHEN {literal} THEN true WHEN {again} THEN false END)
""")


def extract(fields: str, source: str) -> Form:
    return differs(f"extract({{{fields}}} FROM {{{source}}})", D.DOUBLE, "extract({0} FROM {1})::float8")


# These are `numeric` in PostgreSQL.
EXTRACTS = [
    *(extract(fields, "instant") for fields in ["date_field", "time_field", "zone_field"]),
    *(extract(fields, "wall") for fields in ["date_field", "time_field"]),
    extract("date_field", "date"),
    extract("time_field", "time"),
    extract("interval_field", "interval"),
]

SHIFT = differs("({instant} {sign} {interval})", D.REPEATED_TIME, "shift({0}, {1}1 * {2})")

FORMS = {
    "small": same("({small} + 1); (-{small}); abs({small}); length({text}); {bool}::int; ({int} % 4)::int"),
    "int": [
        differs("({int} {operator} {int})", D.BIGINT, "({0}::bigint {1} {2})"),
        differs("({decimal} / {count})::bigint", D.DOUBLE, "as_double({0}::numeric(80,30) / {1})::bigint"),
        differs("({int} {operator} {small})", D.BIGINT, "({0}::bigint {1} {2})"),
        *same("""
        {small}; (-{int}); abs({int}); ({int} / nullif({int}, 0)); ({int} % nullif({int}, 0)); ({int} / {count})
        mod({int}, {count}); gcd({int}, {int}); ({int} & {int}); ({int} | {int}); ({int} # {int}); (~{int})
        ({int}::bigint << {count}); ({int} >> {count}); {decimal}::int; {decimal}::bigint; {finite}::bigint
        ({int} # {again}); ({int} - {again}); ({int} * 0); ({int} % 1); ({int} & 0); ({int} / {int}); {double}::int
        {int}::smallint::int; {text}::int; ({int}::bigint * 4294967296); {real}::bigint
        {int}::int; {integer_text}::int; {int}::text::bigint; ({date} - {date})
        char_length({text}); octet_length({text}); bit_length({text}); ascii({text}); strpos({text}, {text})
        position({string} IN {text}); regexp_count({text}, {regex}); regexp_count({text}, {regex}, {count}, 'i')
        width_bucket({finite}, 0, 10, 5)
        width_bucket({decimal}, 3.5, -2.5, {count})
        """),
    ],
    "decimal": [
        differs("{finite}::numeric", D.NUMERIC, "{0}::numeric(38,10)"),
        differs("{decimal}::numeric", D.NUMERIC, "{0}::numeric(38,10)"),
        *same("""
        ({decimal} {operator} {decimal}); ({decimal} {operator} {int}); ({int} {operator} {decimal}); (-{decimal})
        abs({decimal}); round({decimal}); round({decimal}, {digits}); trunc({decimal}); trunc({decimal}, {digits})
        ceil({decimal}); floor({decimal}); ({decimal} % nullif({decimal}, 0)); mod({decimal}, {count})
        ({decimal} * 0); ({decimal} % 1); ({decimal} * 1); {decimal}::numeric(3,1); {double}::numeric(30,2)
        {decimal}::numeric(20,1)
        {int}::numeric(30,2); {finite}::numeric(30,2); {number_text}::numeric(10,2); coalesce({decimal}, {int})
        """),
    ],
    "double": [
        *EXTRACTS,
        differs("round({double})", D.ROUND, "round_away({0})"),
        differs("sqrt(abs({decimal}))", D.MATH, "sqrt(abs({0})::float8)"),
        differs("round({int} / 200.0, {digits})", D.DOUBLE, "round(as_double(as_double({0}) * 0.005), {1})::float8"),
        differs(
            "round({decimal} / nullif({decimal}, 0), 2)",
            D.DOUBLE,
            "round(as_double({0}::numeric(80,30) / nullif({1}, 0)), 2)::float8",
        ),
        differs("power({decimal}, {count})", D.MATH, "power({0}::float8, {1})"),
        *same("""
        ({double} {operator} {double}); ({double} {operator} {int}); ({decimal} {operator} {double}); (-{double})
        ({real} {operator} {double}); ({real} {operator} {int}); ({double} / nullif({double}, 0)); ({double} * 0)
        ({double} + 0); abs({double}); sign({double}); ceil({double}); floor({double}); trunc({double})
        sqrt(abs({double})); ln(abs({double}) + 1); power({double}, {count}); ({finite} ^ 2); atan({double})
        sin({double})
        atan2({double}, {double}); {int}::float8; {decimal}::float8; {real}::float8; {number_text}::float8
        ({double} - {again}); ({double} / {double}); ({double} / 1); power({double}, 0); sqrt({double}); ln({double})
        degrees({double}); cos({double}); exp({double}); log({double})
        {double}::text::float8; coalesce({double}, {int}); coalesce({double}, {decimal})
        (greatest({double}, {double}) + 0); (least({double}, {double}) + 0)
        date_part('{date_field}', {instant}); date_part('{time_field}', {instant})
        """),
    ],
    "real": same("({real} {operator} {real}); (-{real}); abs({real}); {finite}::real; {int}::real; {decimal}::real"),
    "text": [
        differs("upper({text})", D.CASE, "replace(upper({0}), 'ß', 'SS')"),
        differs("extract({time_field} FROM {instant})::text", D.DOUBLE, "extract({0} FROM {1})::float8::text"),
        differs("concat({text}, {bool})", D.BOOLEAN_TEXT, "concat({0}, {1}::text)"),
        *same("""
        ({text} || {text}); ({text} || {int}); ({double} || {string}); ({text} || {date})
        concat({text}, {int}, {double})
        concat_ws({text}, {text}, {real}, {instant}); lower({text}); initcap({text}); reverse({text}); md5({text})
        left({text}, {small}); right({text}, {small}); substr({text}, {small}); substr({text}, {small}, {small})
        substring({text} FROM {small} FOR {count}); substring({text} FROM {regex}); repeat({text}, {small})
        lpad({text}, {small}); lpad({text}, 7, {text}); rpad({text}, {small}, {string}); trim({text}); ltrim({text})
        rtrim({text}, {string}); btrim({text}, {text}); trim(LEADING {string} FROM {text})
        replace({text}, {text}, {text})
        translate({text}, {string}, {string}); split_part({text}, {string}, {count}); split_part({text}, ',', -{count})
        overlay({text} PLACING {string} FROM {count} FOR {small}); chr(100 + {small}); to_hex({int}::bigint)
        regexp_replace({text}, {regex}, {replacement}); regexp_replace({text}, {regex}, {replacement}, {flags})
        regexp_substr({text}, {regex}); regexp_substr({text}, {regex}, {count}, {count}, 'i', 1)
        format({format}, {text}, {int}); format({format}, {double}, {date})
        format('%I', coalesce({text}, 'order')); {text}::varchar(3); coalesce({text}, {string})
        {int}::text; {double}::text; {real}::text; {bool}::text; {instant}::text; {wall}::text; {date}::text
        {time}::text
        {interval}::text; {decimal}::numeric(30,3)::text; extract(hour FROM {instant})::text
        (extract(year FROM {instant}) || '-' || extract(month FROM {instant})); to_char({instant}, {time_pattern})
        to_char({wall}, {time_pattern})
        """),
    ],
    "bool": [
        differs("({real} {compare} {decimal})", D.FLOAT, "({0} {1} {2}::real)"),
        differs("({instant} {compare} {wall})", D.REPEATED_TIME, "({0} {1} earlier({2}))"),
        differs("({instant} {compare} {local_text})", D.REPEATED_TIME, "({0} {1} earlier({2}))"),
        *same("({bool} AND {bool}); ({bool} OR {bool}); (NOT {bool})") * 5,
        *same("""
        ({bool} IS {not}TRUE); ({bool} IS {not}FALSE); ({bool} IS {not}UNKNOWN); ({bool} = {bool_text})
        {bool_text}::bool
        ({bool} {logic} NOT {again}); ({bool} {logic} ({again} {logic} {bool})); ({bool} {logic} NULL)
        ({bool} {compare} {bool_text}); CASE WHEN {bool} THEN true ELSE false END; ({text} {not}LIKE {text})
        ({int} {not}IN ({decimal}, {int})); ({double} {not}IN ({int}, 2.5)); ({rounded} {compare} {count})
        {small}::int::bool; ({int} {compare} {decimal}); ({int} {compare} {double}); ({decimal} {compare} {double})
        ({real} {compare} {double}); ({real} {compare} {int}); ({int} {compare} {integer_text})
        ({decimal} {compare} {number_text}); ({double} {compare} {number_text}); ({text} {compare} {string})
        ({instant} {compare} {date}); ({instant} {compare} {instant_text}); ({date} {compare} {date_text})
        ({interval} {compare} {duration}); ({text} {not}LIKE {like}); ({text} {not}ILIKE {like})
        ({text} {not}SIMILAR TO {similar}); ({text} ~ {regex}); ({text} ~* {regex}); ({text} !~ {regex})
        regexp_like({text}, {regex}); starts_with({text}, {text}); ({int} = ANY (ARRAY[1, 2, 7]))
        """),
    ],
    "instant": [
        differs("{shifted}", D.PRECISION, "date_trunc('milliseconds', {0})"),
        differs("({instant} {sign} INTERVAL {duration})", D.REPEATED_TIME, "shift({0}, {1}1 * INTERVAL {2})"),
        differs("{wall}::timestamptz", D.REPEATED_TIME, "earlier({0})"),
        differs("{local_text}::timestamptz", D.REPEATED_TIME, "earlier({0})"),
        differs("({wall} AT TIME ZONE {zone})", D.REPEATED_TIME, "earlier({0} AT TIME ZONE {1}, {1})"),
        differs(
            "to_timestamp(to_char({instant}, 'DD.MM.YYYY HH24:MI'), 'DD.MM.YYYY HH24:MI')",
            D.REPEATED_TIME,
            "earlier(to_timestamp(to_char({0}, 'DD.MM.YYYY HH24:MI'), 'DD.MM.YYYY HH24:MI'))",
        ),
        *same("""
        date_trunc({unit}, {instant}); date_trunc({unit}, {instant}); date_trunc({unit}, {instant}, {zone})
        date_bin({stride}, {instant}, TIMESTAMPTZ '2001-01-01 00:10Z'); {date}::timestamptz; {instant}::timestamptz(0)
        {instant}::text::timestamptz; to_timestamp(1711846800 + {decimal}::numeric(20,3) % 100000)
        coalesce({instant}, {instant_text}); time_bucket({stride}, {instant}); time_bucket('1 day', {instant}, {zone})
        time_bucket('1 week', {instant}, {zone}); time_bucket('3 months', {instant}, timezone => {zone})
        time_bucket({stride}, {instant}, INTERVAL '-10 minutes')
        """),
    ],
    "wall": [
        differs("({wall} {sign} {interval})", D.PRECISION, "date_trunc('milliseconds', {0} {1} {2})"),
        differs("({instant} AT TIME ZONE '+02:00')", D.OFFSET, "({0} AT TIME ZONE '-02:00')"),
        *same("""
        {instant}::timestamp; ({instant} AT TIME ZONE {zone}); {date}::timestamp
        ({date} {sign} {interval}); ({date} + {time}); date_trunc({unit}, {wall}); {instant_text}::timestamp
        {wall}::timestamp(0); date_bin({stride}, {wall}, TIMESTAMP '2001-01-01')
        """),
    ],
    "date": same("""
        {instant}::date; {instant}::date; {wall}::date; date({instant}); ({date} {sign} {small}); {instant_text}::date
        make_date(2024, {count}, 28 + {small} % 2); to_date(to_char({instant}, 'YYYYMMDD'), 'YYYYMMDD')
    """),
    "time": same("{instant}::time; {wall}::time; ({time} {sign} {interval})"),
    "interval": same("""
        ({instant} - {instant}); ({instant} - {instant}); ({wall} - {wall}); ({time} - {time}); (-{interval})
        ({interval} {sign} {interval}); ({interval} * {small}); ({interval} * 1.5); ({interval} / {count})
        ({interval} / nullif({decimal}::numeric(30,1) % 10, 0)); ({interval} * ({decimal} % 10))
        {duration}::interval; {interval}::text::interval; age({instant}, {instant}); age({wall}, {wall})
        make_interval(0, {small}, 0, {small}, {small}); make_interval(days => {small}, secs => 1.5)
    """),
}

# Values that are only selected, because the name of their column tells how they are compared.
EQUAL_VALUES = same("greatest({interval}, {interval}); least({interval}, {interval}); least({double}, {real})")
SCALED_VALUES = [differs("{decimal}::text", D.SCALE, "{0}::text")]
NEAR_VALUES = same("({decimal} / nullif({decimal}, 0)); ({int} / nullif({decimal}, 0)); ({decimal} / {count})")

# Aggregates by the type of their result. They also work with OVER.
AGGREGATES = {
    "int": same("""
        count(*); count(*); count({any}); sum({small}); min({int}); max({int}); bit_xor({int}); bit_or({int})
        bit_and({int})
    """),
    "decimal": same("sum({decimal}); sum({int}); min({decimal}); max({decimal})"),
    "text": same("min({text}); max({text})"),
    "bool": same("bool_and({bool}); bool_or({bool}); every({bool})"),
    "instant": same("min({instant}); max({instant})"),
    "date": same("min({date}); max({date})"),
}
EQUAL_AGGREGATES = same("""
    min({double}); max({double}); min({real}); max({real}); min({interval}); max({interval}); sum({summable})
    sum({summable}); avg({summable}); sum({interval})
""")
NEAR_AGGREGATES = same("""
    avg({int}); avg({decimal}); stddev({small}); variance({summable}); stddev_pop({decimal})
    corr({summable}, {small}); var_samp({finite}); covar_pop({small}, {summable}); regr_slope({summable}, {small})
""")
NEAR_AGGREGATES.append(differs("var_pop({summable})", D.SINGLE_VALUE, "var_pop_or_zero({0})"))
# These do not work with OVER.
GROUP_AGGREGATES = same("""
    count(DISTINCT {any}); count(DISTINCT {any}); sum(DISTINCT {int}); sum(DISTINCT {decimal})
    string_agg({text}, ',' ORDER BY {key}); mode() WITHIN GROUP (ORDER BY {int})
    percentile_disc(0.5) WITHIN GROUP (ORDER BY {text}); percentile_disc(0.9) WITHIN GROUP (ORDER BY {instant})
""")
NEAR_GROUP_AGGREGATES = same("percentile_cont(0.25) WITHIN GROUP (ORDER BY {finite}); avg(DISTINCT {small})")

# Window functions that give the same result for rows that tie, and those that need an order without ties.
RANKS = same("rank(); dense_rank(); percent_rank(); cume_dist()")
POSITIONS = same("""
    row_number(); ntile({count}); lag({any}); lead({any}, {count}); lag({int}, 1, 0); lag({int}, 1, 0.5)
    lead({text}, 2, 'none'); lag({double}, -1); first_value({any}); last_value({any}); nth_value({any}, {count})
""")
# The offsets of RANGE frames, by the type of the key.
RANGE_OFFSETS = {
    "int": ["0", "1", "2", "100"],
    "decimal": ["0.5", "1", "2.51"],
    "double": ["0", "1", "1.5"],
    "instant": [f"INTERVAL {text}" for text in strings("30 minutes; 1 hour; 24 hours; 0.5 seconds")],
    "wall": [f"INTERVAL {text}" for text in strings("1 hour; 1 day; 7 days")],
    "date": [f"INTERVAL {text}" for text in strings("1 day; 1 month")],
}
