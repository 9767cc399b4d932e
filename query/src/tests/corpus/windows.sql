SELECT twa(d), irate(i), leastsquares(d, 1, 0.5) FROM t
SELECT _wstart, twa(d), elapsed(ts, 1s) FROM t INTERVAL(1h)
SELECT _wstart, _wend, count(*) FROM t SESSION(ts, 1m)
SELECT _wstart, twa(d) FROM t INTERVAL(1h) CLOSED RIGHT
