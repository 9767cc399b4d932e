"""Every function and operator that takes or returns a time, with every type of time in each of its arguments.

The values lie around the clock changes of a zone. Results are compared with their type, as the server spells them.
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import product
from zoneinfo import ZoneInfo

from postgresql.dataset import ZONES
from postgresql.documented import Difference as D
from postgresql.forms import Form, differs, same, strings
from postgresql.tree import Node

PLACEHOLDER = re.compile(r"\{(\w+)\}")
MOMENTS = ["instant", "wall", "day"]
BOUNDS = ["TIMESTAMPTZ", "TIMESTAMP", "DATE"]
CHOICES = {
    "moment": MOMENTS,
    "stamp": ["instant", "wall"],
    "origin": [*(f"{name} '2001-07-01 00:10'" for name in BOUNDS), "'2001-07-01 00:10'"],
    "bound": BOUNDS,
    "type": "timestamptz timestamp date text timestamptz(0) timestamp(0)".split(),
    "zone": strings("UTC; Europe/Berlin; CET; eet; WET; MET"),
    "unit": strings("hour; day; month"),
    "stride": strings("90 minutes; 1 day"),
    "field": "epoch day dow week".split(),
    "now": "now() current_timestamp transaction_timestamp() localtimestamp".split(),
    "sign": ["+", "-"],
    "compare": ["=", "<"],
    "extreme": ["greatest", "least"],
    "aggregate": ["min", "max"],
    "span_pattern": strings("""HH24:MI:SS; HH12 HH AM; YYYY YYY YY Y MM DD DDD; FMDD "days" FMHH24:FMMI; SSSS MS US
        FF1 FF3 FF6; Day; TZ"""),
}

VALUES = [
    *same("""
    {moment}; clock; span; {moment}::{type}; {stamp}::time; {moment}::text::{type}; date({moment})
    ({moment} AT TIME ZONE {zone}); timezone({zone}, {stamp}); (wall::text || ' ' || {zone})::timestamptz
    date_trunc({unit}, {moment}); date_trunc({unit}, {moment}, {zone}); date_trunc({unit}, span)
    date_trunc('month', {moment}, 'Europe/Berlin') AT TIME ZONE 'Europe/Berlin'
    date_bin({stride}, {moment}, {origin}); date_bin({stride}, '2024-07-01 12:00', {origin})
    time_bucket({stride}, {stamp}); time_bucket({stride}, {stamp}, origin => {origin})
    time_bucket({stride}, instant, INTERVAL '10 minutes'); time_bucket('1 week', {moment}, timezone => {zone})
    extract({field} FROM {moment})::float8; date_part('{field}', {moment}); date_part('hour', {moment})
    date_part('timezone', instant); date_part('month', span); date_part('epoch', clock)
    age({moment}, {moment}); age({moment}, {origin}); ({moment} - {moment}); ({moment} - {origin})
    (wall {sign} span); (day {sign} span); (span + wall); (span + day); (day {sign} 1); (day + clock); (clock + day)
    (clock {sign} span); (clock - TIME '12:00'); (span * 1.5); (span / 2); (span {sign} span); (-span)
    ({moment} {compare} {moment}); ({moment} {compare} {origin}); ({moment} IN ({moment}, {origin}))
    (wall {compare} '2024-03-31 02:30'); ({moment} BETWEEN day AND {stamp})
    coalesce({moment}, {moment}); coalesce(nullif({moment}, day), {origin}); nullif({moment}, {origin})
    nullif(instant, {moment}); nullif(day, {moment}); coalesce({moment}, {moment}) AT TIME ZONE 'Asia/Tokyo'
    {extreme}({moment}, {moment}); CASE WHEN k % 2 = 0 THEN {moment} ELSE {moment} END
    to_char({moment}, 'YYYY-MM-DD HH24:MI:SS.MS OF'); to_char(span, {span_pattern}); to_char(clock, 'HH24:MI:SS AM')
    to_char(instant - TIMESTAMPTZ '2024-01-01', 'DD HH24:MI'); to_timestamp(date_part('epoch', {moment}))
    to_timestamp(to_char(wall, 'YYYYMMDD HH24:MI'), 'YYYYMMDD HH24:MI'); to_date(day::text, 'YYYY-MM-DD')
    make_date(2024, 3, k % 28 + 1); make_interval(days => k); concat({moment}, clock, span); ({moment} || '')
    {aggregate}({moment}) OVER (ORDER BY k); lag({moment}) OVER (ORDER BY k); first_value({moment}) OVER (ORDER BY k)
    lead({moment}, 1, {origin}) OVER (ORDER BY k); count(*) OVER (ORDER BY wall RANGE INTERVAL '1 day' PRECEDING)
    last_value({moment}) OVER (ORDER BY k); nth_value({moment}, 2) OVER (ORDER BY k); sum(span) OVER (ORDER BY k)
    format('%s', {moment}); concat_ws(' ', {moment}, span)
    {now} - {now}; date_trunc('millennium', {now}); current_date - current_date; localtime - localtime
    """),
    differs("(instant {sign} span)", D.REPEATED_TIME, "shift(instant, {0}1 * span)"),
]
# `FIRST` and `LAST` are local times around a clock change.
QUERIES = same("""
    SELECT c FROM generate_series({bound} FIRST, {bound} LAST, {stride}) AS c
    SELECT c FROM generate_series({bound} FIRST, LAST, INTERVAL '1 day') AS c
    SELECT c FROM generate_series(FIRST, {bound} LAST, INTERVAL '1 day') AS c
    SELECT {moment} AS c FROM times UNION ALL SELECT {moment} FROM times
    SELECT {aggregate}({moment}) AS c FROM times; SELECT DISTINCT {moment} AS c FROM times
    SELECT percentile_disc(0.5) WITHIN GROUP (ORDER BY {moment}) AS c FROM times
    SELECT mode() WITHIN GROUP (ORDER BY {moment}) AS c FROM times; SELECT {aggregate}(clock) AS c FROM times
    SELECT a.k AS c, b.k FROM times a JOIN times b ON a.{moment} = b.{moment}
    SELECT k AS c FROM times WHERE {moment} IN (SELECT {moment} FROM times)
    SELECT c FROM (VALUES ({bound} FIRST), ({bound} LAST)) AS v (c)
""")
SPANS = ["1 day", "24 hours", "-1 mon", "1 year 2 mons 3 days 04:05:06.789", "-1 day -13:30:00.5", "0", "100 hours"]


def table(zone: str) -> str:
    """The WITH query `times`. Its wall-clock times include those that the zone skips, but none that it repeats."""
    rows: list[str] = []
    for change, minutes in product(ZONES[zone], [-1470, -30, 0, 15, 1455]):
        instant = datetime.fromisoformat(change) + timedelta(minutes=minutes)
        before = (instant - timedelta(days=1)).astimezone(ZoneInfo(zone))
        wall = before + timedelta(days=1)
        if wall.replace(fold=0).astimezone(UTC) < wall.replace(fold=1).astimezone(UTC):
            wall -= timedelta(hours=2)
        times = f"TIMESTAMPTZ '{instant}', TIMESTAMP '{wall:%F %T}', DATE '{wall:%F}', TIME '{wall:%T}'"
        rows.append(f"({len(rows)}, {times}, INTERVAL '{SPANS[len(rows) % len(SPANS)]}')")
    return f"WITH times (k, instant, wall, day, clock, span) AS (VALUES {', '.join(rows)}) "


def filled(form: Form) -> Iterator[Node]:
    for words in product(*(CHOICES[name] for name in PLACEHOLDER.findall(form.template))):
        yield Node(PLACEHOLDER.sub("{}", form.template), tuple(map(Node, words)), documented=form.documented)


def queries(zone: str) -> Iterator[Node]:
    rows = Node(table(zone))
    for value in (value for form in VALUES for value in filled(form)):
        yield Node("{}SELECT k, {} AS c FROM times", (rows, value))
    change = datetime.fromisoformat(ZONES[zone][0])
    first, last = (f"'{change + timedelta(days=days):%F} 12:00'" for days in (-2, 2))
    for form in QUERIES:
        for query in filled(Form(form.template.replace("FIRST", first).replace("LAST", last))):
            yield Node("{}{}", (rows, query))
