SELECT * FROM d1 JOIN d2 ON d1.ts = d2.ts
----
2024-01-01 00:00:00|10.5|219|2024-01-01 00:00:00|8.0|220

SELECT * FROM (SELECT * FROM d1 JOIN d2 ON d1.ts = d2.ts) q
----
2024-01-01 00:00:00|10.5|219|2024-01-01 00:00:00|8.0|220

SELECT * FROM d1 FULL JOIN d2 USING (ts) WHERE ts < '2024-01-01 00:01' ORDER BY ts
----
2024-01-01 00:00:00|10.5|219|8.0|220
2024-01-01 00:00:10|12.5|221|NULL|NULL
2024-01-01 00:00:15|NULL|NULL|9.5|223

SELECT ts, d1.ts FROM d1 RIGHT JOIN d2 USING (ts) ORDER BY ts
----
2024-01-01 00:00:00|2024-01-01 00:00:00
2024-01-01 00:00:15|NULL

SELECT count(*) FROM d1 a NATURAL JOIN d1 b
----
2

SELECT e."Name", b."Name" FROM staff e LEFT JOIN staff b ON e.boss = b.id ORDER BY b."Name", 1
----
Bo|Ada
Cy|Ada
Di|Cy
Ada|NULL

SELECT count(*) FROM meters, staff
----
24

SELECT count(*) FROM meters a JOIN meters b ON a.voltage < b.voltage
----
9

SELECT a.tbname, count(*) FROM meters a JOIN meters b ON a.tbname = b.tbname GROUP BY 1 ORDER BY 1
----
d1|16
d2|4

SELECT id, n FROM staff s, LATERAL (SELECT count(*) AS n FROM staff WHERE boss = s.id) c ORDER BY id
----
1|2
2|0
3|1
4|0

WITH m AS (SELECT tbname, max(voltage) AS v FROM meters GROUP BY tbname) SELECT a.tbname, b.tbname FROM m a JOIN m b ON a.v < b.v
----
d1|d2

WITH d1 AS (SELECT voltage + 1 AS v FROM d1) SELECT max(v), (WITH d1 AS (SELECT 7 AS w) SELECT d1.w FROM d1) FROM d1
----
222|7

WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 10) SELECT sum(n) FROM t
----
55

WITH RECURSIVE chain AS (SELECT id, 0 AS depth FROM staff WHERE boss IS NULL UNION ALL SELECT s.id, depth + 1 FROM staff s JOIN chain c ON s.boss = c.id) SELECT * FROM chain ORDER BY id
----
1|0
2|1
3|1
4|2

WITH RECURSIVE t AS (SELECT 219 AS v UNION SELECT voltage FROM t JOIN meters ON voltage = v + 1) SELECT * FROM t ORDER BY v
----
219
220
221

WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < (SELECT count(*) FROM meters)) SELECT max(n) FROM t
----
6

WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t) SELECT n FROM t LIMIT 2
----
1
2

SELECT voltage FROM d1 UNION SELECT voltage FROM d2 ORDER BY voltage
----
219
220
221
223
NULL

SELECT count(*), max(name) FROM (SELECT tbname AS name FROM meters UNION ALL SELECT "Name" FROM staff) u
----
10|d2

SELECT voltage FROM meters INTERSECT SELECT voltage FROM d2 ORDER BY 1
----
220
223

SELECT voltage FROM d1 EXCEPT ALL SELECT 221 ORDER BY 1
----
219
221
NULL

SELECT voltage FROM d1 INTERSECT ALL SELECT voltage FROM d1 WHERE current > 12 ORDER BY 1
----
221
NULL
