SELECT k FROM t WHERE c::int = 3 ORDER BY k
----
1
2

SELECT c::int >= 3, c::int <> 3, c::int IN (3, 7, 8, 9), c::numeric(5,1) = 3.5 FROM t ORDER BY k
----
true|false|true|false
true|false|true|true
true|true|false|false

SELECT 1.005::float8::numeric(10,2), f::numeric, d::numeric(5,2), '1e2'::numeric(5,1) FROM t ORDER BY k
----
1.01|10.3000000000|1.01|100.0
1.01|-2.5000000000|2.50|100.0
1.01|NULL|NULL|100.0

SELECT s > 4.5, s BETWEEN 4.5 AND 20.5, s > c, (s || '.04') > 12.0, (s || '.5') > 12 FROM t WHERE k = 2
----
true|true|true|true|true

SELECT 'NaN'::float8::numeric
----
error WrongValueType: not a finite number

SELECT 123.45::float8::numeric(3,1)
----
error DecimalOverflow: too large

SELECT round(201 / 200.0, 2), (221 / 2.0)::int, (-221 / 2.0 + 1)::int, (221 / 2::float8)::int, floor(0.3 / 0.1)
----
1.01|111|-110|110|3.0

SELECT round(a, 1), a::int FROM (SELECT g, avg(k) AS a FROM u GROUP BY g) x ORDER BY g
----
3.0|3
3.0|3
5.0|5
5.5|6

SELECT extract(second FROM ts + INTERVAL '1.8 s')::int, date_part('second', ts + INTERVAL '1.8 s')::int FROM t WHERE k = 1
----
3|2

SELECT round(avg(c * k), 12) FROM t
----
7.160000000000

SELECT x % 1.0, x * 0.0 FROM (VALUES (1.5), (2.25)) v (x) ORDER BY x
----
0.50|0.000
0.25|0.000

SELECT extract(year FROM ts) || '-' || extract(month FROM ts), lpad(extract(hour FROM ts)::text, 2, '0'), concat(d, ' ', f) FROM t WHERE k = 1
----
2024-1|01|1.005 10.3

SELECT ts::timestamptz(0), ts::timestamp(0), ts::time(0), ts::time, extract(hour FROM ts::time), ts::time::interval FROM t WHERE k = 1
----
2024-01-10 01:00:01|2024-01-10 01:00:01|01:00:01|01:00:00.7|1.0|01:00:00.7

SELECT '2024-01-01 00:00:00.55'::timestamptz(1), TIMESTAMP(0) '2024-01-01 00:00:00.5', '2024-01-01 00:00:00.1235'::timestamptz(3)
----
2024-01-01 00:00:00.6|2024-01-01 00:00:01|2024-01-01 00:00:00.124

SELECT '2024-03-31T23:30:00-05:00'::date, '2024-03-31T23:30:00-05:00'::timestamp, '2024-03-31 23:30 Asia/Tokyo'::timestamp, '2024-03-31T23:30:00Z'::date
----
2024-03-31 00:00:00|2024-03-31 23:30:00|2024-03-31 23:30:00|2024-03-31 00:00:00

SELECT ts::timestamp = '2024-01-20T01:00:00-05:00', ts::timestamp = TIMESTAMPTZ '2024-01-19T19:00:00-05:00', ts = TIMESTAMP '2024-01-20T01:00:00-05:00' FROM t WHERE k = 2
----
true|true|true

SELECT flag = 'true', flag IN ('t', 'no'), flag IS DISTINCT FROM 'f', flag AND 'yes', CASE WHEN k = 1 THEN flag ELSE 'f' END FROM t WHERE 'on' ORDER BY k
----
true|true|true|true|true
false|true|false|false|false
NULL|NULL|true|NULL|false

SELECT c = '2.501', c < '3.494', c IN ('2.5', '3.491'), c * '2', k + '1', ts::date - '2024-01-01' FROM t ORDER BY k
----
false|true|true|5.00|2|9
false|true|false|6.98|3|19
false|false|false|8.00|4|29

SELECT coalesce(NULL, ts, '2024-01-01'), coalesce(NULL::timestamptz, '2024-01-01'), 'abc'::char FROM t WHERE k = 2
----
2024-01-20 01:00:00|2024-01-01 00:00:00|a

SELECT * FROM (VALUES (1.5, TIMESTAMPTZ '2024-01-01 12:00'), (1e3, '2024-03-01')) v ORDER BY 1
----
1.5|2024-01-01 12:00:00
1000.0|2024-03-01 00:00:00

SELECT c FROM t EXCEPT SELECT d FROM t ORDER BY 1
----
3.49
4.0

SELECT c IN (SELECT d FROM t UNION ALL SELECT 1e30) FROM t ORDER BY k
----
true
NULL
NULL

WITH RECURSIVE r (n, x) AS (SELECT 1, 100.0 UNION ALL SELECT n + 1, x * 1.05 FROM r WHERE n < 4) SELECT x FROM r ORDER BY n
----
100.0000000000
105.0000000000
110.2500000000
115.7625000000

WITH RECURSIVE r (n, x) AS (VALUES (1, 0.5) UNION ALL SELECT n + 1, x / 4 FROM r WHERE n < 3) SELECT x FROM r ORDER BY n
----
0.5
0.125
0.03125

WITH RECURSIVE r (n, x) AS (SELECT 1, 100 UNION ALL SELECT n + 1, (x * 1.05)::int / 2 FROM r WHERE n < 3) SELECT x FROM r ORDER BY n
----
100
52
27

SELECT generate_series(1, 3)
----
error NotSupported at 8: it belongs in FROM

SELECT CASE WHEN k = 1 THEN 1 ELSE c END / 2, CASE WHEN k = 1 THEN 0 ELSE d END + 1, (CASE WHEN k = 1 THEN 0 ELSE k / 0.8 END)::int FROM t ORDER BY k
----
0.5|1.0|0
1.745|3.5|3
2.0|NULL|4

SELECT k / 2, EXISTS (SELECT 1 FROM u WHERE u.k = x.k) FROM (SELECT k FROM t WHERE k < 3 UNION ALL SELECT 2.5) x ORDER BY k
----
0.5|true
1.0|true
1.25|false

SELECT sum(k) / 2, (SELECT k FROM t WHERE k = 9 UNION ALL SELECT 2.5) / 2 FROM (SELECT k FROM t UNION ALL SELECT 2.5) x
----
4.25|1.25

SELECT k, c FROM t WHERE k = 1 UNION ALL (SELECT k, v + 1 AS y FROM u WHERE k = 3 UNION ALL (SELECT k, v FROM u ORDER BY 1 LIMIT 1)) ORDER BY 1, 2
----
1|1.00
1|2.50
3|6.00

SELECT 9007199254740993::numeric(30,2)::float8 = 9007199254740992e0, (c * 3602879701896397.2)::float8 = 9007199254740992e0 FROM t WHERE k = 1
----
true|true

SELECT x::text FROM (SELECT c AS x FROM t EXCEPT ALL SELECT d FROM t) s ORDER BY 1
----
3.49
4

SELECT x::text FROM (SELECT c AS x FROM t INTERSECT SELECT d FROM t) s
----
2.5

SELECT x / 2 FROM (SELECT k AS x FROM t EXCEPT SELECT d FROM t) s ORDER BY 1
----
0.5
1.0
1.5

SELECT '2024-01-01 00:00:01Z'::timestamptz::bigint, '1970-01-01 00:00:01.0019'::timestamp::bigint, '1969-12-31 23:59:59.9995Z'::timestamptz::bigint FROM t WHERE k = 1
----
1704067201000|1001|-1

SELECT ts::timestamptz::bigint = ts::bigint, TRY_CAST(ts::timestamptz AS BIGINT) = ts::bigint, ts::timestamptz::float8 = ts::bigint, now()::bigint::timestamptz <= now() FROM t WHERE k = 1
----
true|true|true|true
