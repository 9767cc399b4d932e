//! Converts one cell to a value of its column's type.

use model::{DataType, DecimalText, Value, Zone};
use sql::literal::{self, LiteralContext, Raw};
use text::formula;

use crate::detect::times::TimeReading;
use crate::options::{Occurrence, Options};
use crate::parse::calendar::{self, Calendar, DateOrder};
use crate::parse::epoch::EpochUnit;
use crate::parse::local_time::{Instant, Resolver, WallTime};
use crate::parse::number::{DecimalMark, is_infinity, is_number, normalize, scaled};
use crate::parse::{boolean_word, is_null_word, is_one_of};
use crate::plan::field::Field;
use crate::read::record::{Cell, Kind};

/// Why a cell does not fit.
pub struct Misfit {
    /// Completes "value=.. ".
    pub what: String,
    pub hint: Option<&'static str>,
}

impl Misfit {
    pub fn new(what: impl Into<String>, hint: &'static str) -> Self {
        Self { what: what.into(), hint: Some(hint) }
    }

    fn wrong_type(field: &Field) -> Self {
        Self { what: format!("is not a valid {}", field.column.data_type), hint: None }
    }

    fn out_of_range(field: &Field) -> Self {
        Self { what: format!("is out of range for {}", field.column.data_type), hint: None }
    }

    fn too_long(field: &Field) -> Self {
        Self { what: format!("is too long for {}", field.column.data_type), hint: None }
    }
}

pub struct Cells<'a> {
    args: &'a Options,
    resolver: Resolver,
    /// The words that were read as NULL without being named by `--null`. The caller removes them.
    pub null_words: Vec<String>,
}

impl<'a> Cells<'a> {
    pub fn new(args: &'a Options) -> Self {
        Self { args, resolver: Resolver::new(args.zone()), null_words: Vec::new() }
    }

    pub fn is_declared_null(&self, cell: Cell<'_>) -> bool {
        self.args.null.iter().any(|null| null == cell.text)
    }

    pub fn value(&mut self, cell: Cell<'_>, field: &Field) -> Result<Value, Misfit> {
        if self.is_declared_null(cell) {
            return Ok(Value::Null);
        }
        let text = cell.trimmed();
        let value = match field.column.data_type {
            DataType::Varchar(_) | DataType::NChar(_) | DataType::Varbinary(_) | DataType::Blob => {
                return self.string(cell, field);
            }
            _ if text.is_empty() => return Ok(Value::Null),
            DataType::Geometry(_) | DataType::Json => sql_literal(text, field),
            DataType::Bool => boolean(text).ok_or_else(|| Misfit::wrong_type(field)),
            DataType::Timestamp => self.timestamp(text, field),
            DataType::Float if field.exported.is_some() && text == "NaN" => Ok(Value::Float(f32::NAN)),
            DataType::Double if field.exported.is_some() && text == "NaN" => Ok(Value::Double(f64::NAN)),
            _ if is_null_word(text) => return Ok(self.null_word(text)),
            _ => number(text, cell.kind, field),
        };
        match value {
            Err(_) if is_null_word(text) => Ok(self.null_word(text)),
            value => value,
        }
    }

    fn null_word(&mut self, word: &str) -> Value {
        self.null_words.push(word.to_owned());
        Value::Null
    }

    fn string(&mut self, cell: Cell<'_>, field: &Field) -> Result<Value, Misfit> {
        let text = match (cell.kind, cell.text) {
            (Kind::Bare, "") => return Ok(Value::Null),
            (Kind::Quoted, "") if field.text.quoted_empty_is_null => return Ok(Value::Null),
            (Kind::Bare, word) if field.text.bare_word_is_null && is_one_of(word, &["null", "na", "\\n"]) => {
                return Ok(self.null_word(word));
            }
            (_, text) if field.text.unescapes_formulas => formula::unescape(text),
            (_, text) => text,
        };
        match field.column.data_type {
            DataType::Varbinary(_) | DataType::Blob => sql_literal(text, field),
            string if string.fits(text) => Ok(Value::Text(text.to_owned())),
            _ => Err(Misfit::too_long(field)),
        }
    }

    /// A TIMESTAMP other than the primary one. The order of the lines says nothing about it.
    fn timestamp(&mut self, text: &str, field: &Field) -> Result<Value, Misfit> {
        if let Some((unit, count)) = field.exported.zip(text.parse::<i64>().ok()) {
            return ticks(i128::from(count) * i128::from(unit.ns_per_tick()), field).map(Value::Timestamp);
        }
        // An export writes years outside 0 to 9999 with a sign.
        if field.exported.is_some()
            && text.starts_with(['+', '-'])
            && let Ok(time) = text.parse::<chrono::DateTime<chrono::Utc>>()
        {
            let ns = i128::from(time.timestamp()) * 1_000_000_000 + i128::from(time.timestamp_subsec_nanos());
            return ticks(ns, field).map(Value::Timestamp);
        }
        let ns = match self.instant(text, field)? {
            Instant::Unique(ns) | Instant::Skipped(ns) => ns,
            Instant::Repeated { first, second } => pick(self.args.repeated_hour, first, second)?,
        };
        ticks(ns, field).map(Value::Timestamp)
    }

    pub fn instant(&mut self, text: &str, field: &Field) -> Result<Instant, Misfit> {
        let date = |order| Calendar::parse(text)?.read(order);
        let time = match &field.times {
            TimeReading::Format(format) => {
                let misfit = || Misfit { what: "does not match --time-format".into(), hint: None };
                Some(format.parse(text).ok_or_else(misfit)?)
            }
            TimeReading::Calendar(order) => date(*order),
            TimeReading::Compact => calendar::compact(text).or_else(|| date(DateOrder::Ymd)),
            TimeReading::Epoch(_) | TimeReading::Ticks => match epoch_ns(text, field) {
                Some(ns) => return Ok(Instant::Unique(ns)),
                None => date(DateOrder::Ymd),
            },
        };
        match time {
            Some(time) if time.digits > 9 => {
                Err(Misfit::new("has more than nine fractional digits", "round it to nanoseconds"))
            }
            Some(time) => {
                Ok(self.resolver.resolve(WallTime { offset: time.offset.or(field.offset), ..time }))
            }
            None => epoch_ns(text, field).map(Instant::Unique).ok_or_else(|| {
                Misfit::new(
                    "is not a valid TIMESTAMP",
                    "correct the cell, describe the column with --time-format, or skip such lines with --on-error skip",
                )
            }),
        }
    }
}

/// One of the two instants of a local time that occurs twice.
pub fn pick(occurrence: Option<Occurrence>, first: i128, second: i128) -> Result<i128, Misfit> {
    match occurrence {
        Some(Occurrence::First) => Ok(first),
        Some(Occurrence::Second) => Ok(second),
        None => Err(Misfit::new(
            "occurs twice because of a clock change (end of daylight saving time), and the order of the lines does not tell which is meant",
            "give --tz with an offset if the clock never changes, or else --repeated-hour first or second",
        )),
    }
}

/// Nanoseconds as ticks of the field's precision, if no digit is lost.
pub fn ticks(ns: i128, field: &Field) -> Result<i64, Misfit> {
    let precision = field.column.precision;
    let ns_per_tick = i128::from(precision.ns_per_tick());
    let ticks = ns / ns_per_tick;
    if ticks * ns_per_tick != ns {
        let finer = match field.times {
            TimeReading::Epoch(unit) if usize::from(unit.digits()) > precision.digits() => unit.as_str(),
            _ => "more digits",
        };
        let what = format!("has {finer}, the database's precision is {precision}: digits would be lost");
        return Err(Misfit::new(what, "use --into with a database that has a finer PRECISION"));
    }
    ticks.try_into().map_err(|_| Misfit::wrong_type(field))
}

fn epoch_ns(text: &str, field: &Field) -> Option<i128> {
    let plain = normalize(text, DecimalMark::Point).or_else(|| normalize(text, DecimalMark::Comma))?;
    let is_whole = || plain.parse::<i64>().is_ok();
    let unit = match (&field.times, EpochUnit::of(&plain)) {
        (TimeReading::Calendar(_), unit) => unit?,
        (TimeReading::Epoch(unit), Some(own)) if own == *unit => own,
        (TimeReading::Epoch(unit), None) if !plain.contains(['e', 'E']) => *unit,
        (TimeReading::Ticks, _) if is_whole() => EpochUnit::of_ticks(field.column.precision),
        _ => return None,
    };
    unit.to_ns(&plain)
}

/// Binary, geometry and JSON values are written as in SQL.
fn sql_literal(text: &str, field: &Field) -> Result<Value, Misfit> {
    let raw =
        text.strip_prefix('\\').filter(|rest| rest.starts_with('x')).map_or(Raw::Quoted(text), Raw::Hex);
    let context = LiteralContext::new(field.column.precision, Zone::UTC, 0);
    literal::parse_value(field.column.data_type, raw, &context).map_err(|misfit| match misfit {
        literal::Misfit::TooLong(..) => Misfit::too_long(field),
        _ => Misfit::wrong_type(field),
    })
}

fn boolean(text: &str) -> Option<Value> {
    let is_true = is_one_of(text, &["t", "1", "1.0", "yes", "on"]);
    let short = (is_true || is_one_of(text, &["f", "0", "0.0", "no", "off"])).then_some(is_true);
    short.or_else(|| boolean_word(text.as_bytes())).map(Value::Bool)
}

fn number(text: &str, kind: Kind, field: &Field) -> Result<Value, Misfit> {
    let data_type = field.column.data_type;
    let mark = if matches!(kind, Kind::Number) { DecimalMark::Point } else { field.mark };
    if matches!(mark, DecimalMark::Point)
        && let Some(value) = plain_number(text, data_type)
    {
        return Ok(value);
    }
    let value = match normalize(text, mark) {
        Some(plain) if data_type.is_integer() => {
            let whole = scaled(&plain, 0).ok_or_else(|| Misfit::wrong_type(field))?;
            return integer(whole, data_type).ok_or_else(|| Misfit::out_of_range(field));
        }
        Some(plain) => match data_type {
            DataType::Decimal { precision, scale } => return decimal(&plain, precision, scale, field),
            _ => return plain_number(&plain, data_type).ok_or_else(|| Misfit::out_of_range(field)),
        },
        None if is_number(text) => {
            let hint = "the column is read with the other decimal mark; correct the cell, or give --decimal , or --decimal .";
            return Err(Misfit { hint: Some(hint), ..Misfit::wrong_type(field) });
        }
        None if is_infinity(text) => plain_number(&text.replace('\u{221e}', "inf"), data_type),
        None => None,
    };
    value.ok_or_else(|| Misfit::wrong_type(field))
}

/// Unlike INSERT, an import does not round.
fn decimal(plain: &str, precision: u8, scale: u8, field: &Field) -> Result<Value, Misfit> {
    let data_type = field.column.data_type;
    let number = DecimalText::parse(plain).ok_or_else(|| Misfit::wrong_type(field))?;
    if !number.is_exact_at(scale) {
        let what = format!("has more decimal places than {data_type}: digits would be lost");
        return Err(Misfit::new(what, "round the cell, or import into a column with a larger scale"));
    }
    number.round(precision, scale).map(|value| Value::Text(value.to_string())).ok_or_else(|| {
        Misfit::new(format!("is too large for {data_type}"), "import into a column with a larger precision")
    })
}

/// A finite number that overflows the type is rejected.
fn plain_number(text: &str, data_type: DataType) -> Option<Value> {
    match data_type {
        DataType::Double => {
            text.parse().ok().filter(|v: &f64| v.is_finite() || is_infinity(text)).map(Value::Double)
        }
        DataType::Float => {
            text.parse().ok().filter(|v: &f32| v.is_finite() || is_infinity(text)).map(Value::Float)
        }
        _ => integer(text.parse::<i64>().ok()?.into(), data_type),
    }
}

fn integer(whole: i128, data_type: DataType) -> Option<Value> {
    Some(match data_type {
        DataType::TinyInt => Value::Int(i8::try_from(whole).ok()?.into()),
        DataType::SmallInt => Value::Int(i16::try_from(whole).ok()?.into()),
        DataType::Int => Value::Int(i32::try_from(whole).ok()?.into()),
        DataType::BigInt => Value::Int(whole.try_into().ok()?),
        DataType::UTinyInt => Value::UInt(u8::try_from(whole).ok()?.into()),
        DataType::USmallInt => Value::UInt(u16::try_from(whole).ok()?.into()),
        DataType::UInt => Value::UInt(u32::try_from(whole).ok()?.into()),
        DataType::UBigInt => Value::UInt(whole.try_into().ok()?),
        _ => return None,
    })
}
