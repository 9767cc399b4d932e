//! Decides how each column is read, from the flags and the statistics.
//!
//! This happens once the target type is known: `01/02/2026` is not ambiguous in a VARCHAR column.

use client::Column;
use model::{DataType, Result};

use super::field::{Field, TextRules};
use crate::detect::profile::ColumnProfile;
use crate::detect::times::TimeReading;
use crate::detect::{Detected, names};
use crate::message::{Ambiguity, excerpt, list};
use crate::options::Options;
use crate::parse::calendar::{DateOrder, dotted_fields};
use crate::parse::number::DecimalMark;
use crate::read::Format;
use crate::read::record::Kind;

pub struct Readings<'a> {
    pub detected: &'a Detected,
    pub args: &'a Options,
    /// The decimal mark on which the numeric columns agree.
    file_mark: Option<DecimalMark>,
    delimiter: Option<u8>,
}

impl<'a> Readings<'a> {
    pub fn new(detected: &'a Detected, args: &'a Options) -> Self {
        let columns = detected.values.iter().filter_map(|column| detected.profile.columns.get(*column));
        let numeric = columns.filter(|column| column.is_majority(column.numbers.count(None)));
        let mut marks = numeric.filter_map(|column| column.numbers.evident_mark());
        let file_mark = marks.next().filter(|first| marks.all(|mark| mark == *first));
        Self { detected, args, file_mark, delimiter: detected.input.csv().map(|csv| csv.dialect.delimiter) }
    }

    pub fn field(&self, source: usize, column: &Column) -> Result<Field> {
        let Detected { input, profile, .. } = self.detected;
        let stats = profile.column(source)?;
        Ok(Field {
            source,
            label: names::label(input, source),
            column: column.clone(),
            mark: if column.data_type.is_numeric() { self.mark(stats)? } else { DecimalMark::Point },
            times: if column.data_type == DataType::Timestamp {
                self.times(stats)?
            } else {
                TimeReading::Ticks
            },
            offset: self.detected.offset.filter(|_| source == self.detected.time),
            text: TextRules {
                quoted_empty_is_null: profile.quotes_everything,
                bare_word_is_null: profile.quotes_text
                    && stats.count(Kind::Bare) == 0
                    && input.exported.is_none(),
                unescapes_formulas: input.escapes_formulas() && !self.args.raw_text,
            },
            exported: input.exported.as_ref().map(|schema| schema.precision),
        })
    }

    /// Whether a column has only empty cells and missing-value markers, and the file declares no type for it.
    pub fn has_no_type(&self, source: usize) -> bool {
        let Detected { input, profile, .. } = self.detected;
        // A writer that quotes only where it must tells empty text from NULL.
        let tells_empty_text = !profile.quotes_everything && !profile.quotes_text;
        input.stated_type(source).is_none()
            && profile.column(source).is_ok_and(|stats| {
                stats.values == 0 && !stats.has_infinity && !(tells_empty_text && stats.has_quoted_empty)
            })
    }

    /// Whether the strings of a column count as numbers. Parquet declares its strings as text.
    pub fn has_quoted_numbers(&self, column: &ColumnProfile) -> bool {
        let input = &self.detected.input;
        matches!(input.format, Format::JsonLines)
            && !column.has_text_string
            && !ingest::names_version(input.name(column.index))
            && self.mark(column).is_ok_and(|mark| mark == DecimalMark::Point)
    }

    pub fn mark(&self, column: &ColumnProfile) -> Result<DecimalMark> {
        if self.detected.input.exported.is_some() {
            return Ok(DecimalMark::Point);
        }
        let detected = || {
            column
                .numbers
                .mark(self.file_mark, self.delimiter, self.suggests_comma())
                .map_err(|why| self.error(column, why))
        };
        self.args.decimal.map_or_else(detected, Ok)
    }

    /// Whether the file is written as in locales with a decimal comma: semicolons, or tabs and `25.01.2026`.
    fn suggests_comma(&self) -> bool {
        let time = self.detected.profile.columns.get(self.detected.time).and_then(|time| time.first.as_ref());
        self.delimiter == Some(b';')
            || (self.delimiter == Some(b'\t') && time.is_some_and(|time| dotted_fields(&time.text).is_some()))
    }

    pub fn times(&self, column: &ColumnProfile) -> Result<TimeReading> {
        let input = &self.detected.input;
        if input.exported.is_some() && input.declared_type(column.index) == Some(DataType::Timestamp) {
            return Ok(TimeReading::Calendar(DateOrder::Ymd));
        }
        // The format describes the time column. Other TIMESTAMP columns may be written differently.
        let applies = column.index == self.detected.time || column.times.formatted.count > 0;
        match &self.args.time_format {
            Some(format) if applies => Ok(TimeReading::Format(format.clone())),
            _ => column.times.reading(column.first.as_ref()).map_err(|why| self.error(column, why)),
        }
    }

    /// Reports decimal marks that the user did not name and might not expect.
    pub fn notes(&self, fields: &[Field]) -> Vec<String> {
        let numeric =
            fields.iter().filter(|field| self.args.decimal.is_none() && field.column.data_type.is_numeric());
        let commas: Vec<_> =
            numeric.filter(|field| field.mark == DecimalMark::Comma).map(|field| &field.label).collect();
        (!commas.is_empty()).then(|| format!("decimal comma in {}", list(commas, ", "))).into_iter().collect()
    }

    /// Names a number that loses its separators, because it may be a list of codes.
    pub fn grouped_note(&self, fields: &[Field]) -> Option<String> {
        let Detected { input, profile, .. } = self.detected;
        let mut guessed = fields.iter().filter(|field| {
            field.column.data_type.is_numeric() && input.planned_type(field.source).is_none()
        });
        guessed.find_map(|field| {
            let example = profile.columns.get(field.source)?.numbers.grouped.as_ref()?;
            Some(format!(
                "{} on line {} is read as one number with thousands separators; to keep the text, make {} a VARCHAR in a --plan",
                example.text,
                example.line,
                excerpt(&field.label)
            ))
        })
    }

    /// Whether a numeric type holds all values of the column.
    pub fn has_only_numbers(&self, stats: &ColumnProfile) -> bool {
        stats.values > 0
            && stats.numbers.count(None) == stats.values
            && (stats.count(Kind::String) == 0 || self.has_quoted_numbers(stats))
            && self.mark(stats).is_ok_and(|mark| {
                stats.numbers.count(Some(mark)) == stats.values
                    && stats.numbers.data_type(mark, false).is_some()
            })
    }

    /// Names the text columns to which the file gives only numbers.
    pub fn numbers_as_text_note(&self, fields: &[Field]) -> Option<String> {
        let texts = fields.iter().filter(|field| {
            matches!(field.column.data_type, DataType::Varchar(_) | DataType::NChar(_))
                && self.detected.input.stated_type(field.source).is_none()
                && self.detected.profile.column(field.source).is_ok_and(|stats| self.has_only_numbers(stats))
        });
        let names: Vec<_> = texts.map(|field| &field.column.name).collect();
        (!names.is_empty()).then(|| {
            let names = list(names, ", ");
            format!("numbers are stored as text in {names}; ALTER TABLE .. MODIFY COLUMN .. DOUBLE converts a column")
        })
    }

    fn error(&self, column: &ColumnProfile, why: Ambiguity) -> model::Error {
        why.into_error(self.detected.input.file(), &names::label(&self.detected.input, column.index))
    }
}
