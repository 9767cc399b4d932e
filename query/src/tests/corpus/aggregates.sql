SELECT ts, top(i, 2), s FROM t
SELECT _wstart, bottom(d, 2) FROM t INTERVAL(1d)
SELECT sample(s, 1000) FROM t ORDER BY 1
SELECT histogram(d, 'log_bin', '{"start": 1, "factor": 2, "count": 3, "infinity": true}', 1) FROM t
SELECT mode(s), apercentile(d, 50), corr(i, d), group_concat(s, ','), percentile(d, 10, 90) FROM t
SELECT cols(max(i), s), count(DISTINCT s), sum(DISTINCT i), min(ts) FROM t
SELECT increase(i), increase(d, 100), rate(i, 255) FROM t
SELECT consumption(i, 100), count(counter_event(d, 5)), count(counter_event(i)) FROM t
