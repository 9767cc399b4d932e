//! Writes a plan as the text that `--plan` reads: the flags and the columns, with what was detected filled in.

use clap::ValueEnum as _;
use model::{DataType, Result};
use toml::{Table, Value};

use super::Plan;
use super::field::Field;
use super::parse::{KEYS, SKIP};
use crate::detect::times::TimeReading;
use crate::detect::{self, Detected, names};
use crate::message::excerpt;
use crate::options::{Delimiter, Options};
use crate::parse::number::DecimalMark;
use crate::read::{Format, Input};

/// With this text and no flags, the same file gives the same rows.
pub fn text(detected: &Detected, plan: &Plan, args: &Options) -> Result<String> {
    let input = &detected.input;
    let args = Options {
        zone: zone(detected, plan, args)?,
        decimal: decimal(detected, plan, args),
        ..layout(input, args)
    };
    let printer = Printer { detected, plan, names: detect::names_with(input, &args)?, args };
    let mut text = format!(
        "# How to import {}. Edit this file, and pass it to --plan.\n\
         # The keys are those of the flags. What is left out is detected.\n",
        excerpt(input.file())
    );
    for key in KEYS {
        text.extend(printer.value(key)?.map(|value| format!("{key} = {value}\n")));
    }
    text.push_str(
        "\n# A type, \"skip\", or { name = \"temp\", type = \"DOUBLE\", unit = \"°C\" }.\n[columns]\n",
    );
    for column in 0..input.names.len() {
        text.extend(
            printer.column(column).map(|value| format!("{} = {value}\n", quoted(&printer.key(column)))),
        );
    }
    Ok(text)
}

struct Printer<'a> {
    detected: &'a Detected,
    plan: &'a Plan,
    args: Options,
    /// The names that the columns have when the file is read with the plan.
    names: Vec<String>,
}

impl Printer<'_> {
    fn value(&self, key: &str) -> Result<Option<Value>> {
        let Self { detected, plan, args, .. } = self;
        let columns = |columns: &[usize]| Value::from(Vec::from_iter(columns.iter().map(|at| self.key(*at))));
        Ok(match key {
            "sheet" => args.sheet.clone().map(Value::from),
            "encoding" => args.encoding.map(|encoding| encoding.name().into()),
            "delimiter" => args.delimiter.map(|delimiter| delimiter.to_string().into()),
            "header-line" => args.header_line.and_then(|line| i64::try_from(line).ok()).map(Value::from),
            "ts" => Some(columns(&detected.input.time_parts)),
            "time-format" => args.time_format.as_ref().map(|format| format.as_str().into()),
            "date-order" => match plan.time.times {
                TimeReading::Calendar(order)
                    if detected.profile.column(detected.time)?.times.needs_order() =>
                {
                    Some(order.as_str().into())
                }
                _ => None,
            },
            "tz" => args.zone.clone().map(Value::from),
            "repeated-hour" => args
                .repeated_hour
                .and_then(|which| which.to_possible_value())
                .map(|value| value.get_name().into()),
            "decimal" => args.decimal.map(|mark| if mark == DecimalMark::Comma { "," } else { "." }.into()),
            "null" => Some(args.null.clone().into()),
            "raw-text" => args.raw_text.then_some(true.into()),
            "tags" => Some(columns(&detected.tags)),
            "name" => args.name.clone().map(Value::from),
            "precision" => args.precision.map(|precision| precision.to_string().into()),
            "allow-repeats" => args.allow_repeats.then_some(true.into()),
            _ => return Err(model::Error::internal("a key of the plan has no value")),
        })
    }

    fn key(&self, column: usize) -> String {
        self.names
            .get(column)
            .filter(|name| !name.is_empty())
            .cloned()
            .unwrap_or_else(|| names::numbered(column))
    }

    /// `None` if `ts` says all about the column.
    fn column(&self, column: usize) -> Option<Value> {
        let Detected { input, tags, values, .. } = self.detected;
        if ![&input.time_parts, tags, values].iter().any(|used| used.contains(&column)) {
            // `ts` alone selects one of several tables side by side.
            let selected = input.csv().and_then(|layout| layout.selected.as_ref());
            return selected.is_none_or(|selected| selected.contains(&column)).then(|| SKIP.into());
        }
        let is_renamed = input.choice(column).is_some_and(|choice| choice.name.is_some())
            || self.names.get(column).is_some_and(|name| name != input.name(column));
        let field = self.plan.values.iter().chain(&self.plan.tags).find(|field| field.source == column);
        let entries = [
            ("name", is_renamed.then(|| names::label(input, column))),
            ("type", field.map(|field| type_name(input, field))),
            ("unit", input.unit(column).map(str::to_owned)),
        ];
        match entries {
            [(_, None), (_, Some(data_type)), (_, None)] => Some(data_type.into()),
            [(_, None), (_, None), (_, None)] if input.time_parts.contains(&column) => None,
            _ => {
                let entries =
                    entries.into_iter().filter_map(|(key, text)| Some((key.to_owned(), Value::from(text?))));
                Some(Value::Table(entries.collect()))
            }
        }
    }
}

/// `args` with the flags that select the file's layout. The schema of an export is used only without them.
fn layout(input: &Input, args: &Options) -> Options {
    let mut args = Options { sheet: input.sheet.clone(), ..args.clone() };
    let is_converted = input.source.original_format().is_some();
    if input.exported.is_some() || (is_converted && input.sheet.is_none()) {
        return args;
    }
    if !is_converted && !matches!(input.format, Format::Parquet(_)) {
        args.encoding = Some(input.encoding);
    }
    if let Some(csv) = input.csv() {
        args.header_line = Some(if csv.has_header { csv.first.line } else { 0 });
        args.delimiter = (!is_converted).then_some(match csv.dialect.delimiter {
            b' ' if csv.dialect.is_padded => Delimiter::Spaces,
            byte => Delimiter::Byte(byte),
        });
    }
    args
}

/// The zone of the times that have no offset, if there are any.
fn zone(detected: &Detected, plan: &Plan, args: &Options) -> Result<Option<String>> {
    let is_local = detected.profile.column(detected.time)?.times.extent(&plan.time.times).has_local;
    let has_other_times =
        plan.values.iter().chain(&plan.tags).any(|field| field.column.data_type == DataType::Timestamp);
    Ok(match detected.offset {
        _ if detected.input.exported.is_some() => None,
        // The header's offset applies to one column, and `tz` would apply to all.
        Some(_) if has_other_times => None,
        Some(offset) => {
            let (sign, minutes) = (if offset < 0 { '-' } else { '+' }, offset.unsigned_abs() / 60);
            Some(format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60))
        }
        None if is_local => Some(args.zone_name().to_owned()),
        None => args.zone.clone(),
    })
}

/// The decimal mark, if some number has one and all columns agree.
fn decimal(detected: &Detected, plan: &Plan, args: &Options) -> Option<DecimalMark> {
    let has_marks = |field: &&Field| {
        let numbers = detected.profile.columns.get(field.source).map(|stats| &stats.numbers);
        field.column.data_type.is_numeric()
            && field.exported.is_none()
            && numbers.is_some_and(|numbers| numbers.count(None) > numbers.unmarked)
    };
    let mut marks = plan.values.iter().chain(&plan.tags).filter(has_marks).map(|field| field.mark);
    args.decimal.or_else(|| marks.next().filter(|first| marks.all(|mark| mark == *first)))
}

/// A length that was only detected is left out, so that the plan also fits a file with longer text.
fn type_name(input: &Input, field: &Field) -> String {
    let data_type = field.column.data_type;
    let is_text = matches!(data_type, DataType::Varchar(_) | DataType::NChar(_) | DataType::Varbinary(_));
    if is_text && input.exact_type(field.source).is_none() {
        data_type.name().to_owned()
    } else {
        data_type.to_string()
    }
}

/// A key as TOML writes it.
fn quoted(key: &str) -> String {
    let line = Table::from_iter([(key.to_owned(), Value::from(0))]).to_string();
    line.trim_end().trim_end_matches(" = 0").to_owned()
}
