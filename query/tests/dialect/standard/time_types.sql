SELECT to_char(date_trunc('month', TIMESTAMP '2026-12-15 12:00', 'Europe/Berlin') AT TIME ZONE 'Europe/Berlin', 'YYYY-MM')
----
2026-12

SELECT date_bin('1 day', TIMESTAMP '2024-03-30 01:30', TIMESTAMPTZ '2001-07-01 00:10')::text
----
2024-03-29 23:10:00+01

SELECT date_bin('1 day', TIMESTAMP '2024-03-30 01:30', '2001-07-01 00:10')::text
----
2024-03-30 00:10:00

SELECT time_bucket('1 day', TIMESTAMP '2024-03-30 01:30', origin => '2001-07-01 00:10')::text
----
2024-03-30 00:10:00

SELECT min(g)::text FROM generate_series(TIMESTAMP '2024-03-29', TIMESTAMPTZ '2024-04-02', INTERVAL '1 day') AS g
----
2024-03-29 00:00:00+01

SELECT min(g)::text FROM generate_series(DATE '2024-03-29', TIMESTAMP '2024-04-02', INTERVAL '1 day') AS g
----
2024-03-29 00:00:00

SELECT (greatest(ts, DATE '2024-01-15') AT TIME ZONE 'UTC')::text FROM t WHERE k < 3 ORDER BY k
----
2024-01-14 23:00:00
2024-01-20 00:00:00

SELECT (CASE WHEN k = 1 THEN DATE '2024-01-15' ELSE ts END)::text FROM t WHERE k < 3 ORDER BY k
----
2024-01-15 00:00:00+01
2024-01-20 01:00:00+01

SELECT min(x)::text FROM (SELECT DATE '2024-01-01' AS x UNION ALL SELECT ts FROM t) AS both_types
----
2024-01-01 00:00:00+01

SELECT x::text FROM (SELECT ts::timestamp AS x FROM t WHERE k < 3 EXCEPT SELECT ts FROM t WHERE k = 1) AS rest
----
2024-01-20 01:00:00+01

SELECT age(TIMESTAMPTZ '2024-03-31 03:00', TIMESTAMP '2024-03-31 02:00')
----
00:00:00

SELECT (TIMESTAMPTZ '2026-07-01 12:00 CET' AT TIME ZONE 'eet')::text
----
2026-07-01 13:00:00

SELECT date_trunc('day', TIMESTAMPTZ '2026-07-01 12:00', 'WET')::text
----
2026-07-01 02:00:00+02

SELECT date_trunc('day', ts + INTERVAL '6 months', CASE k WHEN 1 THEN 'MET' ELSE 'Europe/Berlin' END)::text FROM t WHERE k < 3 ORDER BY k
----
2024-07-10 01:00:00+02
2024-07-20 00:00:00+02

SELECT to_char(INTERVAL '14 months 3 days 100:05:06.089', 'YYYY-MM DD/DDD HH24:MI:SS.MS HH12 AM FMDD')
----
0001-02 03/423 100:05:06.089 04 AM 3

SELECT to_char(TIMESTAMPTZ '2024-01-18 22:30Z' - ts, 'DD HH24:MI') || to_char(ts::time, ' HH24') FROM t WHERE k = 2
----
-1 -01:-30 01

SELECT to_char(INTERVAL '1 day', 'Day')
----
error ParameterValue: an interval has no pattern

SELECT date_trunc('hour', ts - TIMESTAMPTZ '2024-01-18 22:30Z') FROM t WHERE k = 2
----
1 day 01:00:00

SELECT date_trunc('quarter', INTERVAL '-17 months 3 days')
----
-1 years -3 mons
