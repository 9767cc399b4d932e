//! Times that are valid, but plainly not what their author meant. A query gets a note, and a DELETE can be refused.

use model::{DataType, Place, Precision, SqlDialect, Value, Zone, format_timestamp};

use super::{BinaryOp, Expr, walk};

/// The lowest number with more than ten digits. As ticks of any precision, it is in 1970.
pub const EARLY_TICKS_END: i64 = 10_000_000_000;

/// `now` minus this many ticks is no slip in any precision: such a number is not a count of days or hours.
const MEANT_TICKS_MIN: i64 = 1_000_000;

/// One such time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slip {
    /// Whether a program can have meant it.
    pub kind: SlipKind,
    /// How it is read.
    pub meaning: String,
    /// The spelling that works.
    pub remedy: String,
    /// Where it stands, or the column that it is compared with.
    pub place: Place,
}

/// The kinds of [`Slip`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlipKind {
    /// `6M`, which is minutes here, and months in Grafana and QuestDB. Or `INTERVAL '30'`, which is seconds.
    Duration,
    /// Unix seconds, or a date such as `20270104`. As ticks, both are below [`EARLY_TICKS_END`].
    EarlyTicks,
    /// `now - 30` or `2027-01-04`.
    Arithmetic,
}

impl Slip {
    /// The note on a statement that has run.
    #[must_use]
    pub fn note(&self) -> String {
        format!("{}: {}", self.meaning, self.remedy)
    }
}

/// Finds the slips in conditions of the dialect.
pub struct SlipFinder<'a> {
    /// The mode in which remedies are written.
    pub dialect: SqlDialect,
    /// The zone in which times are shown.
    pub zone: Zone,
    /// The precision of the column with this name, if that is a TIMESTAMP.
    pub precision_of: &'a dyn Fn(&str) -> Option<Precision>,
}

impl SlipFinder<'_> {
    /// The first slip of each kind among the values that `conditions` compare with a TIMESTAMP column.
    #[must_use]
    pub fn find(&self, conditions: &[&Expr]) -> Vec<Slip> {
        use BinaryOp::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let mut slips: Vec<Slip> = Vec::new();
        let mut check = |column: &Expr, bound: &Expr| {
            if let Some(slip) = self.of_comparison(column, bound)
                && slips.iter().all(|known| known.kind != slip.kind)
            {
                slips.push(slip);
            }
        };
        for condition in conditions {
            walk(condition, &mut |part| {
                match part {
                    Expr::Binary { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
                        check(left, right);
                        check(right, left);
                    }
                    Expr::Between { expr, low, high, .. } => {
                        check(expr, low);
                        check(expr, high);
                    }
                    Expr::InList { expr, list, .. } => list.iter().for_each(|item| check(expr, item)),
                    _ => {}
                }
                true
            });
        }
        slips
    }

    fn of_comparison(&self, column: &Expr, bound: &Expr) -> Option<Slip> {
        let Expr::Column { name, at, .. } = column else { return None };
        // A column without a place belongs to a condition that the server has built.
        let place = at.0?;
        let (kind, (meaning, remedy)) = match bound {
            Expr::Literal(Value::Int(number)) => (SlipKind::EarlyTicks, self.early_ticks(name, *number)?),
            Expr::Cast { expr, data_type: DataType::Timestamp } => return self.of_comparison(column, expr),
            Expr::Binary { left, op, right } => {
                let Expr::Literal(Value::Int(number)) = &**right else { return None };
                (SlipKind::Arithmetic, self.arithmetic(name, left, *op, *number)?)
            }
            _ => return None,
        };
        Some(Slip { kind, meaning, remedy, place })
    }

    /// The meaning and the remedy, if `number` is a slip as a time of `column`.
    fn early_ticks(&self, column: &str, number: i64) -> Option<(String, String)> {
        let remedy = if (EARLY_TICKS_END / 10..EARLY_TICKS_END).contains(&number) {
            let meant = format_timestamp(number * 1_000, Precision::Ms, self.zone);
            format!("if it is in seconds, write '{meant}'")
        } else {
            format!("if it is a date, write '{}'", date(number / 10_000, number / 100 % 100, number % 100)?)
        };
        let precision = (self.precision_of)(column)?;
        let read = format_timestamp(number, precision, self.zone);
        Some((format!("{number} counts {precision} since 1970, so it is '{read}'"), remedy))
    }

    /// The meaning and the remedy, if `left op number` is a slip as a time of `column`.
    fn arithmetic(&self, column: &str, left: &Expr, op: BinaryOp, number: i64) -> Option<(String, String)> {
        match (left, op) {
            (Expr::Function { name, .. }, BinaryOp::Minus) if matches!(name.as_str(), "now" | "today") => {
                let precision = (self.precision_of)(column)?;
                // A program that counts ticks subtracts at least a second, or a large number.
                if !(1..precision.ticks_per_second().min(MEANT_TICKS_MIN)).contains(&number) {
                    return None;
                }
                let example = match (self.dialect, name.as_str()) {
                    (SqlDialect::Tdengine, _) => format!("{name} - {number}d"),
                    (SqlDialect::Standard, "now") => format!("now() - INTERVAL '{number} days'"),
                    (SqlDialect::Standard, _) => format!("current_date - INTERVAL '{number} days'"),
                };
                Some((
                    format!("{name} - {number} subtracts only {number} {precision}"),
                    format!("write the unit, as in {example}"),
                ))
            }
            (Expr::Binary { left, op: first, right }, BinaryOp::Minus | BinaryOp::Divide) if *first == op => {
                let (Expr::Literal(Value::Int(year)), Expr::Literal(Value::Int(month))) = (&**left, &**right)
                else {
                    return None;
                };
                let meant = date(*year, *month, number)?;
                (self.precision_of)(column)?;
                Some((
                    "a date without quotes is arithmetic, and gives a time in 1970".to_owned(),
                    format!("write '{meant}'"),
                ))
            }
            _ => None,
        }
    }
}

/// `YYYY-MM-DD`, if the numbers look like a date.
fn date(year: i64, month: i64, day: i64) -> Option<String> {
    let is_date = (1970..2100).contains(&year) && (1..=12).contains(&month) && (1..=31).contains(&day);
    is_date.then(|| format!("{year}-{month:02}-{day:02}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parser::parse_expr;

    fn notes(condition: &str, precision: Precision, dialect: SqlDialect) -> Vec<String> {
        let precision_of = |name: &str| (name == "ts").then_some(precision);
        let finder = SlipFinder { dialect, zone: Zone::UTC, precision_of: &precision_of };
        finder.find(&[&parse_expr(condition).unwrap()]).iter().map(Slip::note).collect()
    }

    #[test]
    fn a_slip_comes_with_the_spelling_that_works() {
        for (condition, expected) in [
            ("ts < now - 30", "now - 30 subtracts only 30 ms: write the unit, as in now - 30d"),
            ("g = 1 AND today() - 7 > t.ts", "as in today - 7d"),
            ("ts > 1798880400", "if it is in seconds, write '2027-01-02T09:00:00.000Z'"),
            ("ts BETWEEN 0 AND 1798880400", "so it is '1970-01-21T19:41:20.400Z'"),
            ("ts IN (1798880400, 1798880401)", "1798880400 counts ms"),
            ("ts > CAST(1798880400 AS TIMESTAMP)", "1798880400 counts ms"),
            ("ts > 2027-01-04", "write '2027-01-04'"),
            ("ts > 2027/1/4", "write '2027-01-04'"),
            ("ts > 20270104", "write '2027-01-04'"),
        ] {
            let notes = notes(condition, Precision::Ms, SqlDialect::Tdengine);
            assert!(notes.len() == 1 && notes[0].contains(expected), "{condition}: {notes:?}");
        }
        let standard = notes("ts < now() - 86400", Precision::Us, SqlDialect::Standard);
        assert!(standard[0].ends_with("now() - INTERVAL '86400 days'"), "{standard:?}");
    }

    #[test]
    fn what_a_program_can_have_meant_is_no_slip() {
        for condition in [
            "ts > 0",
            "ts < 999999999",
            "ts > 1798880400000",
            "ts > 1798880400 * 1000",
            "ts < now - 86400000",
            "ts < now - 1000",
            "ts < now - 30 * 86400000",
            "ts < now - 30a",
            "ts < now + 1",
            "ts < 5000 - 10 - 1",
            "serial = 1798880400 AND lot = 2027-01-04",
        ] {
            assert_eq!(notes(condition, Precision::Ms, SqlDialect::Tdengine), [""; 0], "{condition}");
        }
        for precision in [Precision::Us, Precision::Ns] {
            assert!(notes("ts < now - 86400000", precision, SqlDialect::Tdengine).is_empty(), "{precision}");
            assert_eq!(notes("ts < now - 86400", precision, SqlDialect::Tdengine).len(), 1, "{precision}");
        }
    }
}
