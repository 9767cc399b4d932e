"""The documented differences from PostgreSQL that generated queries can meet.

No form is avoided because it differs. Both servers first get the same text. If they disagree, PostgreSQL gets the query
again with the documented behaviour spelled out, and that answer must match.
"""

from enum import Enum


class Difference(Enum):
    """Each value is a quotation from docs/sql/standard.md or standard-functions.md."""

    BIGINT = "Integer arithmetic is done in BIGINT"
    DOUBLE = "are DOUBLE, with about 16 digits"
    MATH = "These are computed in DOUBLE"
    OVERFLOW = "A float that is too large for its type becomes infinity"
    ROUND = "`round` rounds halves away from zero, also for DOUBLE"
    NUMERIC = "Without a DECIMAL precision, it has 10 digits after the point"
    SCALE = "All values of a decimal expression have the same scale"
    FLOAT = "A decimal that is compared with a FLOAT is converted to FLOAT"
    REPEATED_TIME = "A local time that occurs twice is the earlier instant"
    PRECISION = "A timestamp plus an interval keeps the precision of the timestamp"
    OFFSET = "means two hours east of UTC"
    BOOLEAN_TEXT = "Booleans become `true` and `false`"
    INTERVAL_SETS = "keep `'1 day'` and `'24 hours'` apart"
    SINGLE_VALUE = "of a single NaN or infinity can be 0"
    LIKE = "ends with a single backslash matches a backslash"
    CASE = "`upper('ß')` is `SS`"


# PostgreSQL's errors where Tidemark gives a value.
MISSING_ERRORS = {
    "value out of range: overflow": Difference.OVERFLOW,
    "value out of range: underflow": Difference.OVERFLOW,
    "LIKE pattern must not end with escape character": Difference.LIKE,
}

# What the spelled-out queries call, and `time_bucket` as TimescaleDB's manual describes it. Unlike there, whole days
# follow the session's zone.
FUNCTIONS = """
CREATE FUNCTION earlier(t timestamptz, zone text DEFAULT current_setting('TimeZone')) RETURNS timestamptz
RETURN (SELECT min(t - step) FROM unnest('{0, 30 min, 1 hour}'::interval[]) step
        WHERE (t - step) AT TIME ZONE zone = t AT TIME ZONE zone);

CREATE FUNCTION bucket(width interval, t timestamptz, origin timestamptz, wall_origin timestamp) RETURNS timestamptz
RETURN CASE WHEN date_trunc('day', width) = width THEN earlier(date_bin(width, t::timestamp, wall_origin)::timestamptz)
            ELSE date_bin(width, t, origin) END;

CREATE FUNCTION time_bucket(width interval, t timestamptz) RETURNS timestamptz
RETURN bucket(width, t, '2000-01-03 00:00Z', '2000-01-03');

CREATE FUNCTION time_bucket(width interval, t timestamp) RETURNS timestamp RETURN date_bin(width, t, '2000-01-03');

CREATE FUNCTION time_bucket(width interval, t timestamptz, origin timestamptz) RETURNS timestamptz
RETURN bucket(width, t, origin, origin::timestamp);

CREATE FUNCTION time_bucket(width interval, t timestamp, origin timestamp) RETURNS timestamp
RETURN date_bin(width, t, origin);

CREATE FUNCTION time_bucket(width interval, t timestamptz, shift interval) RETURNS timestamptz
RETURN bucket(width, t, TIMESTAMPTZ '2000-01-03 00:00Z' + shift, TIMESTAMP '2000-01-03' + shift);

CREATE FUNCTION time_bucket(width interval, t timestamptz, timezone text) RETURNS timestamptz
RETURN date_trunc(CASE width WHEN '1 day' THEN 'day' WHEN '1 week' THEN 'week' WHEN '3 months' THEN 'quarter' END,
                  t, timezone);

CREATE FUNCTION shift(t timestamptz, step interval) RETURNS timestamptz
RETURN CASE WHEN date_trunc('day', step)::text = '00:00:00' THEN t + step
            ELSE earlier((t::timestamp + date_trunc('day', step))::timestamptz) + (step - date_trunc('day', step)) END;

CREATE FUNCTION zero_for_one(state float8[]) RETURNS float8
RETURN CASE state[1] WHEN 1 THEN 0 ELSE float8_var_pop(state) END;
CREATE AGGREGATE var_pop_or_zero(float8)
    (sfunc = float8_accum, stype = float8[], initcond = '{0,0,0}', finalfunc = zero_for_one);

CREATE FUNCTION as_double(x numeric) RETURNS numeric RETURN x::float8::text::numeric;

CREATE FUNCTION round_away(x float8) RETURNS float8
RETURN CASE WHEN abs(x - trunc(x)) = 0.5 THEN trunc(x) + sign(x) ELSE round(x) END;
"""
