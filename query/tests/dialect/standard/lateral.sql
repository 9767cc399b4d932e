SELECT z.n FROM t a, LATERAL (SELECT count(*) AS n FROM u WHERE u.k <= a.k) z JOIN staff c ON c.id = 1 ORDER BY 1
----
1
2
3

SELECT z.n FROM t a, staff c LEFT JOIN LATERAL (SELECT count(*) AS n FROM u WHERE u.k <= a.k + c.id) z ON true WHERE c.id = 1 ORDER BY 1
----
2
3
4

SELECT z.n FROM t a, LATERAL (SELECT count(*) AS n FROM u WHERE u.k <= a.k) z JOIN u c ON k = 7 ORDER BY 1
----
1
2
3

SELECT z.n FROM (SELECT k AS most FROM t) a, staff c JOIN LATERAL (SELECT count(*) AS n FROM u WHERE k <= most) z ON true WHERE c.id = 1 ORDER BY 1
----
1
2
3
