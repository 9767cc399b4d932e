SELECT sum(n) / 2 FROM (SELECT count(*) AS n FROM u GROUP BY g) AS counts
----
3.5

SELECT (total + 2) / 2 FROM (SELECT sum(n) AS total FROM (SELECT count(*) AS n FROM u GROUP BY g) AS counts) AS sums
----
4.5

WITH sums AS (SELECT coalesce(sum(k::bigint), 0) AS total FROM t) SELECT CASE WHEN total > 0 THEN 3 / total ELSE 0 END FROM sums
----
0.5

SELECT count(*) / sum(count(*)) OVER () FROM t WHERE k < 3 GROUP BY k
----
0.5
0.5

SELECT sum(k::bigint) FROM t
----
6

SELECT sum(k::bigint)::bigint / 4 FROM t
----
1

SELECT sum(k) / 4 + sum(CASE WHEN k > 1 THEN 1 ELSE 0 END) / 3 FROM t
----
1

SELECT sum(CASE WHEN k > 1 THEN k ELSE 0 END) / 2 AS narrow, sum(CASE WHEN k > 0 THEN k::bigint ELSE 0 END) / 4 AS wide FROM t
----
2|1.5

SELECT sum(k * g) / 3 AS narrow, sum(k::bigint * 1) / 4 AS wide, sum(length(s)) / 2 AS letters FROM t
----
2|1.5|1

SELECT sum(one) / 2 AS ones, sum(twice) / 8 AS narrow, sum(big) / 4 AS wide FROM (SELECT 1 AS one, k * 2 AS twice, k::bigint AS big FROM t) AS x
----
1|1|1.5

SELECT (SELECT max(n) FROM (SELECT count(*) AS n FROM u) AS x), n / 4 FROM (SELECT sum(k::bigint) AS n FROM t) AS x
----
7|1.5
