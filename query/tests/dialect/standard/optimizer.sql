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

SELECT k FROM t WHERE k + 0 IN (CASE WHEN flag THEN k WHEN g > 0 THEN 2 END, 77777) ORDER BY k
----
1
2

SELECT k FROM t a WHERE 1 NOT IN (SELECT 1 FROM u WHERE v = a.v + 500) AND ts NOT IN (SELECT ts FROM u WHERE v = a.v) ORDER BY k
----
1
2
3

SELECT g, string_agg(k::text, ','), count(*) FROM (SELECT k, g FROM u ORDER BY v, ts DESC LIMIT 6) x WHERE k <> 2 GROUP BY g ORDER BY g
----
1|6,1|2
2|3|1
3|5|1
NULL|4,7|2

SELECT k, row_number() OVER (), sum(k) OVER (ROWS 1 PRECEDING) FROM (SELECT k FROM t ORDER BY ts DESC) x ORDER BY k
----
1|3|3
2|2|5
3|1|3

SELECT (SELECT k FROM (SELECT k, v FROM u WHERE g = t.g ORDER BY ts DESC) x WHERE v > 0 LIMIT 1), (SELECT k FROM (SELECT * FROM u ORDER BY ts DESC) x WHERE g = t.g LIMIT 1), (SELECT string_agg(k::text, '') FROM (SELECT k FROM u WHERE g = t.g ORDER BY ts DESC LIMIT 2) x) FROM t ORDER BY t.k
----
6|6|62
3|3|3
6|6|62

SELECT d.g, n, count(u.k) FROM (SELECT DISTINCT g FROM t) d CROSS JOIN generate_series(0, 1) n LEFT JOIN u ON u.g = d.g AND u.v = n GROUP BY 1, 2 ORDER BY 1, 2 DESC
----
1|1|2
1|0|0
2|1|0
2|0|0

WITH y AS (SELECT d.g, n FROM (SELECT g FROM t GROUP BY g) d, generate_series(0, 2) n GROUP BY 1, 2) SELECT (SELECT count(*) FROM (SELECT DISTINCT g FROM y) a) AS a, (SELECT count(*) FROM (SELECT g FROM y GROUP BY g, n) b) AS b, (SELECT max(s) FROM (SELECT sum(n) AS s FROM y GROUP BY g) c) AS c, (SELECT count(*) FROM t LEFT JOIN y USING (g)) AS d, (SELECT min(w) FROM (SELECT count(*) OVER (ORDER BY g) AS w FROM y) e) AS e
----
2|6|3|9|3

SELECT x.g, sum(x.n) FROM t, LATERAL (SELECT g, count(*) AS n FROM u WHERE k > t.k GROUP BY g) x GROUP BY x.g ORDER BY 1
----
1|4
2|2
3|3
NULL|6

SELECT g, n, count(*) FROM (SELECT g, count(*) AS n FROM t GROUP BY g) x GROUP BY g, ROLLUP (n) ORDER BY 1, 2
----
1|2|1
1|NULL|1
2|1|1
2|NULL|1

SELECT t.k, x.one, row_number() OVER (PARTITION BY x.one ORDER BY t.ts) FROM t LEFT JOIN (SELECT k, 1 AS one FROM u WHERE k = 2) x USING (k) ORDER BY x.one, t.ts
----
2|1|1
1|NULL|1
3|NULL|2

SELECT t.k, x.m FROM (SELECT max(g) - 1 AS m FROM u) x FULL JOIN t ON t.k = x.m ORDER BY x.m, t.ts
----
2|2
1|NULL
3|NULL
