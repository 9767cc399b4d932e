SELECT a.i, b.i FROM t a LEFT ASOF JOIN micros b ON timetruncate(a.ts, 1d) >= timetruncate(b.ts, 1d)
