SELECT tbname, voltage FROM meters WHERE voltage = (SELECT max(voltage) FROM meters)
----
d2|223

SELECT count(*) FROM meters WHERE group_id = (SELECT min(id) FROM staff)
----
4

SELECT count(*) FROM meters WHERE ts > (SELECT max(ts) FROM meters) - INTERVAL '1 day'
----
4

SELECT voltage - (SELECT min(voltage) FROM meters) FROM d2 ORDER BY 1
----
1
4

SELECT id, (SELECT count(*) FROM staff WHERE boss = s.id) FROM staff s ORDER BY id
----
1|2
2|0
3|1
4|0

SELECT count(*) FROM meters m WHERE voltage > (SELECT avg(voltage) FROM meters WHERE location = m.location)
----
3

SELECT id FROM staff s WHERE NOT EXISTS (SELECT 1 FROM staff WHERE boss = s.id) ORDER BY id
----
2
4

SELECT id FROM staff WHERE id IN (SELECT boss FROM staff) ORDER BY id
----
1
3

SELECT count(*) FROM staff WHERE id NOT IN (SELECT boss FROM staff)
----
0

SELECT id FROM staff WHERE id NOT IN (SELECT boss FROM staff) OR id = 1
----
1

SELECT id FROM staff WHERE NOT (id IN (SELECT boss FROM staff) OR id = 1)
----

SELECT id FROM staff s WHERE id NOT IN (SELECT boss FROM staff WHERE id <= s.id AND id <> 1) ORDER BY id
----
1
2
3
4

SELECT id FROM staff s WHERE id NOT IN (SELECT boss FROM staff WHERE id = s.id) ORDER BY id
----
2
3
4

SELECT count(*) FROM meters WHERE voltage NOT IN (SELECT voltage FROM meters WHERE tbname = 'd2')
----
3

SELECT id FROM staff WHERE id > ALL (SELECT group_id FROM meters) ORDER BY id
----
3
4

SELECT id FROM staff WHERE id < ANY (SELECT group_id FROM meters)
----
1

SELECT id, EXISTS (SELECT 1 FROM staff WHERE boss = s.id) FROM staff s ORDER BY id
----
1|true
2|false
3|true
4|false

SELECT id, id IN (SELECT boss FROM staff) FROM staff ORDER BY id
----
1|true
2|NULL
3|true
4|NULL

SELECT location FROM meters GROUP BY location HAVING count(*) > (SELECT count(*) FROM d2) AND max(voltage) IN (SELECT voltage FROM d1)
----
Hamburg

SELECT id FROM staff s ORDER BY (SELECT count(*) FROM staff WHERE boss = s.id) DESC, id LIMIT 2
----
error NotSupported: select list

SELECT id FROM staff s WHERE EXISTS (SELECT count(*) FROM staff WHERE boss = s.id) ORDER BY id
----
1
2
3
4

SELECT id FROM staff s WHERE EXISTS (SELECT 1 FROM staff WHERE boss = s.id LIMIT 1) ORDER BY id
----
1
3

SELECT id FROM staff s WHERE EXISTS (SELECT 1 FROM staff c WHERE c.boss = s.id AND EXISTS (SELECT 1 FROM staff WHERE boss = c.id))
----
1

SELECT s.id, c.id FROM staff s, LATERAL (SELECT id FROM staff WHERE boss = s.id ORDER BY id DESC LIMIT 1) c ORDER BY 1
----
1|3
3|4

SELECT s.id, c.id FROM staff s LEFT JOIN LATERAL (SELECT id FROM staff WHERE id > s.id + 2) c ON true ORDER BY 1
----
1|4
2|NULL
3|NULL
4|NULL

SELECT s.id, c.id FROM staff s, LATERAL (SELECT id, row_number() OVER (ORDER BY id) AS n FROM staff WHERE boss = s.id) c WHERE n = 1 ORDER BY 1
----
1|2
3|4

SELECT id FROM staff s WHERE 0 IN (SELECT count(*) FROM staff WHERE boss = s.id) ORDER BY id
----
2
4

SELECT count(*) FROM staff WHERE id + 0 NOT IN (SELECT boss FROM staff WHERE id > 1) AND 7 NOT IN (SELECT boss FROM staff)
----
0

SELECT EXISTS (SELECT 1 FROM meters WHERE voltage > 222)
----
true

SELECT id, (SELECT "Name" FROM staff WHERE id = s.boss) FROM staff s ORDER BY id
----
1|NULL
2|Ada
3|Ada
4|Cy

SELECT id, (SELECT id FROM staff WHERE boss = s.id ORDER BY id DESC LIMIT 1) FROM staff s ORDER BY 1
----
1|3
2|NULL
3|4
4|NULL

SELECT count(*) FILTER (WHERE id IN (SELECT group_id FROM meters)), sum(CASE WHEN id > ALL (SELECT boss FROM staff WHERE boss > 0) THEN 1 END) FROM staff
----
2|1

SELECT (SELECT voltage FROM meters p WHERE p.tbname = m.tbname AND p.ts < m.ts ORDER BY ts DESC LIMIT 1) FROM meters m ORDER BY tbname, ts
----
NULL
219
221
221
NULL
220

SELECT (SELECT sum(voltage) FROM d1 WHERE ts BETWEEN m.ts - INTERVAL '1 minute' AND m.ts) FROM d1 m ORDER BY ts
----
219
440
221
NULL

SELECT id, (SELECT count(*) FROM staff WHERE id < s.id) FROM staff s ORDER BY 1
----
1|0
2|1
3|2
4|3

SELECT count(*) FROM (SELECT sum(id) s FROM staff) q WHERE 7 < (SELECT count(*) FROM staff WHERE id > 0)
----
0

SELECT s FROM (SELECT sum(id) s FROM staff) q WHERE 3 < (SELECT count(*) FROM staff WHERE id > 0)
----
10

SELECT count(*) FROM (SELECT sum(id) s FROM staff HAVING 7 < (SELECT count(*) FROM staff WHERE id > 0)) q
----
0

SELECT count(*) FROM (SELECT sum(id) s FROM staff HAVING count(*) >= 0) q WHERE 7 < (SELECT max(id) FROM staff)
----
0

SELECT count(*) FROM (SELECT count(*) c FROM staff WHERE id > 0) q WHERE CASE WHEN c = 3.2 THEN false END
----
0

SELECT count(*) FROM (SELECT boss, count(*) FROM staff GROUP BY ROLLUP (boss)) q WHERE 7 < (SELECT max(id) FROM staff)
----
0

SELECT count(*) FROM (SELECT n % 50 k, count(*) c FROM generate_series(1, 1000) s(n) GROUP BY 1 HAVING random() < 0.5) q
WHERE c <> 20
----
0

SELECT count(*) FROM (SELECT n, row_number() OVER (ORDER BY n) r FROM generate_series(1, 1000) s(n)) q
WHERE random() < 0.5 AND n <> r
----
0
