//! Interval literals with a clock part, such as `'1 day 02:30:00'`, which Arrow cannot read.

use sqlparser::ast::{DataType, Expr, Value};

/// Spells out the clock part if `expr` is an interval literal.
pub(super) fn rewrite(expr: &mut Expr) {
    let operand = match expr {
        Expr::Interval(interval) if interval.leading_field.is_none() => interval.value.as_mut(),
        Expr::Cast { expr, data_type: DataType::Interval { .. }, .. } => expr.as_mut(),
        _ => return,
    };
    if let Expr::Value(literal) = operand
        && let Value::SingleQuotedString(text) = &mut literal.value
        && text.contains(':')
    {
        let words = text.split_whitespace().map(|word| with_units(word).unwrap_or_else(|| word.to_owned()));
        *text = words.collect::<Vec<_>>().join(" ");
    }
}

/// Reads `[-]H:MM[:SS[.F]]`. The sign applies to all three fields.
fn with_units(clock: &str) -> Option<String> {
    let (sign, clock) = clock.strip_prefix('-').map_or(("", clock), |rest| ("-", rest));
    let (hours, rest) = clock.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "0"));
    let (hours, minutes) = (hours.parse::<u64>().ok()?, minutes.parse::<u8>().ok()?);
    (minutes < 60 && (0.0..60.0).contains(&seconds.parse::<f64>().ok()?))
        .then(|| format!("{sign}{hours} hours {sign}{minutes} minutes {sign}{seconds} seconds"))
}
