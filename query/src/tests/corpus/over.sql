SELECT row_number() OVER (ORDER BY ts), rank() OVER (ORDER BY i), dense_rank() OVER (ORDER BY i) FROM t
SELECT percent_rank() OVER (ORDER BY d), cume_dist() OVER (ORDER BY d) FROM t
SELECT first_value(s) OVER (ORDER BY ts), last_value(s) OVER (ORDER BY ts), nth_value(s, 2) OVER (ORDER BY ts) FROM t
