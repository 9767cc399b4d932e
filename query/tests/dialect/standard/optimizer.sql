SELECT k FROM t WHERE v NOT IN (1, 2) OR v NOT IN (3, 4) ORDER BY k
----
1
3

SELECT v IN (1, 2) AND v IN (3, 4), v IN (1, 2) AND v NOT IN (1, 2, 3), (v = 1 OR v = 2) AND (v = 3 OR v = 4), k IN (1, 7) AND k NOT IN (NULL, 8) FROM t ORDER BY k
----
false|false|false|NULL
NULL|NULL|NULL|false
false|false|false|false

SELECT k FROM t WHERE NOT (v IN (1, 2, 7, 8) AND v IN (3, 4, 5, 6)) ORDER BY k
----
1
3

SELECT CASE WHEN k <> 1 THEN 6 / (k - 1) > 3 ELSE false END, CASE WHEN s = '12' THEN s::int > 5 END, coalesce(nullif(k = 1, false), 6 / (k - 1) > 3) FROM t ORDER BY k
----
false|NULL|true
true|true|true
false|NULL|false

SELECT (SELECT ts FROM t WHERE k = 9) IS NULL, (SELECT count(*) FROM u HAVING false) IS NULL, coalesce((SELECT x FROM generate_series(1, 0) x), 7)
----
true|true|7

SELECT t.k FROM t JOIN u ON t.k = u.k AND 1 = t.g AND t.g = 1 AND 1 <= t.k AND 1 < t.k
----
3

SELECT count(*) FROM u a JOIN u b ON a.v = b.v JOIN u c ON c.g IS NOT DISTINCT FROM b.g
----
19

SELECT count(*) FROM u a JOIN u b ON a.v IS NOT DISTINCT FROM b.v JOIN u c ON c.g = b.g
----
21

SELECT count(*) FROM u a LEFT JOIN u b ON a.v IS NOT DISTINCT FROM b.v WHERE a.g = b.g
----
7

SELECT DISTINCT ON (ts::date) ts::date, k FROM t ORDER BY ts::date, ts DESC
----
2024-01-10 00:00:00|1
2024-01-20 00:00:00|2
2024-01-30 00:00:00|3

SELECT DISTINCT ON (g, g) k FROM u ORDER BY g, k DESC, g, k
----
6
3
5
7

SELECT DISTINCT ON (g, v) k FROM u ORDER BY v, g, k DESC
----
6
5
3
4
2
7

SELECT count(*) FROM (SELECT DISTINCT ON (g, v) k FROM u ORDER BY g) x
----
6

SELECT k FROM (SELECT k FROM u ORDER BY v DESC, k OFFSET 4) x ORDER BY k
----
1
5
6

SELECT * FROM (SELECT -k AS k FROM u ORDER BY k + 0 LIMIT 2) x ORDER BY 1
----
-2
-1

SELECT * FROM (SELECT g, sum(k) AS k FROM u GROUP BY g ORDER BY sum(k) DESC LIMIT 2) x ORDER BY k
----
1|9
NULL|11

SELECT sum(d - (d - 1)), sum(d - d - 1) FROM t
----
2.0|-2.0

SELECT ts, count(*) FROM u WHERE k < 4 GROUP BY ROLLUP (ts) ORDER BY 2, 1
----
2024-02-01 00:00:00|1
2024-02-02 01:00:00|1
2024-02-03 02:00:00|1
NULL|3

SELECT grouping(ts < '2024-02-03'), count(*) FROM u GROUP BY ROLLUP (ts < '2024-02-03') ORDER BY 2
----
0|2
0|5
1|7

SELECT g, count(*) FROM u WHERE g = 1 GROUP BY ROLLUP (1) ORDER BY g DESC
----
NULL|3
1|3

SELECT g, v, count(*) FROM u WHERE g = v GROUP BY CUBE (g, v) ORDER BY g, v
----
1|1|2
1|NULL|2
NULL|1|2
NULL|NULL|2

SELECT grouping(k, d - 1) FROM (SELECT k, ts::date AS d FROM t) x GROUP BY GROUPING SETS ((k, d - 1), ()) ORDER BY 1
----
0
0
0
3

WITH RECURSIVE r (n) AS (SELECT k FROM t UNION ALL SELECT k FROM u ORDER BY 1 LIMIT 2) SELECT * FROM r
----
1
1

WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r LIMIT 2) SELECT * FROM r
----
error NotSupported: the query that reads it
