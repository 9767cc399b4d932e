-- The range comes from WHERE. Aggregates are NULL in added rows, and expressions are computed from that.
SELECT time_bucket_gapfill('5s', ts) AS t, count(*), coalesce(max(voltage), 0), locf(max(voltage)), interpolate(avg(current))
FROM d1 WHERE ts >= '2023-12-31 23:59:57' AND ts < '2024-01-01 00:00:20' GROUP BY t ORDER BY t
----
2023-12-31 23:59:55|NULL|0|NULL|NULL
2024-01-01 00:00:00|1|219|219|10.5
2024-01-01 00:00:05|NULL|0|219|11.5
2024-01-01 00:00:10|1|221|221|12.5
2024-01-01 00:00:15|NULL|0|221|NULL

-- Each group is filled by itself, BETWEEN includes its end, and integers are rounded.
SELECT time_bucket_gapfill('5.000s', ts) AS "time", location, group_id, interpolate(max(voltage) + group_id % 2 * max(voltage) / 221)
FROM meters WHERE ts BETWEEN '2024-01-01T00:00:00.000000000Z' AND '2024-01-01T00:00:15Z' GROUP BY 1, 2, 3 ORDER BY 2, 1
----
2024-01-01 00:00:00|Bremen|2|220
2024-01-01 00:00:05|Bremen|2|221
2024-01-01 00:00:10|Bremen|2|222
2024-01-01 00:00:15|Bremen|2|223
2024-01-01 00:00:00|Hamburg|1|219
2024-01-01 00:00:05|Hamburg|1|221
2024-01-01 00:00:10|Hamburg|1|222
2024-01-01 00:00:15|Hamburg|1|NULL

-- The narrowest conditions count, on either side.
SELECT time_bucket_gapfill('1 hour', ts), count(*) FROM meters
WHERE now() > ts AND ts > now() - INTERVAL '2 hours' AND ts > '2020-01-01' AND voltage > 0 GROUP BY 1 ORDER BY 1 DESC
----
2024-05-31 23:00:00|NULL
2024-05-31 22:00:00|NULL

SELECT tbname, time_bucket_gapfill('1 hour', ts) FROM meters WHERE ts >= '2023-01-01' AND ts < '2023-01-02' GROUP BY 1, 2
----

SELECT time_bucket_gapfill('1 hour', ts) FROM meters WHERE ts >= '2025-01-02' AND ts < '2025-01-01' GROUP BY 1
----

-- Arguments filter nothing.
SELECT time_bucket_gapfill('12 hours', ts, '2024-02-02', finish => '2024-02-03'), locf(max(k)) FROM u WHERE k < 4 GROUP BY 1 ORDER BY 1
----
2024-02-01 00:00:00|1
2024-02-02 00:00:00|2
2024-02-02 12:00:00|2
2024-02-03 00:00:00|3

SELECT time_bucket_gapfill(1, k, 0, 9), locf(max(v)), locf(max(v), treat_null_as_missing => true), locf(max(v), -1), interpolate(max(v))
FROM u WHERE k NOT IN (4, 5) GROUP BY 1 ORDER BY 1
----
0|NULL|NULL|-1|NULL
1|1|1|1|1
2|NULL|1|NULL|NULL
3|5|5|5|5
4|5|5|5|4
5|5|5|5|2
6|1|1|1|1
7|NULL|1|NULL|NULL
8|NULL|1|NULL|NULL

-- Neighbours from outside the range, for each group.
SELECT location, time_bucket_gapfill('2s', ts) AS t,
       locf(max(voltage), (SELECT voltage FROM meters p WHERE p.location = m.location AND ts < '2024-01-01 00:00:08' ORDER BY ts DESC LIMIT 1)),
       interpolate(avg(voltage),
                   (SELECT (ts, voltage) FROM meters p WHERE p.location = m.location AND ts < '2024-01-01 00:00:08' ORDER BY ts DESC LIMIT 1),
                   next => (SELECT ROW(ts, voltage) FROM meters p WHERE p.location = m.location AND ts >= '2024-01-01 00:00:14' ORDER BY 1 LIMIT 1))
FROM meters m WHERE ts >= '2024-01-01 00:00:08' AND ts < '2024-01-01 00:00:14' GROUP BY 1, 2 ORDER BY 1, 2
----
Hamburg|2024-01-01 00:00:08|219|220.6
Hamburg|2024-01-01 00:00:10|221|221.0
Hamburg|2024-01-01 00:00:12|221|221.0

-- They also fill a range without rows.
SELECT time_bucket_gapfill('5s', ts), locf(max(voltage), (SELECT voltage FROM d2 ORDER BY ts LIMIT 1)),
       interpolate(max(voltage), (SELECT (ts, voltage) FROM d2 ORDER BY ts LIMIT 1), ('2024-01-01 00:00:15', 250))
FROM d2 WHERE ts >= '2024-01-01 00:00:05' AND ts < '2024-01-01 00:00:15' GROUP BY 1 ORDER BY 1
----
2024-01-01 00:00:05|220|230
2024-01-01 00:00:10|220|240

SELECT time_bucket_gapfill('1 day', ts, 'Europe/Berlin'), count(*) FROM kinds
WHERE ts >= '2024-03-30' AND ts < '2024-04-01' GROUP BY 1 ORDER BY 1
----
2024-03-29 23:00:00|1
2024-03-30 23:00:00|NULL
2024-03-31 22:00:00|NULL

SELECT time_bucket_gapfill('1 month', ts, timezone => 'Asia/Tokyo', start => '2023-12-15', finish => '2024-03-15'), locf(max(s)), locf(sum(c))
FROM t GROUP BY 1 ORDER BY 1
----
2023-11-30 15:00:00|NULL|NULL
2023-12-31 15:00:00|a|9.99
2024-01-31 15:00:00|a|9.99
2024-02-29 15:00:00|a|9.99

SELECT time_bucket_gapfill('5 days', ts, '2024-01-10', '2024-01-21') AS b, interpolate(max(c)) FROM t WHERE k < 3 GROUP BY b ORDER BY b
----
2024-01-07 00:00:00|2.50
2024-01-12 00:00:00|3.00
2024-01-17 00:00:00|3.49

-- HAVING comes before the filling, and window functions after it.
SELECT time_bucket_gapfill(2, k) AS b, sum(locf(max(k))) OVER (ORDER BY time_bucket_gapfill(2, k)), round(locf(avg(k))) + 1
FROM u WHERE k > 1 AND k <= 8 GROUP BY b HAVING max(k) <> 5 ORDER BY b LIMIT 3
----
2|3|4.0
4|6|4.0
6|13|8.0

-- Conditions of an outer query do not change the range. Those of a subquery or a join give one.
WITH filled AS (
  SELECT time_bucket_gapfill(1, n) AS b, count(*) AS c FROM (SELECT k AS n FROM u WHERE k >= 6) s JOIN staff ON id = 1 AND n < 10 GROUP BY 1)
SELECT b FROM filled WHERE c IS NULL AND b < 9
----
8

SELECT (SELECT count(*) FROM (SELECT time_bucket_gapfill('1 day', ts::date, '2024-01-01', '2024-02-01') FROM t GROUP BY 1) s)
----
31

SELECT time_bucket_gapfill('1 hour', ts), count(*) FROM meters WHERE ts > '2024-01-01' GROUP BY 1
----
error FillRange: needs a finish

SELECT time_bucket_gapfill('1 ms', ts, '2024-01-01', '2025-01-01') FROM meters GROUP BY 1
----
error FillRange: time range too large

SELECT time_bucket_gapfill('0s', ts, '2024-01-01', '2025-01-01') FROM meters GROUP BY 1
----
error ParameterValue: must be positive

SELECT time_bucket_gapfill(1, k, (SELECT min(k) FROM u), 9) FROM u GROUP BY 1
----
error ParameterValue: the start is NULL or varies

SELECT time_bucket_gapfill(1, v, 0, 9) FROM u GROUP BY 1
----
error ParameterValue: the time is NULL

SELECT time_bucket_gapfill(1, k, 0, 9) + 1 FROM u GROUP BY 1
----
error FillNotAllowed: use it once in GROUP BY

SELECT time_bucket_gapfill(1, k, 0, 9), avg(locf(v)) FROM u GROUP BY 1
----
error FillNotAllowed: locf(avg(v))

SELECT time_bucket_gapfill(1, k, 0, 9), locf(max(v), min(v)) FROM u GROUP BY 1
----
error FillNotAllowed: in the prev or next argument

SELECT time_bucket_gapfill(1, k, 0, 9), interpolate(max(s)) FROM t GROUP BY 1
----
error ParameterType: only numbers

SELECT time_bucket_gapfill(1, k, 0, 9), interpolate(max(v), 1) FROM u GROUP BY 1
----
error ParameterType: (time, value)

-- A NULL value counts, and a row with a NULL time does not.
SELECT tbname, first(voltage, ts), last(voltage, ts), last(ts, ts), last(location, ts), last(ts, current) FROM meters GROUP BY 1 ORDER BY 1
----
d1|219|NULL|2024-01-02 00:00:00|Hamburg|2024-01-02 00:00:00
d2|220|223|2024-01-01 00:00:15|Bremen|2024-01-01 00:00:15

SELECT last("Name", ts), last(ts, ts) FROM staff
----
Di|2023-11-14 22:13:20.004

SELECT first(k, v), last(k, -v), first(s, c), last(k, s), last(v, ts) FILTER (WHERE k < 3), first(k, v) FILTER (WHERE k = 2) FROM t
----
1|1|a|1|NULL|NULL

SELECT last(v, ts), first(ts, ts) FROM u WHERE k > 7
----
NULL|NULL

SELECT k, first(k, v) OVER (ORDER BY ts), last(k, ts) OVER () FROM t ORDER BY k
----
1|1|3
2|1|3
3|1|3

SELECT last(voltage) FROM meters
----
error ParameterCount: last(value, time)

-- Grafana's buckets below a second begin exactly at their rows.
SELECT count(*) FROM generate_series(TIMESTAMPTZ '2024-01-01', TIMESTAMPTZ '2024-01-01 00:00:09.9', INTERVAL '100 ms') AS t
WHERE abs(floor(extract(epoch from t)/0.1)*0.1 - extract(epoch from t)) < 0.001
----
100
