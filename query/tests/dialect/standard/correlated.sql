SELECT k FROM t a WHERE EXISTS (SELECT 1 FROM t b WHERE b.g = a.g OFFSET 1) ORDER BY k
----
1
3

SELECT k FROM t a WHERE EXISTS (SELECT 1 FROM (SELECT * FROM u WHERE u.g = a.g) b JOIN (SELECT * FROM u ORDER BY k LIMIT 1) c USING (k)) ORDER BY k
----
1
3

SELECT EXISTS (SELECT count(*) FROM u WHERE v = a.v LIMIT 1), EXISTS (SELECT DISTINCT count(*) FROM u WHERE v = a.v), EXISTS (SELECT 1 FROM u WHERE g = a.g HAVING count(*) > 1) FROM t a ORDER BY k
----
true|true|true
true|true|false
true|true|true

SELECT k FROM t a WHERE EXISTS (SELECT 1 FROM u b LEFT JOIN (SELECT * FROM u WHERE u.k = a.k) c ON b.k = c.k WHERE c.k IS NULL AND b.k = 1) ORDER BY k
----
2
3

SELECT k FROM t a WHERE EXISTS (SELECT 1 FROM u b JOIN u c ON b.k = c.k AND c.g = a.k + 1) ORDER BY k
----
1
2

SELECT k FROM u a WHERE EXISTS (SELECT d.g FROM u c JOIN u d ON c.v = d.k WHERE c.g = a.g + 1) ORDER BY k
----
1
2
3
6

SELECT k FROM t a WHERE EXISTS (SELECT 1 FROM u WHERE k = a.k EXCEPT SELECT 1 FROM u WHERE v = a.v) ORDER BY k
----
2

SELECT k IN (SELECT k FROM u WHERE g = a.g ORDER BY k LIMIT 1), k IN (SELECT DISTINCT ON (g) k FROM u WHERE k > a.g ORDER BY g, k), k IN (SELECT a.g FROM u) FROM t a ORDER BY k
----
true|false|true
false|false|true
false|true|false

SELECT k FROM u WHERE k > ALL (SELECT k FROM u WHERE k < 4) ORDER BY k
----
4
5
6
7

SELECT (SELECT 5 FROM u WHERE v = t.v HAVING count(*) < 2), (SELECT count(*) FROM u WHERE v = t.v LIMIT 1), (SELECT count(*) FROM u WHERE v IS NOT DISTINCT FROM t.v) FROM t ORDER BY k
----
NULL|2|2
5|0|2
NULL|2|2

SELECT (SELECT k FROM u WHERE g = t.g ORDER BY k LIMIT 1 OFFSET 1), (SELECT sum(u.k + t.k) FROM u WHERE g = t.g OR v = t.v), (SELECT t.k + 1) FROM t ORDER BY k
----
2|12|2
2|31|4
NULL|5|3

SELECT (SELECT count(*) FROM (SELECT DISTINCT g FROM u WHERE k > t.k) x), (SELECT max(n) FROM (SELECT rank() OVER (ORDER BY v) AS n FROM u WHERE g = t.g) x) FROM t ORDER BY k
----
4|3
4|1
3|3

SELECT k FROM t WHERE k <> 1 AND (SELECT 6 / (t.k - 1) FROM u ORDER BY u.k LIMIT 1) > 3
----
2

SELECT (SELECT k FROM u WHERE g = t.g OR v = t.v) FROM t
----
error ParameterValue: more than one row

SELECT t.k, x.* FROM t, LATERAL (SELECT count(*), 5 FROM u WHERE v = t.v) x ORDER BY t.k
----
1|2|5
2|0|5
3|2|5

SELECT t.k, x.v FROM t LEFT JOIN LATERAL (SELECT k AS v FROM u WHERE v = t.v ORDER BY u.k DESC LIMIT 1) x ON true ORDER BY t.k
----
1|6
2|NULL
3|4

SELECT t.k, x.v FROM t JOIN LATERAL (SELECT k AS v FROM u WHERE u.v = t.g) x ON true ORDER BY 1, 2
----
1|1
1|6
2|5
3|1
3|6

SELECT k FROM t a WHERE EXISTS (SELECT 1 FROM u WHERE v = a.v GROUP BY ROLLUP (g))
----
error NotSupported: ROLLUP

SELECT (SELECT k FROM u WHERE g = a.g OFFSET 2) FROM (SELECT * FROM t LIMIT 2) a
----
error NotSupported: ORDER BY

SELECT t.k, n FROM (SELECT * FROM t LIMIT 3) t, LATERAL (SELECT count(*) AS n FROM u WHERE v = t.v) x
WHERE g IN (SELECT g FROM u WHERE v = t.v GROUP BY g HAVING count(*) > 1)
----
1|2
