SELECT 7 / 2, -7 % 3, 7 / 2.0, 0.1 + 0.2 = 0.3, 1e3, 2.5::int, 2.5::float::int, 1 / 3.0 > 0.333333
----
3|-1|3.5|true|1000.0|3|2|true

SELECT NULL, NULL = NULL, NULL OR true, 1 IN (2, NULL), NULL::int IS DISTINCT FROM 1
----
NULL|NULL|true|NULL|true

SELECT u - 2, -u, u > -1, big > -1, big / 2 FROM kinds ORDER BY ts
----
-1|-1|true|true|9223372036854775807
0|-2|true|true|3

SELECT price * 1.19, price + 1, price = 19.99 FROM kinds ORDER BY ts LIMIT 1
----
23.7881|20.99|true

SELECT round(price, 1), round(price, 1) > 19.95, round(-price, -1), sqrt(2.25), power(2, 0.5) > 1.414, -(-1) FROM kinds ORDER BY ts LIMIT 1
----
20.0|true|-20|1.5|true|1

SELECT CASE WHEN voltage > 220 THEN current ELSE 0.25 END, greatest(current, 9.25), lag(current, 1, 0.5) OVER (ORDER BY ts), current IN (9.5, 1) FROM d2 ORDER BY ts
----
0.25|9.25|0.5|false
9.5|9.5|8.0|true

SELECT * FROM (VALUES (1, 1.5, TIMESTAMPTZ '2024-01-01'), (2.25, 10, '2024-01-02'::timestamptz)) v
----
1.00|1.5|2024-01-01 00:00:00
2.25|10.0|2024-01-02 00:00:00

SELECT 1e300 > 1.5, coalesce(1e-20, 0.5) > 0, 1e20 * 1.5
----
true|true|1.5e20

SELECT 0.5 UNION ALL SELECT 1e20 ORDER BY 1
----
0.5
1e20

SELECT sum(price), max(price) FROM kinds
----
20.00|19.99

SELECT count(*) FROM meters WHERE current > 9.5 AND voltage > 219.5
----
1

SELECT x = 0, x < 0 FROM (SELECT -(voltage * 0)::float AS x FROM d2 LIMIT 1) q
----
true|false

SELECT INTERVAL '14 months 1 day 90.5 seconds', max(ts) - min(ts), 2 * INTERVAL '1 hour' FROM d1
----
1 year 2 mons 1 day 00:01:30.5|1 day|02:00:00

SELECT max(ts) - min(ts) >= INTERVAL '1 day', max(ts) - min(ts) < '25 hours' FROM d1
----
true|true

SELECT ts::text, ts::time, ts::timestamp::text, ts::bigint, EXTRACT(hour FROM ts)::int FROM d2 ORDER BY d2.ts LIMIT 1
----
2024-01-01 00:00:00+05:30|00:00:00|2024-01-01 00:00:00|1704047400000|0

SELECT DATE '2024-02-28' + 2, DATE '2024-03-01' - DATE '2024-02-01', 1704047400000::timestamptz
----
2024-03-01 00:00:00|29|2024-01-01 00:00:00

SELECT now(), current_date, localtimestamp, current_date - INTERVAL '1 hour'
----
2024-06-01 05:30:00|2024-06-01 00:00:00|2024-06-01 05:30:00|2024-05-31 23:00:00

SELECT raw = '\x6162', '\x6162' <> raw, raw IN ('\xFF', '\x6162'), raw BETWEEN '\x61' AND '\x62', raw = 'ab',
       CASE raw WHEN '\x6162' THEN 1 END, raw || '\xFF' FROM kinds WHERE raw = '\x6162'
----
true|false|true|true|true|1|6162ff

SELECT coalesce(raw, '\x00'), '\xFF00'::bytea, TRY_CAST('\xF' AS bytea), '\x41' || 'b', length('\x41') FROM kinds WHERE u = 2
----
00|ff00|NULL|\x41b|4

SELECT '\x01'::bytea AS b UNION ALL SELECT '\xFF' ORDER BY b
----
01
ff

SELECT count(*) FROM (SELECT '\xFF'::bytea AS b) t WHERE b IN (SELECT '\xFF')
----
1

SELECT 1 WHERE '\xFF' IN (SELECT '\xFF'::bytea)
----
1

SELECT u FROM kinds WHERE raw = '\xF'
----
error InvalidVarbinary: even number of hexadecimal digits

SELECT CAST(raw || '\xFF' AS text) FROM kinds
----
error WrongValueType: not UTF-8

SELECT TRY_CAST(raw || '\xFF' AS text) FROM kinds WHERE u = 1
----
NULL

SELECT atanh(1), atanh(0)
----
inf|0.0

SELECT atanh(k) FROM t
----
error ParameterValue: undefined

SELECT coalesce(c, 0) % 1, c % 1.0 FROM t WHERE k - 2 <> 0 AND c % (k - 2) >= 0 ORDER BY k
----
0.50|0.50
0.00|0.00

SELECT z::text, count(*) FROM (SELECT d * 0 * (k - 1.5e0) AS z FROM t WHERE k < 3) s GROUP BY z, z::text ORDER BY 1
----
-0|1
0|1

SELECT avg(mod(c, 3)) FROM t
----
1.33000000000000
