SELECT INTERVAL '1h30m', INTERVAL '1.5 weeks', INTERVAL '1.5 years', INTERVAL '@ 2 days 1 hr ago', INTERVAL '-1 day +3 hours', INTERVAL '5'
----
01:30:00|10 days 12:00:00|1 year 6 mons|-2 days -01:00:00|-1 days +03:00:00|00:00:05

SELECT INTERVAL 'P1Y2M3DT4H5M6.5S', INTERVAL '1-2', INTERVAL '1 2:03:04', INTERVAL '1.5' HOUR, INTERVAL '1 day 2:30' HOUR
----
1 year 2 mons 3 days 04:05:06.5|1 year 2 mons|1 day 02:03:04|01:00:00|1 day 02:00:00

SELECT (k || 'h30m')::interval, ts + '1h30m', date_bin('1h30m', ts, '2024-01-01') FROM t ORDER BY k
----
01:30:00|2024-01-10 02:30:00.7|2024-01-10 00:00:00
02:30:00|2024-01-20 02:30:00|2024-01-20 00:00:00
03:30:00|2024-01-30 02:30:00|2024-01-30 00:00:00

SELECT INTERVAL '99999999999 days'
----
error WrongValueType: not a valid interval

SELECT s::interval FROM t
----
error WrongValueType: 'a' is not a valid interval

SELECT extract(epoch FROM least(ts - lag(ts) OVER (ORDER BY k), INTERVAL '1 day')) FROM t ORDER BY k
----
86400.0
86400.0
86400.0

SELECT extract(day FROM coalesce(gap, INTERVAL '0')), gap + gap, -gap, gap - gap / 2 FROM (SELECT k, ts - lag(ts) OVER (ORDER BY k) AS gap FROM t) x ORDER BY k
----
0.0|NULL|NULL|NULL
9.0|18 days 47:59:58.6|-9 days -23:59:59.3|5 days -00:00:00.35
10.0|20 days|-10 days|5 days

SELECT sum(gap), avg(gap), max(least(gap, '10 days 1 hour')) FROM (SELECT ts - TIMESTAMPTZ '2024-01-01 12:00' AS gap FROM t) x
----
54 days 39:00:00.7|18 days 13:00:00.233333|10 days 01:00:00

SELECT greatest(INTERVAL '1 day', INTERVAL '25 hours'), nullif(INTERVAL '1 day', '24h'), CASE INTERVAL '1 day' WHEN INTERVAL '24 hours' THEN 1 END
----
25:00:00|NULL|1

SELECT k FROM (SELECT k, g, CASE WHEN k % 2 = 0 THEN INTERVAL '1 day' ELSE k * INTERVAL '8 hours' END AS i FROM u) x ORDER BY i, k
----
1
2
3
4
6
5
7

SELECT extract(epoch FROM i), count(*) FROM (SELECT k, g, CASE WHEN k % 2 = 0 THEN INTERVAL '1 day' ELSE k * INTERVAL '8 hours' END AS i FROM u) x GROUP BY i ORDER BY 1
----
28800.0|1
86400.0|4
144000.0|1
201600.0|1

SELECT min(i), max(i), count(DISTINCT i), percentile_disc(0.8) WITHIN GROUP (ORDER BY i), string_agg(k::text, '' ORDER BY i, k), extract(epoch FROM avg(i))::int FROM (SELECT k, g, CASE WHEN k % 2 = 0 THEN INTERVAL '1 day' ELSE k * INTERVAL '8 hours' END AS i FROM u) x
----
08:00:00|56:00:00|4|40:00:00|1234657|102857

SELECT rank() OVER (ORDER BY i), count(*) OVER (PARTITION BY i), extract(epoch FROM max(i) OVER (ORDER BY k ROWS 1 PRECEDING)) FROM (SELECT k, g, CASE WHEN k % 2 = 0 THEN INTERVAL '1 day' ELSE k * INTERVAL '8 hours' END AS i FROM u) x ORDER BY k
----
1|1|28800.0
2|4|86400.0
2|4|86400.0
2|4|86400.0
6|1|144000.0
2|4|144000.0
7|1|201600.0

SELECT k FROM (SELECT k, g, CASE WHEN k % 2 = 0 THEN INTERVAL '1 day' ELSE k * INTERVAL '8 hours' END AS i FROM u) x WHERE i IN (SELECT INTERVAL '24 hours') AND i < ANY (SELECT INTERVAL '25 hours') ORDER BY k
----
2
3
4
6

SELECT count(*) FROM (SELECT i FROM (SELECT k, g, CASE WHEN k % 2 = 0 THEN INTERVAL '1 day' ELSE k * INTERVAL '8 hours' END AS i FROM u) x EXCEPT SELECT INTERVAL '1440 min') y
----
3

SELECT INTERVAL '25 hours' / c, (ts - TIMESTAMPTZ '2024-01-10 01:00') / 0.5, ts + NULL FROM t WHERE k = 1
----
10:00:00|00:00:01.4|NULL

SELECT -ts FROM t
----
error ParameterType: cannot be negated
