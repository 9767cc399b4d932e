//! Numbers at the edges of their types, and as text.

use model::Code;

use super::{assert_answers, assert_refused, store};
use crate::store::Layout;

#[test]
fn floats_become_their_shortest_text() {
    assert_answers(
        &store("UTC", Layout::Local),
        &[
            (
                "EXTRACT(year FROM ts) || '-' || lpad(EXTRACT(month FROM ts)::text, 2, '0') FROM d2 WHERE i = 2",
                "2024-04",
            ),
            (
                "concat_ws(' ', d, -d, d / 25000, d * 4e14) FROM d1 ORDER BY ts",
                "2.5 -2.5 0.0001 1e+15;0 -0 0 0",
            ),
            (
                "concat_ws(' ', 1.5e-5, 123456789012345e0, 1e100, 10.3::real, 1e6::real)",
                "1.5e-05 123456789012345 1e+100 10.3 1e+06",
            ),
            ("concat_ws(' ', 'NaN'::float8, '-inf'::float8, 'inf'::real)", "NaN -Infinity Infinity"),
        ],
    );
}

#[test]
fn xor_keeps_null() {
    assert_answers(
        &store("UTC", Layout::Remote),
        &[
            ("i # i, (i # t) # i, ~i FROM d2 ORDER BY ts", "0,1,-3;NULL,NULL,NULL"),
            ("~i + 1, (~i) + 1, ~i & 6 FROM d2 WHERE i = 2", "-4,-2,4"),
            ("u # 1 FROM d1 ORDER BY ts", "18446744073709551614;6"),
            (
                "bit_xor(i) OVER (ORDER BY ts ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING) FROM m ORDER BY ts",
                "7;2;2;NULL",
            ),
        ],
    );
}

#[test]
fn decimals_stay_exact_and_special_floats_pass() {
    assert_answers(
        &store("UTC", Layout::Local),
        &[
            ("ceil(0.5), floor(-9.5), ceiling(9.5)::text, mod(3.49, 2)", "1,-10,10,1.49"),
            ("trunc(n)::text, trunc(n, 1)::text, trunc(f * 0 * -1) FROM d1 WHERE i = 7", "1,1.2,-0.0"),
            ("mod(n, 2) / mod(3.75, 3), mod(n, 1)::text FROM d1 WHERE i = 7", "1.6666666666666667,0.25"),
            ("trunc(-d), sign(d * 'NaN'::float8), 'NaN'::float8 / d FROM d1 WHERE i = 0", "-0.0,0.0,NaN"),
            ("corr(i, d * 'inf'::float8), corr(1, d * 'inf'::float8) FROM m", "NaN,NULL"),
            (
                "corr(i, nullif(d, 0) * 'inf'::float8) OVER (ORDER BY ts ROWS 2 PRECEDING) FROM m ORDER BY ts",
                "NULL;NULL;NaN;NULL",
            ),
        ],
    );
}

#[test]
fn an_undefined_result_for_infinity_is_an_error() {
    let store = store("UTC", Layout::Local);
    assert_answers(&store, &[("ln('inf'::float8), sin('NaN'::float8), exp('-inf'::float8)", "inf,NaN,0.0")]);
    assert_refused(&store, Code::ParameterValue, &["ln('-inf'::float8)", "sin(d * 'inf'::float8) FROM m"]);
}

#[test]
fn width_bucket_numbers_the_bars_of_a_histogram() {
    let store = store("UTC", Layout::Local);
    assert_answers(
        &store,
        &[
            (
                "width_bucket(d, 0, 2.5, 5), width_bucket(n, 2.5, -5, 3) FROM m ORDER BY ts",
                "6,1;1,1;0,3;NULL,NULL",
            ),
            (
                "width_bucket(0.57, 0, 1, 100), width_bucket('inf'::float8, 0, 1, 4), width_bucket(0, 9, 0, 3)",
                "58,5,4",
            ),
        ],
    );
    let invalid =
        ["width_bucket(1, 2, 2, 3)", "width_bucket(1, 0, 2, 0)", "width_bucket('NaN'::float8, 0, 1, 2)"];
    assert_refused(&store, Code::ParameterValue, &invalid);
}
