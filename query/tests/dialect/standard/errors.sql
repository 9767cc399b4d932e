SELECT voltag FROM meters
----
error InvalidColumn at 8: did you mean voltage?

SELECT 1 FROM staff WHERE name = 'Ada'
----
error InvalidColumn at 27: did you mean "Name"?

SELECT x.voltage FROM meters
----
error InvalidColumn at 8: no table named x

SELECT ts FROM meters ORDER BY nothing
----
error InvalidColumn at 32: the columns are ts,

SELECT ts FROM d1, d2
----
error AmbiguousColumn at 8: ts

SELECT _wstart FROM meters
----
error InvalidColumn at 8: SET sql_dialect = 'tdengine'

SELECT last_row(voltage) FROM meters
----
error FunctionNotExist at 8: SET sql_dialect = 'tdengine'

SELECT uper(location) FROM meters
----
error FunctionNotExist at 8: did you mean upper?

SELECT location, count(*) FROM meters
----
error NotGroupBy at 8: location

SELECT 1 FROM meters WHERE count(*) > 1
----
error NoAggregation: HAVING

SELECT sum(count(*)) FROM meters
----
error NestedAggregates: subquery

SELECT 1 FROM meters WHERE row_number() OVER () = 1
----
error NoAggregation: subquery

SELECT ts FROM meters ORDER BY 2
----
error OrderByPosition: number

SELECT DISTINCT location FROM meters ORDER BY ts
----
error NotSelected: select list

SELECT 1 UNION SELECT 1, 2
----
error ResultColumns: number of columns

SELECT sum(location) FROM meters
----
error ParameterType at 8: sum(text)

SELECT ts + true FROM meters
----
error ParameterType: timestamptz + boolean

SELECT voltage / (voltage - 219) FROM meters
----
error DivisionByZero: NULLIF

SELECT 9223372036854775807 + voltage FROM meters
----
error ValueOutOfRange: out of range

SELECT location::int FROM d1
----
error WrongValueType: 'Hamburg'

SELECT 'x'::int
----
error WrongValueType: 'x'

SELECT voltage::numeric(2, 0) FROM d1
----
error DecimalOverflow: too large

SELECT ts FROM meters WHERE ts > 'soon'
----
error InvalidTimestamp at 34: 'soon'

SELECT INTERVAL '1 fortnight'
----
error WrongValueType: fortnight

SELECT now() AT TIME ZONE 'Mars'
----
error ParameterValue at 27: unknown time zone

SELECT (SELECT voltage FROM meters)
----
error ParameterValue: more than one row

SELECT (SELECT id FROM staff WHERE boss = s.id) FROM staff s
----
error ParameterValue: more than one row

SELECT ARRAY[1, 2]
----
error NotSupported: arrays

SELECT array_agg(id) FROM staff
----
error FunctionNotExist: arrays are not supported

SELECT (1, 2) < (1, 2)
----
error NotSupported: rows

SELECT 1::uuid
----
error NotSupported: UUID

SELECT * FROM generate_series(1, 2, 0)
----
error ParameterValue: zero

SELECT ts FROM meters ORDER BY ts FETCH FIRST 1 ROW WITH TIES
----
error NotSupported: rank()

SELECT ts FROM meters LIMIT -1
----
error Syntax: LIMIT

SELECT stddev(DISTINCT v), count(DISTINCT k) FROM t
----
error NotSupported: a standard deviation with DISTINCT
