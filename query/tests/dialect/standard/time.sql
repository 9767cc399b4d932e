SELECT '2024-07-01 12:00'::timestamp, '2024-07-01 12:00'::timestamptz, '2024-07-01T12:00:00Z'::timestamptz, TIMESTAMPTZ '2024-07-01 12:00:00 Asia/Tokyo'
----
2024-07-01 12:00:00|2024-07-01 12:00:00|2024-07-01 14:00:00|2024-07-01 05:00:00

SELECT count(*) FROM meters WHERE ts = '2024-01-01' AND ts = TIMESTAMP '2024-01-01 00:00' AND ts = DATE '2024-01-01' AND ts = '2023-12-31T23:00:00Z'
----
2

SELECT count(*) FROM meters WHERE ts::date = '2024-01-01'
----
5

SELECT count(*) FROM meters WHERE ts IN ('2024-01-01 00:00:10', '2024-01-01 00:00:15.0001', '2024-01-02', '2025-01-01')
----
2

SELECT count(*) FILTER (WHERE ts >= '2024-01-01 00:00:00.0001'), count(*) FILTER (WHERE ts < '2024-01-01 00:00:00.0001') FROM meters
----
4|2

SELECT date_trunc('day', seen), seen::date, EXTRACT(hour FROM seen)::int, seen - date_trunc('day', seen) FROM kinds WHERE seen > '2024-03-31 11:59'
----
2024-03-31 00:00:00|2024-03-31 00:00:00|12|11:00:00

SELECT seen - INTERVAL '1 day', seen - INTERVAL '24 hours', ts + INTERVAL '1 day', seen + INTERVAL '1 month' FROM kinds WHERE u = 1
----
2024-03-30 12:00:00|2024-03-30 11:00:00|2024-03-31 03:30:00|2024-04-30 12:00:00

SELECT '2024-10-27 02:30'::timestamptz::text, '2024-03-31 02:30'::timestamptz::text
----
2024-10-27 02:30:00+02|2024-03-31 03:30:00+02

SELECT ts AT TIME ZONE 'Asia/Tokyo', date_trunc('day', ts AT TIME ZONE 'UTC') AT TIME ZONE 'UTC' FROM d2 ORDER BY ts LIMIT 1
----
2024-01-01 08:00:00|2023-12-31 01:00:00

SELECT ts - TIMESTAMP '2023-12-31 23:00', ts - DATE '2023-12-31', ts + '1 hour' FROM d2 ORDER BY ts LIMIT 1
----
01:00:00|1 day|2024-01-01 01:00:00

SELECT ts, ts + INTERVAL '1 year', date_trunc('month', ts), ts::date, ts > now() FROM kinds WHERE ts > now() - INTERVAL '1 hour'
----
2500-01-01 00:00:00|2501-01-01 00:00:00|2500-01-01 00:00:00|2500-01-01 00:00:00|true

SELECT since, count(*) FROM kinds WHERE since = '2020-01-01' GROUP BY since
----
2020-01-01 00:00:00|2

SELECT ts FROM nano.t WHERE ts > '2024-01-01' AND ts < TIMESTAMP '9999-12-31' ORDER BY ts
----
2024-01-01 00:00:00.000000001
2024-01-01 00:00:10

SELECT ts, ts - INTERVAL '1 microsecond' FROM micro.t WHERE ts BETWEEN '2024-01-01 00:00:00.0000001' AND now()
----
2024-01-01 00:00:00.000001|2024-01-01 00:00:00

SELECT d1.ts, n.v FROM d1 JOIN nano.t n ON d1.ts = n.ts
----
2024-01-01 00:00:10|2

SELECT count(*) FROM kinds k JOIN nano.t n ON k.ts > n.ts
----
4

SELECT ts FROM micro.t UNION ALL SELECT DATE '2024-01-01' ORDER BY 1
----
2024-01-01 00:00:00
2024-01-01 00:00:00.000001

SELECT coalesce(seen, '2024-01-01') FROM kinds ORDER BY 1
----
2024-01-01 00:00:00
2024-03-31 12:00:00

SELECT CASE WHEN u = 1 THEN seen ELSE DATE '2024-01-01' END, greatest(ts, now()), ts IN (SELECT ts FROM nano.t) FROM kinds WHERE u = 1
----
2024-03-31 12:00:00|2024-06-01 02:00:00|false

SELECT ts - lag(ts) OVER (ORDER BY ts) AS gap FROM d1 ORDER BY gap DESC NULLS LAST LIMIT 1
----
22:30:00

SELECT avg(gap), sum(gap), max(gap) FROM (SELECT ts - lag(ts) OVER (ORDER BY ts) AS gap FROM d1) q WHERE gap BETWEEN INTERVAL '1 second' AND INTERVAL '1 day'
----
08:00:00|24:00:00|22:30:00

SELECT ts + (seen - ts), current_date - ts::date, ts + u * INTERVAL '1 minute' FROM kinds WHERE u = 1
----
2024-03-31 12:00:00|63|2024-03-30 02:31:00

SELECT count(*) FROM generate_series(TIMESTAMPTZ '2024-03-31', '2024-04-01', INTERVAL '1 hour')
----
24
