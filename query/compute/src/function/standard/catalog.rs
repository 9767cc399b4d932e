//! Looks up functions by their lowercase SQL names.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use datafusion::functions::all_default_functions;
use datafusion::functions_aggregate::all_default_aggregate_functions;
use datafusion::functions_window::all_default_window_functions;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};

use super::corr::Corr;
use super::counter::CounterUdaf;
use super::ordered_set::OrderedSet;
use super::percentile_cont::PercentileCont;
use super::udf::{StandardUdf, calendar, callable};
use crate::function::counter::CounterFunction;
use crate::function::selector::{self, RowOrder};
use crate::session::Session;

/// DataFusion's functions are listed by name, so that an upgrade adds none that has not been reviewed.
const SCALARS: &str = "coalesce greatest least nullif nvl \
    abs asinh atan atan2 cbrt ceil cosh cot factorial floor gcd isnan lcm pi radians random round sinh tanh trunc \
    ascii bit_length btrim chr decode ends_with initcap left lower ltrim reverse right rtrim \
    split_part starts_with strpos to_hex translate upper make_date";

const AGGREGATES: &str = "any_value approx_distinct approx_median approx_percentile_cont avg bit_and bit_or bit_xor \
    bool_and bool_or count covar_pop covar_samp first_value grouping last_value max median min \
    regr_avgx regr_avgy regr_count regr_intercept regr_r2 regr_slope regr_sxx regr_sxy regr_syy stddev stddev_pop \
    string_agg sum var var_pop";

const WINDOWS: &str =
    "cume_dist dense_rank first_value lag last_value lead nth_value ntile percent_rank rank row_number";

/// Other names of functions.
const ALIASES: &[(&str, &str)] = &[
    ("ceiling", "ceil"),
    ("character_length", "char_length"),
    ("every", "bool_and"),
    ("ifnull", "nvl"),
    ("quantile_cont", "percentile_cont"),
    ("stddev_samp", "stddev"),
    ("substring", "substr"),
    ("trim", "btrim"),
    ("var_samp", "var"),
    ("variance", "var"),
];

type Table<F> = BTreeMap<&'static str, Arc<F>>;

pub(super) static SCALAR_TABLE: LazyLock<Table<ScalarUDF>> =
    LazyLock::new(|| table(SCALARS, &all_default_functions(), ScalarUDF::name));

static AGGREGATE_TABLE: LazyLock<Table<AggregateUDF>> = LazyLock::new(|| {
    let mut table = table(AGGREGATES, &all_default_aggregate_functions(), AggregateUDF::name);
    for (name, is_percentile) in [("mode", false), ("percentile_disc", true)] {
        table.insert(name, Arc::new(OrderedSet { is_percentile, is_descending: false }.udaf()));
    }
    for function in [CounterFunction::Increase, CounterFunction::Rate, CounterFunction::Consumption] {
        table.insert(function.name(), Arc::new(CounterUdaf::new(function).into()));
    }
    table.insert("first", Arc::new(selector::plain(RowOrder::SMALLEST)));
    table.insert("last", Arc::new(selector::plain(RowOrder::LAST)));
    table.insert("corr", Arc::new(Corr::default().into()));
    table.insert("percentile_cont", Arc::new(PercentileCont::default().into()));
    table
});

static WINDOW_TABLE: LazyLock<Table<WindowUDF>> =
    LazyLock::new(|| table(WINDOWS, &all_default_window_functions(), WindowUDF::name));

fn table<F>(names: &'static str, all: &[Arc<F>], name_of: fn(&F) -> &str) -> Table<F> {
    let entry = |name| Some((name, Arc::clone(all.iter().find(|function| name_of(function) == name)?)));
    names.split_whitespace().filter_map(entry).collect()
}

fn canonical(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, canonical)| canonical)
}

fn with_aliases(names: impl Iterator<Item = &'static str>) -> Vec<String> {
    let mut names: Vec<&str> = names.collect();
    let aliases: Vec<&str> =
        ALIASES.iter().filter(|(_, of)| names.contains(of)).map(|(alias, _)| *alias).collect();
    names.extend(aliases);
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(str::to_owned).collect()
}

/// A scalar function that reads times in the zone of `session`.
pub fn scalar(name: &str, session: &Session) -> Option<Arc<ScalarUDF>> {
    let name = canonical(name);
    match callable().find(|definition| definition.name == name) {
        Some(definition) => Some(Arc::new(StandardUdf::build(definition.name, calendar(session)))),
        None => SCALAR_TABLE.get(name).cloned(),
    }
}

/// The aggregate function called `name`.
pub fn aggregate(name: &str) -> Option<Arc<AggregateUDF>> {
    AGGREGATE_TABLE.get(canonical(name)).cloned()
}

/// The window function called `name`.
pub fn window(name: &str) -> Option<Arc<WindowUDF>> {
    WINDOW_TABLE.get(name).cloned()
}

/// The names of the scalar functions, with their aliases.
pub fn scalar_names() -> Vec<String> {
    with_aliases(SCALAR_TABLE.keys().copied().chain(callable().map(|definition| definition.name)))
}

/// The names of the aggregate functions, with their aliases.
pub fn aggregate_names() -> Vec<String> {
    with_aliases(AGGREGATE_TABLE.keys().copied())
}

/// The names of the window functions.
pub fn window_names() -> Vec<String> {
    WINDOW_TABLE.keys().map(|name| (*name).to_owned()).collect()
}
