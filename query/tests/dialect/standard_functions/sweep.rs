//! Calls every function with NULL, empty input, each type and extreme values.

use std::collections::BTreeSet;

use model::Code;
use query::function::standard_function_names;

use super::{store, text};
use crate::store::Layout;

/// Functions, the arguments of a valid call, and what follows the call.
pub(super) type Calls = &'static [(&'static str, &'static [&'static str], &'static str)];

pub(super) const NUMBERS: Calls = &[
    (
        "abs asinh atan cbrt ceil ceiling cos cosh cot degrees exp floor isnan radians sign sin sinh tan tanh",
        &["f"],
        "",
    ),
    ("sqrt ln log log10 log2", &["f"], ""),
    ("asin acos atanh", &["f / 4"], ""),
    ("acosh factorial", &["i + 1"], ""),
    ("atan2 power pow log mod div gcd lcm round trunc", &["i + 2", "2"], ""),
    ("width_bucket", &["d", "0", "n + 9", "3"], ""),
    ("pi random version", &[], ""),
    ("coalesce greatest least nullif nvl ifnull", &["i", "2"], ""),
    ("counter_event", &["i", "100"], ""),
];

pub(super) const TEXTS: Calls = &[
    ("ascii bit_length btrim trim ltrim rtrim initcap lower upper reverse md5", &["s"], ""),
    ("length char_length character_length octet_length", &["s"], ""),
    ("chr to_hex", &["i + 65"], ""),
    (
        "concat concat_ws textcat starts_with ends_with strpos regexp_like regexp_count regexp_substr",
        &["s", "'b'"],
        "",
    ),
    ("json_extract_path json_extract_path_text", &["s", "'b'"], ""),
    ("left right repeat lpad rpad", &["s", "2"], ""),
    ("substr substring", &["s", "1", "2"], ""),
    ("replace translate regexp_replace", &["s", "'b'", "'c'"], ""),
    ("format", &["'%*s'", "i", "s"], ""),
    ("split_part", &["s", "'b'", "1"], ""),
    ("encode decode", &["md5(s)", "'hex'"], ""),
];

pub(super) const TIMES: Calls = &[
    ("date_trunc date_part", &["'month'", "ts"], ""),
    ("date_bin time_bucket", &["INTERVAL '1 day'", "ts", "'2024-01-01'"], ""),
    ("time_bucket", &["'1 month'", "ts", "'Asia/Tokyo'", "ts", "INTERVAL '1 hour'"], ""),
    ("time_bucket", &["3", "i", "1"], ""),
    ("time_bucket_gapfill", &["'1 day'", "ts", "NULL", "NULL"], ""),
    ("locf interpolate", &["d"], ""),
    ("age", &["ts", "'2024-01-01'"], ""),
    ("make_interval", &["i", "1"], ""),
    ("to_char", &["ts", "'DD HH24'"], ""),
    ("to_timestamp", &["d"], ""),
    ("to_timestamp to_date", &["'2024' || i", "'YYYY'"], ""),
    ("make_date", &["2024", "i + 1", "1"], ""),
];

pub(super) const AGGREGATES: Calls = &[
    ("count sum avg min max median approx_median approx_distinct bit_and bit_or bit_xor", &["i"], ""),
    ("stddev stddev_samp stddev_pop var var_samp variance var_pop", &["i"], ""),
    ("bool_and bool_or every", &["ok"], ""),
    ("any_value", &["1"], ""),
    ("first_value last_value", &["i"], ""),
    ("first last", &["i", "ts"], ""),
    ("string_agg", &["s", "'-'"], ""),
    ("mode", &["i"], ""),
    ("increase rate consumption", &["i", "100"], ""),
    ("percentile_cont quantile_cont percentile_disc approx_percentile_cont", &["i", "0.5"], ""),
];

pub(super) const REGRESSIONS: Calls = &[
    ("corr covar_pop covar_samp regr_avgx regr_avgy regr_count", &["i", "d"], ""),
    ("regr_intercept regr_r2 regr_slope regr_sxx regr_sxy regr_syy", &["i", "d"], ""),
];

const OVER: &str = " OVER (ORDER BY ts)";

pub(super) const WINDOWS: Calls = &[
    ("row_number rank dense_rank percent_rank cume_dist", &[], OVER),
    ("ntile", &["2"], OVER),
    ("first_value last_value sum avg min count", &["i"], " OVER (ORDER BY ts ROWS 1 PRECEDING)"),
    ("lag lead", &["i", "1", "0"], OVER),
    ("nth_value", &["i", "2"], OVER),
];

pub(super) const ALL: [Calls; 6] = [NUMBERS, TEXTS, TIMES, AGGREGATES, REGRESSIONS, WINDOWS];

const VALUES: &[&str] = &[
    "NULL",
    "t",
    "b",
    "u",
    "f",
    "n",
    "s",
    "ok",
    "bin",
    "ts",
    "tbname",
    "INTERVAL '1 day'",
    "'NaN'::float8",
    "9223372036854775807",
    "-9223372036854775808",
];

fn sweep(calls: Calls) {
    let store = store("UTC", Layout::Local);
    let mut failures = Vec::new();
    for (names, arguments, suffix) in calls {
        for name in names.split(' ') {
            let select = |arguments: &[&str], table| {
                format!("SELECT {name}({}){suffix} FROM {table}", arguments.join(", "))
            };
            let empty = select(arguments, "e");
            failures.extend(store.query_anew(&empty).err().map(|error| format!("{empty}: {error}")));
            for (index, value) in
                (0..arguments.len()).flat_map(|index| VALUES.iter().map(move |value| (index, value)))
            {
                let mut arguments = arguments.to_vec();
                arguments[index] = value;
                let sql = select(&arguments, "m");
                match std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| store.query_anew(&sql))) {
                    Ok(Err(error)) if error.code() == Code::Internal => {
                        failures.push(format!("{sql}: {error}"))
                    }
                    Ok(_) => {}
                    Err(_) => failures.push(format!("{sql}: panic")),
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn numbers() {
    sweep(NUMBERS);
}

#[test]
fn texts() {
    sweep(TEXTS);
}

#[test]
fn times() {
    sweep(TIMES);
}

#[test]
fn aggregates() {
    sweep(AGGREGATES);
}

#[test]
fn regressions() {
    sweep(REGRESSIONS);
}

#[test]
fn windows() {
    sweep(WINDOWS);
}

#[test]
fn distinct_is_applied_or_refused() {
    let store = store("UTC", Layout::Local);
    let repeated = format!("(SELECT * FROM m{}) m", " UNION ALL SELECT * FROM m WHERE i = 7".repeat(3));
    let mut wrong = Vec::new();
    for (names, arguments, _) in AGGREGATES.iter().chain(REGRESSIONS) {
        // The results of these depend on the order of rows.
        let is_unordered = |name: &&str| !["first_value", "last_value", "string_agg"].contains(name);
        for name in names.split(' ').filter(is_unordered) {
            let arguments = arguments.join(", ");
            let expected = text(&store, &format!("SELECT {name}({arguments}) FROM m")).unwrap();
            for rest in [
                format!("FROM {repeated}"),
                format!(", count(*) FROM {repeated} GROUP BY ts > '2000-01-01'"),
                format!("OVER () FROM {repeated}"),
            ] {
                let sql = format!("SELECT {name}(DISTINCT {arguments}) {rest}");
                let is_right = match text(&store, &sql) {
                    Ok(rows) => {
                        let found = rows.split([',', ';']).next().unwrap();
                        let numbers = found.parse::<f64>().ok().zip(expected.parse::<f64>().ok());
                        numbers.map_or(found == expected, |(a, b)| (a - b).abs() < 1e-9)
                    }
                    Err(error) => error.code() != Code::Internal,
                };
                wrong.extend((!is_right).then_some(sql));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_function_is_swept_and_documented() {
    let swept = ALL.iter().copied().flatten().flat_map(|(names, ..)| names.split(' '));
    // These two have their own syntax.
    let swept: BTreeSet<String> = swept.chain(["overlay", "grouping"]).map(str::to_owned).collect();
    let registered = BTreeSet::from_iter(standard_function_names());
    assert_eq!(swept, registered);
    let page = include_str!("../../../../docs/sql/standard-functions.md");
    let is_missing =
        |name: &&String| !page.contains(&format!("`{name}`")) && !page.contains(&format!("`{name}("));
    assert_eq!(registered.iter().filter(is_missing).collect::<Vec<_>>(), Vec::<&String>::new());

    let sql = "SELECT grouping(g), overlay(max(s) PLACING NULL FROM 1) FROM m GROUP BY ROLLUP (g) ORDER BY 1";
    assert_eq!(text(&store("UTC", Layout::Remote), sql).unwrap(), "0,NULL;0,NULL;1,NULL");
}
