SELECT diff(i), diff(d, 3) FROM t
SELECT derivative(d, 1s, 0) FROM t
SELECT csum(i) FROM t
SELECT mavg(d, 2) FROM t
SELECT statecount(i, 'GT', 3) FROM t
SELECT stateduration(d, 'LE', 1, 1s) FROM t
SELECT fill_forward(s), lag(i), lead(d, 1, 0) FROM t
SELECT unique(s) FROM t
SELECT tail(i, 2, 1) FROM t
