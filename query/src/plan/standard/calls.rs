//! Rewrites the calls whose arguments have names, or whose string arguments can have several meanings.

use compute::function::conversion::time::{has_zone, parse_instant};
use model::{Code, Error, Result, Zone};
use sqlparser::ast::{DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, TimezoneInfo, Value};

use super::literals::string;
use super::named_arguments::by_position;
use super::names::folded_parts;
use super::syntax_nodes::{cast, number};
use super::timescale_calls;

const MAKE_INTERVAL: &[&str] = &["years", "months", "weeks", "days", "hours", "mins", "secs"];
const TIME_BUCKET: &[&str] = &["bucket_width", "ts", "timezone", "origin", "offset"];

/// Gives `expr` its arguments by position, if it is such a call.
pub(super) fn rewrite(expr: &mut Expr) -> Result<()> {
    let Expr::Function(function) = expr else { return Ok(()) };
    let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
    let name = folded_parts(&function.name).pop().unwrap_or_default();
    let has_names = list.args.iter().any(|arg| matches!(arg, FunctionArg::Named { .. }));
    let values = match name.as_str() {
        "make_interval" if has_names => {
            let values = by_position(&name, &mut list.args, MAKE_INTERVAL)?;
            values.into_iter().map(|value| value.unwrap_or_else(|| number(0))).collect()
        }
        "time_bucket" if has_names => time_bucket(by_position(&name, &mut list.args, TIME_BUCKET)?)?,
        "time_bucket" => {
            if let [_, _, FunctionArg::Unnamed(FunctionArgExpr::Expr(third))] = list.args.as_mut_slice() {
                type_third_argument(third);
            }
            return Ok(());
        }
        _ => match timescale_calls::arguments(&name, &mut list.args)? {
            Some(values) => values,
            None => return Ok(()),
        },
    };
    list.args = values.into_iter().map(|value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value))).collect();
    Ok(())
}

/// Without a zone, the third argument is the origin or the offset.
fn time_bucket(values: Vec<Option<Expr>>) -> Result<Vec<Expr>> {
    let null = || Expr::value(Value::Null);
    match <[Option<Expr>; 5]>::try_from(values) {
        Ok([Some(width), Some(time), Some(zone), origin, offset]) => {
            Ok(vec![width, time, zone, origin.unwrap_or_else(null), offset.unwrap_or_else(null)])
        }
        Ok([Some(width), Some(time), None, None, None]) => Ok(vec![width, time]),
        Ok([Some(width), Some(time), None, Some(origin), None]) => {
            let data_type = string(&origin).map_or(INSTANT, origin_type);
            Ok(vec![width, time, typed(origin, data_type)])
        }
        Ok([Some(width), Some(time), None, None, Some(offset)]) => {
            Ok(vec![width, time, typed(offset, INTERVAL)])
        }
        _ => Err(Error::with(Code::ParameterCount, "time_bucket")
            .hint("give the width and the time, and also a zone to use both an origin and an offset")),
    }
}

const INSTANT: DataType = DataType::Timestamp(None, TimezoneInfo::Tz);
const INTERVAL: DataType = DataType::Interval { fields: None, precision: None };

/// An origin without a zone leaves the type of the bucket to the time.
fn origin_type(text: &str) -> DataType {
    if has_zone(text) { INSTANT } else { DataType::Timestamp(None, TimezoneInfo::None) }
}

/// Gives a string a type, because `time_bucket` takes text as a zone.
fn typed(value: Expr, data_type: DataType) -> Expr {
    if string(&value).is_some() { cast(value, data_type) } else { value }
}

/// A string that starts with a digit is an origin or an offset.
fn type_third_argument(third: &mut Expr) {
    let Some(text) = string(third).filter(|text| Zone::parse(text).is_none()) else { return };
    if text.trim_start_matches([' ', '-']).starts_with(|first: char| first.is_ascii_digit()) {
        let data_type = if parse_instant(text, Zone::UTC).is_ok() { origin_type(text) } else { INTERVAL };
        *third = cast(third.clone(), data_type);
    }
}
