//! The registry of all built-in functions, and lookups by SQL name.

use std::sync::LazyLock;

use model::{Code, Error, Result};

use super::registry::{Category, Function, Kind, Registry};
use super::{
    aggregate, blob, cast, cipher, coerce, conditional, counter, decimal, encoding, geometry, hash,
    hyperloglog, json, long_integers, mask, math, multi_row, ordered, over, pattern, percentile, random,
    sequence, statistics, string, sum, system, time, time_format, unsupported, week, window,
};

pub(super) static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let mut registry = Registry::default();
    aggregate::register(&mut registry);
    hash::register(&mut registry);
    cipher::register(&mut registry);
    geometry::register(&mut registry);
    mask::register(&mut registry);
    sequence::register(&mut registry);
    ordered::register(&mut registry);
    multi_row::register(&mut registry);
    statistics::register(&mut registry);
    over::register(&mut registry);
    blob::register(&mut registry);
    cast::register(&mut registry);
    coerce::register(&mut registry);
    conditional::register(&mut registry);
    counter::register(&mut registry);
    decimal::register(&mut registry);
    encoding::register(&mut registry);
    hyperloglog::register(&mut registry);
    json::register(&mut registry);
    long_integers::register(&mut registry);
    math::register(&mut registry);
    pattern::register(&mut registry);
    percentile::register(&mut registry);
    random::register(&mut registry);
    string::register(&mut registry);
    sum::register(&mut registry);
    system::register(&mut registry);
    time::register(&mut registry);
    time_format::register(&mut registry);
    unsupported::register(&mut registry);
    week::register(&mut registry);
    window::register(&mut registry);
    registry
});

/// Looks up an implemented function by its lowercase name.
pub fn lookup(name: &str) -> Result<&'static Function> {
    match REGISTRY.functions.get(name) {
        None if super::standard_function_names().iter().any(|known| known == name) => {
            let hint = "this function belongs to standard SQL: run SET sql_dialect = 'standard' first";
            Err(Error::with(Code::FunctionNotExist, name).hint(hint))
        }
        None if ["year", "month", "day", "hour", "minute", "date_format"].contains(&name) => {
            Err(Error::with(Code::FunctionNotExist, name)
                .hint("write TO_CHAR(ts, 'hh24'), or another of its patterns"))
        }
        None => Err(Error::with(Code::FunctionNotExist, name)),
        Some(Function { kind: Kind::Unsupported(_), .. }) => {
            Err(Error::not_supported(format_args!("function {name}")))
        }
        Some(function) => Ok(function),
    }
}

fn kind(name: &str) -> Option<&'static Kind> {
    REGISTRY.functions.get(name).map(|function| &function.kind)
}

/// The category of a function, implemented or not. `None` for unknown names.
pub fn category(name: &str) -> Option<Category> {
    kind(name).map(|kind| match kind {
        Kind::Scalar(_) => Category::Scalar,
        Kind::Aggregate(_) | Kind::Selector { .. } => Category::Aggregate,
        Kind::Planned(category) | Kind::Unsupported(category) => *category,
    })
}

/// Whether `name` is a function over several rows, implemented or not.
pub fn is_non_scalar(name: &str) -> bool {
    category(name).is_some_and(|category| category != Category::Scalar)
}

/// Whether `name` is an implemented function that reduces a group to one or several rows.
pub fn is_aggregate(name: &str) -> bool {
    matches!(
        kind(name),
        Some(
            Kind::Aggregate(_)
                | Kind::Selector { .. }
                | Kind::Planned(Category::Aggregate | Category::MultiRow)
        )
    )
}

/// Whether `name` is an aggregate that returns a value of one row.
pub fn is_selector(name: &str) -> bool {
    matches!(kind(name), Some(Kind::Selector { .. }))
}

/// Whether `name` is an aggregate that returns 0 for empty input.
pub fn is_count(name: &str) -> bool {
    REGISTRY.functions.get(name).is_some_and(|function| function.is_count)
}

/// The names of all implemented SQL functions, and of all UDFs and UDAFs.
pub fn registered_names() -> (Vec<&'static str>, Vec<&'static str>) {
    let functions = REGISTRY.functions.keys().copied().filter(|name| lookup(name).is_ok());
    let udfs = REGISTRY.udfs.keys().copied().chain(REGISTRY.udafs.keys().map(String::as_str));
    (functions.collect(), udfs.collect())
}
