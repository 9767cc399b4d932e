SELECT row_number() OVER (w ORDER BY k) FROM t WINDOW w AS (PARTITION BY g) ORDER BY k
----
1
1
2

SELECT lag(k) OVER (w), sum(k) OVER (w ROWS 1 PRECEDING), count(*) OVER w2 FROM u WINDOW w AS (PARTITION BY g ORDER BY k), w2 AS (w) ORDER BY k
----
NULL|1|1
1|3|2
NULL|3|1
NULL|4|1
NULL|5|1
2|8|3
4|11|2

SELECT k, sum(k) OVER w3 FROM u WINDOW w1 AS (PARTITION BY g), w2 AS (w1 ORDER BY k), w3 AS (w2 ROWS 1 PRECEDING) ORDER BY rank() OVER w2, k
----
1|1
3|3
4|4
5|5
2|3
7|11
6|8

SELECT k, (SELECT sum(k) OVER w FROM u WINDOW w AS () LIMIT 1) FROM t WINDOW w AS (PARTITION BY g) ORDER BY k
----
1|28
2|28
3|28

SELECT count(*) OVER (w ORDER BY v) FROM t WINDOW w AS (ORDER BY k)
----
error Syntax: cannot be given other keys

SELECT count(*) OVER (w) FROM t WINDOW w AS (ORDER BY k ROWS 1 PRECEDING)
----
error Syntax: has a frame

SELECT count(*) OVER w FROM t WINDOW w AS (w)
----
error Syntax: does not exist

SELECT rank() FROM t
----
error Syntax: add a window

SELECT k, count(*) OVER (ORDER BY ts RANGE BETWEEN CURRENT ROW AND INTERVAL '1 day' FOLLOWING) FROM (SELECT k, TIMESTAMPTZ '2024-03-30 00:00+00' + k * INTERVAL '1 hour' AS ts FROM generate_series(0, 95) k) h ORDER BY k LIMIT 4
----
0|25
1|25
2|24
3|24

SELECT k, count(*) OVER w, first_value(k) OVER w, sum(k) FILTER (WHERE k % 3 = 0) OVER w FROM (SELECT k, TIMESTAMPTZ '2024-03-30 00:00+00' + k * INTERVAL '1 hour' AS ts FROM generate_series(0, 95) k) h WINDOW w AS (ORDER BY ts RANGE INTERVAL '1 day' PRECEDING) ORDER BY k LIMIT 4 OFFSET 46
----
46|24|23|276
47|24|24|276
48|24|25|300
49|25|25|300

SELECT k, min(k) OVER w, last_value(k) OVER w FROM (SELECT k, TIMESTAMPTZ '2024-03-30 00:00+00' + k * INTERVAL '1 hour' AS ts FROM generate_series(0, 95) k) h WINDOW w AS (PARTITION BY k % 2 ORDER BY ts DESC RANGE BETWEEN '2 days' PRECEDING AND '1 day' PRECEDING) ORDER BY k LIMIT 4
----
0|24|24
1|25|25
2|26|26
3|27|27

SELECT sum(n) FROM (SELECT count(*) OVER (ORDER BY CASE WHEN k % 7 > 0 THEN ts END NULLS FIRST RANGE BETWEEN '1 day' FOLLOWING AND UNBOUNDED FOLLOWING) AS n FROM (SELECT k, TIMESTAMPTZ '2024-03-30 00:00+00' + k * INTERVAL '1 hour' AS ts FROM generate_series(0, 95) k) h) counts
----
3272

SELECT sum(n) FROM (SELECT count(*) OVER (ORDER BY TIMESTAMPTZ '2024-03-27' + k / 2 * INTERVAL '2 minutes' RANGE '1 day' PRECEDING) AS n FROM generate_series(1, 9000) k) counts
----
11851618

SELECT sum(k) OVER (ORDER BY c RANGE BETWEEN 0.989 PRECEDING AND 0.505 FOLLOWING), sum(k) OVER (ORDER BY k RANGE BETWEEN 2147483647 FOLLOWING AND UNBOUNDED FOLLOWING) FROM t ORDER BY k
----
1|NULL
2|NULL
5|NULL

SELECT sum(k) OVER (ORDER BY ts::date RANGE BETWEEN '12 hours' FOLLOWING AND '36 hours' FOLLOWING), sum(k) OVER (ORDER BY ts RANGE BETWEEN '500 us' FOLLOWING AND '1d2h' FOLLOWING) FROM u ORDER BY k
----
2|2
3|3
4|4
5|5
6|6
7|7
NULL|NULL

SELECT row_number() OVER (ORDER BY ts::time DESC), rank() OVER (ORDER BY ts - date_trunc('month', ts)) FROM u ORDER BY k
----
7|1
6|2
5|3
4|4
3|5
2|6
1|7

SELECT sum(k) OVER (ORDER BY ts RANGE INTERVAL '-1 day' PRECEDING) FROM u
----
error ParameterValue: negative

SELECT sum(k) OVER (ORDER BY ts RANGE 5 PRECEDING) FROM u
----
error NotSupported: use an interval

SELECT sum(k) OVER (ORDER BY k ROWS BETWEEN 1 FOLLOWING AND 18446744073709551615 FOLLOWING) FROM u
----
error ParameterValue: whole number

SELECT sum(k) OVER (ORDER BY k ROWS BETWEEN 2 FOLLOWING AND 1 FOLLOWING) FROM u
----
error NotSupported: starts after its end

SELECT bit_or(k) OVER (ORDER BY k ROWS 1 PRECEDING) FROM u
----
error NotSupported: UNBOUNDED PRECEDING

SELECT lag(k, 1, 0.5) OVER w, lag(c, 1, 0.125) OVER w, lag(k, 1, 5000000000) OVER w, lead(flag, 1, 't') OVER w FROM t WINDOW w AS (ORDER BY k) ORDER BY k
----
0.5|0.125|5000000000|false
1.0|2.500|1|NULL
2.0|3.490|2|true

SELECT lag(k, NULL) OVER (ORDER BY k) FROM t
----
error ParameterValue: not NULL
