//! Values, and the expressions and conditions that are evaluated on them.

mod expr;
mod filter;
mod math;
mod operators;
mod regex;
mod value;
mod work;

pub(crate) use expr::Expr;
pub(crate) use filter::{Filter, Key, Kind, Match, Test};
pub(crate) use math::Math;
pub(crate) use operators::{Rules, arithmetic, compare};
pub(crate) use regex::{MatchTime, Regex, Regexes};
pub(crate) use value::{Type, Value};
pub(crate) use work::{expr_work, filter_work};
