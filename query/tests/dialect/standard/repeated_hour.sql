SELECT ts, extract(epoch FROM ts - first_value(ts) OVER w) / 3600, first_value(ts) OVER w = ts - INTERVAL '1 day', count(*) OVER w
FROM generate_series(TIMESTAMPTZ '2025-11-01 20:00', '2025-11-03 02:00', INTERVAL '1 hour') ts
WINDOW w AS (ORDER BY ts RANGE INTERVAL '1 day' PRECEDING) ORDER BY ts DESC LIMIT 3
----
2025-11-03 02:00:00|24.0|true|25
2025-11-03 01:00:00|25.0|true|26
2025-11-03 00:00:00|25.0|true|26
