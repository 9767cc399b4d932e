SELECT * FROM d2 ORDER BY ts
----
2024-01-01 00:00:00|8.0|220
2024-01-01 00:00:15|9.5|223

SELECT *, tbname, voltage FROM meters WHERE tbname = 'd2' ORDER BY ts DESC LIMIT 1
----
2024-01-01 00:00:15|9.5|223|Bremen|2|d2|223

SELECT location, tbname FROM d1 LIMIT 1
----
Hamburg|d1

SELECT count(*), count(voltage), min(voltage), max(current), sum(voltage), avg(voltage), min(ts) FROM meters
----
6|5|219|14.0|1104|220.8|2024-01-01 00:00:00

SELECT location, count(*) FROM meters GROUP BY 1 HAVING count(*) > 1 ORDER BY count DESC
----
Hamburg|4
Bremen|2

SELECT tbname, max(voltage) AS voltage FROM meters GROUP BY tbname HAVING max(voltage) > 0 ORDER BY max(voltage) DESC
----
d2|223
d1|221

SELECT date_trunc('hour', ts) AS hour, avg(voltage) FROM meters GROUP BY hour ORDER BY hour
----
2024-01-01 00:00:00|220.75
2024-01-01 01:00:00|221.0
2024-01-02 00:00:00|NULL

SELECT date_bin(INTERVAL '15 seconds', ts) AS b, count(*) FROM d2 GROUP BY b ORDER BY b
----
2024-01-01 00:00:00|1
2024-01-01 00:00:15|1

SELECT date_bin('1 hour', ts, TIMESTAMP '2024-01-01 00:30:00') FROM d1 WHERE current IS NULL
----
2024-01-01 01:30:00

SELECT ts::date, count(*) FROM meters GROUP BY ts::date ORDER BY ts
----
2024-01-01 00:00:00|5
2024-01-02 00:00:00|1

SELECT count(*) FILTER (WHERE voltage > 220), count(DISTINCT voltage) FROM meters
----
3|4

SELECT tbname, count(*) FILTER (WHERE voltage > 220) FROM meters GROUP BY tbname ORDER BY 1
----
d1|2
d2|1

SELECT location, count(DISTINCT voltage) FROM meters GROUP BY location ORDER BY 1
----
Bremen|2
Hamburg|2

SELECT DISTINCT location FROM meters WHERE location ILIKE 'ham%'
----
Hamburg

SELECT DISTINCT ON (tbname) tbname, ts, current FROM meters ORDER BY tbname, ts DESC
----
d1|2024-01-02 00:00:00|14.0
d2|2024-01-01 00:00:15|9.5

SELECT voltage FROM d1 ORDER BY voltage
----
219
221
221
NULL

SELECT voltage FROM d1 ORDER BY voltage DESC OFFSET 0 ROWS FETCH FIRST 2 ROWS ONLY
----
NULL
221

SELECT count(*) FROM d1 WHERE NOT voltage = 221
----
1

SELECT voltage - lag(voltage) OVER (PARTITION BY tbname ORDER BY ts) FROM meters ORDER BY tbname, ts
----
NULL
2
0
NULL
NULL
3

SELECT sum(voltage) OVER (ORDER BY ts RANGE BETWEEN INTERVAL '1 minute' PRECEDING AND CURRENT ROW) FROM d1 ORDER BY ts
----
219
440
221
NULL

SELECT voltage, sum(voltage) OVER (), rank() OVER w FROM d2 WINDOW w AS (ORDER BY voltage DESC) ORDER BY 1
----
220|443|2
223|443|1

WITH r AS (SELECT *, row_number() OVER (PARTITION BY location ORDER BY ts DESC) AS n FROM meters) SELECT location, current FROM r WHERE n = 1 ORDER BY 1
----
Bremen|9.5
Hamburg|14.0

SELECT location, group_id, count(*), grouping(location) FROM meters GROUP BY GROUPING SETS ((location), (group_id), ()) ORDER BY 1, 2
----
Bremen|NULL|2|0
Hamburg|NULL|4|0
NULL|1|4|1
NULL|2|2|1
NULL|NULL|6|1

SELECT tbname, count(*) FROM meters GROUP BY ROLLUP (tbname) ORDER BY 1
----
d1|4
d2|2
NULL|6

SELECT "Name" || '!' FROM staff WHERE "Name" IN ('Ada', 'Di') ORDER BY ID
----
Ada!
Di!

SELECT CASE WHEN voltage > 220 THEN 'high' ELSE 'low' END, coalesce(current, 0.5) FROM d1 ORDER BY ts
----
low|10.5
high|12.5
high|0.5
low|14.0

SELECT round(avg(current)::numeric, 2), EXTRACT(year FROM max(ts))::int FROM meters
----
10.90|2024

SELECT count(*), count(*), count(*) + 1 FROM d2
----
2|2|3

SELECT voltage::text FROM d2 ORDER BY d2.voltage DESC
----
223
220

SELECT * FROM (VALUES (1, 'a'), (2, NULL)) AS v (n) ORDER BY n
----
1|a
2|NULL

SELECT sum(g) FROM generate_series(1, 2 * 5, 3) g
----
22

SELECT g, count(ts) FROM generate_series('2024-01-01'::timestamptz, '2024-01-03', INTERVAL '1 day') AS g LEFT JOIN meters ON date_trunc('day', ts) = g GROUP BY g ORDER BY g
----
2024-01-01 00:00:00|5
2024-01-02 00:00:00|1
2024-01-03 00:00:00|0

SELECT * FROM (SELECT voltage FROM meters ORDER BY voltage) AS q LIMIT 2
----
219
220

SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY voltage), string_agg(DISTINCT location, ',' ORDER BY location) FROM meters
----
221.0|Bremen,Hamburg

SELECT substring(location FROM 2 FOR 3), location::varchar(3), current_database(), current_user FROM db.d1 LIMIT 1
----
amb|Ham|db|root

SELECT count(*) FROM tidemark.db.meters WHERE meters.voltage BETWEEN 220 AND 221
----
3

SELECT ts::date::timestamptz, ts, count(*) FROM d2 GROUP BY ts::date::timestamptz, ts ORDER BY 2
----
2024-01-01 00:00:00|2024-01-01 00:00:00|1
2024-01-01 00:00:00|2024-01-01 00:00:15|1

SELECT sum(current), sum(current::int), max(voltage::text), max(voltage::float) FROM d2
----
17.5|18|223|223.0

SELECT ts::date, count(*) FROM meters GROUP BY ROLLUP (ts::date) ORDER BY 1
----
2024-01-01 00:00:00|5
2024-01-02 00:00:00|1
NULL|6

SELECT DISTINCT location FROM meters WHERE location SIMILAR TO '(H|X)%' AND location NOT SIMILAR TO 'amb'
----
Hamburg

SELECT 'abc' SIMILAR TO 'a_c', 'abc' SIMILAR TO 'a.c', 'abc' SIMILAR TO 'a|c', 'a%' SIMILAR TO 'a#%' ESCAPE '#',
       'a1' SIMILAR TO '[a_]\d+'
----
true|false|false|true|true

SELECT 1 FROM meters WHERE 'a' SIMILAR TO location
----
error NotSupported: use ~ or LIKE

SELECT 'a_b' LIKE 'a#_b' ESCAPE '#', 'axb' LIKE 'a#_b' ESCAPE '#', 'A\b' ILIKE 'a\b' ESCAPE ''
----
true|false|true

SELECT INTERVAL '01:30', '1 day 02:00:03.5'::interval, INTERVAL '-00:30:01', -INTERVAL '1 hour 30 minutes'
----
01:30:00|1 day 02:00:03.5|-00:30:01|-01:30:00

SELECT count(*) FILTER (WHERE location = ANY (ARRAY['Bremen', 'Kiel'])), count(*) FILTER (WHERE voltage <> ALL (ARRAY[221]))
FROM meters
----
2|3

SELECT count(voltage::text ~ '.*') FROM meters
----
5
