//! Answers and refusals of each group of functions.

use model::Code;

use super::{assert_answers, assert_refused, store};
use crate::store::Layout;

const LAYOUTS: [Layout; 2] = [Layout::Local, Layout::Remote];

#[test]
fn integers_widen_and_division_truncates() {
    for layout in LAYOUTS {
        assert_answers(
            &store("UTC", layout),
            &[
                (
                    "7 / 2, -7 / 2, -7 % 2, mod(-7, 2), div(7, 2), 1 + NULL, NULL / 0",
                    "3,-3,-1,-1,3,NULL,NULL",
                ),
                (
                    "t + t, t * t, t - i FROM m ORDER BY ts",
                    "254,16129,120;-256,16384,-128;2,1,-1;NULL,NULL,NULL",
                ),
                (
                    "u / 2, u % 2, u - 1 FROM d1 ORDER BY ts",
                    "9223372036854775807,1,18446744073709551614;3,1,6",
                ),
                ("u + -7 FROM d1 WHERE i = 0", "0"),
                ("b % -1 FROM d2 WHERE i = 2", "0"),
                ("f * 16777217 FROM d1 WHERE i = 7", "8388608.5"),
                ("i / 2 AS h, count(*) FROM m GROUP BY i / 2 HAVING i / 2 > 0 ORDER BY i / 2", "1,1;3,1"),
                ("-i, count(*) FROM d1 GROUP BY ROLLUP (-i) ORDER BY 1", "-7,1;0,1;NULL,2"),
                (
                    "row_number() OVER (ORDER BY ts) - rank() OVER (ORDER BY ts DESC) FROM d1 ORDER BY ts",
                    "-1;1",
                ),
            ],
        );
    }
}

#[test]
fn overflow_and_division_by_zero_are_errors() {
    for layout in LAYOUTS {
        let store = store("UTC", layout);
        assert_refused(
            &store,
            Code::ValueOutOfRange,
            &[
                "9223372036854775807 + 1",
                "b + 1 FROM m",
                "b - 1 FROM m",
                "b * 2 FROM m",
                "-b FROM m",
                "-t FROM m",
                "b / -1 FROM m",
                "u + 1 FROM m",
                "u - 8 FROM m",
                "count(*) FROM m WHERE b + 1 < 0",
                "count(*) FROM m WHERE g * 9223372036854775807 < 0",
                "sum(b) FROM d1",
                "sum(u) FROM m",
                "g, sum(b) FROM m GROUP BY g",
                "sum(DISTINCT b) FROM d1",
                "sum(b) OVER (ORDER BY ts) FROM m",
                "(SELECT sum(b) FROM d1)",
                "sum('99999999999999999999999999999999999999'::decimal(38,0)) FROM m",
            ],
        );
        assert_refused(
            &store,
            Code::WrongValueType,
            &["s::int FROM m", "count(*) FROM m WHERE tbname::int = 1"],
        );
        assert_refused(&store, Code::ParameterValue, &["abs(b) FROM m"]);
        let divisions =
            ["1 / 0", "1 / i FROM m", "1 % i FROM m", "f / d FROM m", "d % d FROM m", "n / i FROM m"];
        assert_refused(&store, Code::DivisionByZero, &divisions);
        assert_refused(&store, Code::DivisionByZero, &["mod(1, i) FROM m", "INTERVAL '1 day' / i FROM m"]);
    }
}

#[test]
fn a_condition_protects_a_division() {
    assert_answers(
        &store("UTC", Layout::Mixed),
        &[
            ("i FROM m WHERE i <> 0 AND 14 / i > 2", "2"),
            ("i FROM m WHERE 10 / d > 2 AND d > 0", "7"),
            ("14 / i FROM m WHERE i > 0 ORDER BY ts", "2;7"),
            ("CASE WHEN i <> 0 THEN 14 / i END, 14 / nullif(i, 0) FROM d1 ORDER BY ts", "2,2;NULL,NULL"),
            ("coalesce(i, 14 / i) FROM d1 ORDER BY ts", "7;0"),
        ],
    );
}

#[test]
fn aggregates() {
    for layout in LAYOUTS {
        assert_answers(
            &store("UTC", layout),
            &[
                (
                    "sum(b), sum(t), sum(i) / count(i), avg(i), sum(n), sum(b) FILTER (WHERE i = 0) FROM m",
                    "0,0,3,3.0,0.00,1",
                ),
                ("sum(b), count(DISTINCT i) FROM m", "0,3"),
                ("sum(b), avg(i), mode() WITHIN GROUP (ORDER BY i), count(*) FROM e", "NULL,NULL,NULL,0"),
                ("avg(n::decimal(38,2)), sum(n::decimal(38,2)) FROM d1", "1.875000,3.75"),
                ("sum(i + 1) OVER (ORDER BY ts ROWS 1 PRECEDING) FROM m ORDER BY ts", "8;9;4;3"),
                (
                    "every(ok) OVER w, bool_or(ok) OVER w FROM m WINDOW w AS (ORDER BY ts ROWS 1 PRECEDING) ORDER BY ts",
                    "true,true;false,true;false,true;true,true",
                ),
                ("variance(i), var_samp(i), every(ok) FROM m", "13.0,13.0,false"),
                (
                    "mode() WITHIN GROUP (ORDER BY ok), mode() WITHIN GROUP (ORDER BY tbname DESC) FROM m",
                    "true,d2",
                ),
                (
                    "percentile_disc(0.75) WITHIN GROUP (ORDER BY i), percentile_disc(0.75) WITHIN GROUP (ORDER BY i DESC) FROM m",
                    "7,0",
                ),
                ("percentile_cont(0.75) WITHIN GROUP (ORDER BY i), median(i) FROM m", "4.5,2.0"),
                ("corr(i + 1e10, i) BETWEEN 0.9999 AND 1.0001 FROM m GROUP BY g > 0", "true"),
                // The weight of the upper value is 1/256, which has eight decimals.
                ("percentile_cont(0.001953125) WITHIN GROUP (ORDER BY i) FROM m", "0.0078125"),
                ("percentile_cont(0.001953125) WITHIN GROUP (ORDER BY i::real) FROM m", "0.0078125"),
                ("percentile_cont(0.001953125) WITHIN GROUP (ORDER BY i) FROM m GROUP BY g > 0", "0.0078125"),
                (
                    "percentile_cont(n, 0.00390625) OVER (ORDER BY n ROWS 1 PRECEDING) FROM generate_series(1, 3) AS n",
                    "1.0;1.00390625;2.00390625",
                ),
                ("string_agg(s, '|' ORDER BY ts DESC) FROM m", "|12|añb"),
                ("string_agg(s, '|' ORDER BY ts DESC), last_value(i ORDER BY ts) FROM d1", "12|añb,0"),
                (
                    "g, first_value(i ORDER BY ts DESC), first_value(i ORDER BY ts) FROM m GROUP BY g ORDER BY g",
                    "1,0,7;2,NULL,2",
                ),
            ],
        );
    }
}

#[test]
fn mathematics() {
    let store = store("UTC", Layout::Local);
    assert_answers(
        &store,
        &[
            ("log(1000), log(2, 8), ln(1), 2 ^ 10, power(2, -1), sqrt(16)", "3.0,3.0,0.0,1024.0,0.5,4.0"),
            ("sign(-3), sign(0.0::float8), ceiling(1.2::float8), mod(5.5::float8, 2)", "-1,0.0,2.0,1.5"),
            ("round(d), round(n, 1), round(i), trunc(d) FROM d1 WHERE i = 7", "3.0,1.3,7,2.0"),
        ],
    );
    let undefined = ["sqrt(-1)", "ln(0)", "log(1, 2)", "log(0, 2)", "power(0, -1)", "exp(1000)", "asin(2)"];
    assert_refused(&store, Code::ParameterValue, &undefined);
    assert_refused(
        &store,
        Code::ParameterType,
        &["sqrt(s) FROM m", "repeat('a', 1.5)", "date_trunc('day', 1)"],
    );
    assert_refused(&store, Code::ParameterCount, &["sqrt()", "lpad('a')", "concat()"]);
}

#[test]
fn text() {
    let store = store("UTC", Layout::Remote);
    assert_answers(
        &store,
        &[
            (
                "'a' || NULL, 'a' || 1, concat('a', NULL, 1), concat_ws('-', 'a', NULL, 'b'), concat_ws(NULL, 'a')",
                "NULL,a1,a1,a-b,NULL",
            ),
            (
                "tbname || ':' || s, length(s), octet_length(s), length(bin || bin) FROM m WHERE i = 7",
                "d1:añb,3,4,4",
            ),
            (
                "substring('añbc' FROM 2 FOR 2), substr('abc', 0, 2), substr('abc', -5), substr('abc', 9)",
                "ñb,a,abc,",
            ),
            (
                "substring('ab12' FROM '[0-9]+'), substring('k=v' FROM '=(.)'), regexp_substr('k=v', '=(.)')",
                "12,v,=v",
            ),
            (
                "lpad('añb', 5, 'xyz'), rpad('añb', 2), lpad('a', 3, ''), lpad('a', -1), repeat('ab', 2)",
                "xyañb,añ,a,,abab",
            ),
            (
                "replace('aXbX', 'X', '--'), replace('a', '', 'b'), overlay('abcd' PLACING 'XY' FROM 2 FOR 1)",
                "a--b--,a,aXYcd",
            ),
            (
                r"regexp_replace('a1b2', '([0-9])', '<\1$1\&>'), regexp_replace('aA', 'a', '-', 'gi')",
                "a<1$11>b2,--",
            ),
            (
                "md5('a'), encode('ab', 'hex'), encode('a', 'base64')",
                "0cc175b9c0f1b6a831c399e269772661,6162,YQ==",
            ),
            ("trim(' a '), position('b' IN 'añb'), version() LIKE 'Tidemark %'", "a,3,true"),
            ("j->'site', j->>'site', (j->>'rack')::int FROM docs ORDER BY v", r#""a",a,4;"b",b,NULL"#),
            ("v FROM docs WHERE j->>'site' = 'b'", "2"),
        ],
    );
    assert_refused(
        &store,
        Code::ParameterValue,
        &["substr('a', 1, -1)", "regexp_replace('a', 'a', 'b', 'z')"],
    );
    assert_refused(&store, Code::RegexSyntax, &["regexp_replace(s, '(', '') FROM m"]);
}

#[test]
fn results_are_limited_in_size() {
    let store = store("UTC", Layout::Local);
    assert_answers(&store, &[("length(repeat('a', 65517)), repeat('', 9223372036854775807)", "65517,")]);
    let doubled = (0..3).fold("SELECT repeat(s, 4000) AS s FROM m".to_owned(), |inner, _| {
        format!("SELECT s || s AS s FROM ({inner}) AS q")
    });
    assert_refused(
        &store,
        Code::ValueTooLong,
        &[
            "repeat('a', 65518)",
            "repeat(s, b) FROM m",
            "lpad(s, b) FROM m",
            "rpad(s, 60000, 'ñ') FROM m",
            "replace(repeat('a', 60000), 'a', repeat('b', 60000))",
            "regexp_replace(repeat('a', 60000), '', repeat('b', 60000), 'g')",
            "concat(repeat('a', 60000), repeat('a', 60000))",
            "encode(repeat('a', 60000), 'hex')",
            "string_agg(repeat('a', 60000), '') FROM m",
            "max(repeat('a', 60000 + x % 2)) FROM generate_series(1, 2000) AS q(x)",
            &format!("* FROM ({doubled}) AS q"),
        ],
    );
    assert_refused(
        &store,
        Code::ParameterValue,
        &[
            "approx_percentile_cont(0.5, 9223372036854775807) WITHIN GROUP (ORDER BY d) FROM m",
            "string_agg(s, repeat('a', 60000)) FROM m",
            "percentile_disc(2) WITHIN GROUP (ORDER BY d) FROM m",
            "lag(i, 1, i) OVER (ORDER BY ts) FROM m",
        ],
    );
    assert_refused(&store, Code::NotSupported, &["string_agg(s, '') OVER (ORDER BY ts) FROM m"]);
}

#[test]
fn internal_functions_are_unknown() {
    let calls = ["arrow_cast(1, 'Int8')", "input_file_name()", "checked_add(1, 2)", "array_agg(i) FROM m"];
    assert_refused(&store("UTC", Layout::Local), Code::FunctionNotExist, &calls);
}

/// Berlin's clocks advance between the two rows of `d1`. Results are shown in UTC.
#[test]
fn times_use_the_session_zone() {
    for layout in LAYOUTS {
        assert_answers(
            &store("Europe/Berlin", layout),
            &[
                (
                    "date_trunc('day', ts), date_trunc('HOUR', ts) FROM d1 WHERE i = 0",
                    "2024-03-30T23:00:00,2024-03-31T01:00:00",
                ),
                (
                    "date_trunc('week', ts), date_trunc('quarter', ts) FROM d2 WHERE i = 2",
                    "2024-03-31T22:00:00,2024-03-31T22:00:00",
                ),
                ("date_trunc('day', ts, 'Asia/Kolkata') FROM d1 WHERE i = 0", "2024-03-30T18:30:00"),
                (
                    "date_bin('20 minutes', ts), date_bin(INTERVAL '1 day', ts, '2024-01-01') FROM d1 WHERE i = 7",
                    "2024-03-31T00:20:00,2024-03-30T23:00:00",
                ),
                (
                    "date_bin('1 hour', ts, TIMESTAMP '2030-01-01 00:10:00') FROM d1 WHERE i = 7",
                    "2024-03-31T00:10:00",
                ),
                (
                    "time_bucket('1 week', ts), date_bin('2 months', ts) FROM d1 WHERE i = 7",
                    "2024-03-24T23:00:00,2024-02-29T23:00:00",
                ),
                (
                    "EXTRACT(hour FROM ts), EXTRACT(second FROM ts), EXTRACT(timezone FROM ts) FROM d1 ORDER BY ts",
                    "1.0,15.25,3600.0;3.0,0.0,7200.0",
                ),
                (
                    "EXTRACT(epoch FROM ts), EXTRACT(dow FROM ts), date_part('isodow', ts), EXTRACT(doy FROM ts) FROM d1 WHERE i = 7",
                    "1711845015.25,0.0,7.0,91.0",
                ),
                (
                    "EXTRACT(epoch FROM max(ts) - min(ts)), EXTRACT(day FROM max(ts) - min(ts)) FROM m",
                    "206984.75,2.0",
                ),
                (
                    "EXTRACT(epoch FROM INTERVAL '1 month' * 1.5), EXTRACT(hour FROM INTERVAL '1 day' / 3)",
                    "3888000.0,8.0",
                ),
                ("ts + i * INTERVAL '1 minute' FROM d2 WHERE i = 2", "2024-04-01T10:02:00"),
                (
                    "to_char(ts, 'YYYY-MM-DD HH24:MI:SS.MS OF') FROM d1 WHERE i = 7",
                    "2024-03-31 01:30:15.250 +01",
                ),
                (
                    r#"to_char(ts, 'FMDay FMDD Mon "Q"Q IYYY-IW') FROM d2 WHERE i = 2"#,
                    "Monday 1 Apr Q2 2024-14",
                ),
                (
                    "to_timestamp(1.5), to_timestamp('01.07.2024 12', 'DD.MM.YYYY HH24')",
                    "1970-01-01T00:00:01.500,2024-07-01T10:00:00",
                ),
                (
                    "to_date('5 Jan 2024', 'DD Mon YYYY') = make_date(2024, 1, 5), EXTRACT(day FROM DATE '2024-01-05')",
                    "true,5.0",
                ),
                ("count(*) FROM m WHERE EXTRACT(hour FROM ts) = 12 AND ts < now()", "2"),
            ],
        );
    }
}

#[test]
fn invalid_times_are_refused() {
    let store = store("UTC", Layout::Local);
    assert_refused(
        &store,
        Code::ParameterValue,
        &[
            "date_trunc('fortnight', ts) FROM m",
            "date_part('', ts) FROM m",
            "date_bin('0 seconds', ts) FROM m",
            "date_bin('1 month 1 day', ts) FROM m",
            "to_char(ts, '%Y-%m-%d') FROM m",
            "to_char(ts, 'DDth') FROM m",
            "to_char(ts, repeat('-', 1025)) FROM m",
            "to_timestamp('2024-02-30', 'YYYY-MM-DD')",
            "to_date('never', 'YYYY-MM-DD')",
        ],
    );
    assert_refused(&store, Code::ValueOutOfRange, &["to_timestamp(b) FROM m", "INTERVAL '1 day' * b FROM m"]);
}
