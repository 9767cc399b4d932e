//! Finds the columns of an existing table that are too narrow for the file, by the rules of `docs/ingest.md`.
//!
//! The statistics clear most columns. The input is read again only if some are left.

use client::Column;
use model::{
    DataType, NCHAR_CHARS_MAX, NCHAR_TAG_CHARS_MAX, Result, VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX, Value,
};

use super::cells::Cells;
use super::column::integer_range;
use crate::detect::Detected;
use crate::detect::profile::ColumnProfile;
use crate::options::Options;
use crate::plan::Plan;
use crate::plan::field::Field;
use crate::read::block::Block;
use crate::read::parallel::for_each_block;

/// A column that may have to change.
struct Candidate<'a> {
    field: &'a Field,
    /// The same field with each type that it may get. A later type also holds what needs an earlier one.
    wider: Vec<Field>,
}

/// What the cells of a candidate ask for.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    #[default]
    Nothing,
    /// A position in [`Candidate::wider`].
    Type(usize),
    Length(usize),
}

/// The columns and tags that must change, with their new types. It blocks.
pub fn needed(detected: &Detected, args: &Options, plan: &Plan) -> Result<Vec<Column>> {
    let values = plan.values.iter().enumerate().filter(|(at, _)| plan.key != Some(*at));
    let fields = values.map(|(_, field)| (field, false)).chain(plan.tags.iter().map(|field| (field, true)));
    let mut candidates = Vec::new();
    for (field, is_tag) in fields {
        candidates.extend(Candidate::of(field, detected.profile.column(field.source)?, is_tag));
    }
    if candidates.is_empty() {
        return Ok(Vec::new());
    }
    let mut needs = vec![Need::Nothing; candidates.len()];
    for_each_block(
        &detected.input,
        |_| Cells::new(args),
        |cells, block| {
            candidates.iter().map(|column| column.need(cells, block, &plan.time)).collect::<Result<Vec<_>>>()
        },
        |found| {
            needs.iter_mut().zip(found?).for_each(|(need, found)| *need = found.max(*need));
            Ok(())
        },
    )?;
    Ok(candidates.iter().zip(needs).filter_map(|(candidate, need)| candidate.column(need)).collect())
}

impl<'a> Candidate<'a> {
    fn of(field: &'a Field, stats: &ColumnProfile, is_tag: bool) -> Option<Self> {
        let own = field.column.data_type;
        let (bytes_max, chars_max) = match is_tag {
            true => (VARCHAR_TAG_BYTES_MAX, NCHAR_TAG_CHARS_MAX),
            false => (VARCHAR_BYTES_MAX, NCHAR_CHARS_MAX),
        };
        let types = match own {
            _ if own.has_length() && stats.bytes_max <= usize::from(own.length()) => return None,
            DataType::Varchar(_) => vec![DataType::Varchar(bytes_max)],
            DataType::NChar(_) => vec![DataType::NChar(chars_max)],
            DataType::Varbinary(_) => vec![DataType::Varbinary(bytes_max)],
            _ if own.is_integer() && !is_tag => wider_numbers(field, stats),
            _ => return None,
        };
        let with_type =
            |data_type| Field { column: Column { data_type, ..field.column.clone() }, ..field.clone() };
        (!types.is_empty()).then(|| Self { field, wider: types.into_iter().map(with_type).collect() })
    }

    /// Lines without a valid time ask for nothing, because they are not loaded.
    fn need(&self, cells: &mut Cells<'_>, block: &mut Block, time: &Field) -> Result<Need> {
        block.format(&[self.field.source, time.source])?;
        let own = self.field.column.data_type;
        let (range, mut need) = (integer_range(own), Need::Nothing);
        for (row, raw) in block.column(self.field.source, 0..block.rows()) {
            let surely_fits = match &range {
                Some(range) => {
                    raw.digits().and_then(|digits| digits.to_i64()).is_some_and(|n| range.contains(&n))
                }
                None => raw.len() <= usize::from(own.length()),
            };
            if surely_fits || cells.value(raw.cell(), self.field).is_ok() {
                continue;
            }
            let fitting = (0..)
                .zip(&self.wider)
                .find_map(|(at, wider)| Some((at, cells.value(raw.cell(), wider).ok()?)));
            let asked = match fitting {
                Some((_, Value::Text(text))) if matches!(own, DataType::NChar(_)) => {
                    Need::Length(text.chars().count())
                }
                Some((_, Value::Text(text))) => Need::Length(text.len()),
                Some((_, Value::Bytes(bytes))) => Need::Length(bytes.len()),
                // An integer that no integer type holds.
                Some((_, Value::Double(number))) if number.fract() == 0.0 => Need::Nothing,
                Some((at, _)) => Need::Type(at),
                None => Need::Nothing,
            };
            if asked > need && cells.instant(block.row(row).cell(time.source).trimmed(), time).is_ok() {
                need = asked;
            }
        }
        cells.null_words.clear();
        Ok(need)
    }

    fn column(&self, need: Need) -> Option<Column> {
        let data_type = match need {
            Need::Nothing => return None,
            Need::Type(at) => self.wider.get(at)?.column.data_type,
            Need::Length(length) => {
                let longest = self.wider.first()?.column.data_type;
                // Rounded up to leave room for the next file.
                let length =
                    u16::try_from(length.next_power_of_two()).unwrap_or(u16::MAX).min(longest.length());
                match longest {
                    DataType::NChar(_) => DataType::NChar(length),
                    DataType::Varbinary(_) => DataType::Varbinary(length),
                    _ => DataType::Varchar(length),
                }
            }
        };
        Some(Column { data_type, ..self.field.column.clone() })
    }
}

/// The types that an integer column may need. DOUBLE is not among them if it would round an integer of the file.
fn wider_numbers(field: &Field, stats: &ColumnProfile) -> Vec<DataType> {
    let own = field.column.data_type;
    let detected = stats.numbers.data_type(field.mark, stats.has_infinity);
    let has_fractions = detected == Some(DataType::Double);
    let is_short = integer_range(own).is_some_and(|range| {
        stats.bytes_max < range.end().to_string().len()
            && (*range.start() < 0 || !stats.numbers.has_negative())
    });
    if detected == Some(DataType::BigInt) && is_short {
        return Vec::new();
    }
    let integers = [DataType::UBigInt, DataType::BigInt].into_iter().filter(|wider| own.converts_to(*wider));
    integers.chain(has_fractions.then_some(DataType::Double)).collect()
}
