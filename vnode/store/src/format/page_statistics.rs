//! Reads the bounds of a column's pages from Parquet's page index.

use std::borrow::Cow;
use std::ops::Range;

use arrow_schema::DataType;
use model::ColumnId;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::page_index::column_index::ColumnIndexMetaData as Index;
use query::float_order;

use super::nan_free::is_nan_free;
use super::scaled::ScaledColumn;
use crate::conversion::are_related;

/// A value other than NULL. Values of one column compare as they do in ORDER BY.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key<'a> {
    /// An unknown lower bound.
    Least,
    /// An integer, boolean, timestamp or unscaled decimal.
    Integer(i128),
    /// See [`Key::float`].
    Float(i64),
    /// Text or binary.
    Bytes(Cow<'a, [u8]>),
    /// An unknown upper bound.
    Greatest,
}

impl Key<'_> {
    /// NaN is the greatest float, and -0.0 equals 0.0.
    pub(crate) fn float(value: f64) -> Self {
        Self::Float(float_order::ordinal(float_order::key(value)))
    }

    pub(crate) fn into_owned(self) -> Key<'static> {
        match self {
            Self::Least => Key::Least,
            Self::Integer(value) => Key::Integer(value),
            Self::Float(bits) => Key::Float(bits),
            Self::Bytes(bytes) => Key::Bytes(Cow::Owned(bytes.into_owned())),
            Self::Greatest => Key::Greatest,
        }
    }
}

/// What is known of some consecutive rows of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page<'a> {
    pub(crate) rows: Range<u64>,
    /// Inclusive lower and upper bound, which need not occur. `None` if all rows are NULL.
    pub(crate) bounds: Option<(Key<'a>, Key<'a>)>,
    /// At most this many rows are NULL.
    pub(crate) nulls_max: u64,
}

impl Page<'_> {
    fn unknown(rows: Range<u64>) -> Self {
        Self { nulls_max: rows.end - rows.start, rows, bounds: Some((Key::Least, Key::Greatest)) }
    }
}

/// The statistics of one column of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ColumnStatistics<'a> {
    metadata: &'a ParquetMetaData,
    /// `None` if the file lacks the column, which is then NULL.
    leaf: Option<usize>,
    scaled: Option<ScaledColumn>,
    is_unsigned: bool,
    is_decimal: bool,
    is_nan_free: bool,
    bounds: Bounds,
}

/// What the stored bounds say about a column whose type may have changed since.
#[derive(Clone, Copy, Debug)]
enum Bounds {
    Valid,
    /// They are integers, and the values are read as DOUBLE.
    AsDouble,
    /// The conversion changes the order or the values.
    Unknown,
    /// It can also make a value NULL.
    Parsed,
}

/// A row group's number and rows.
type Group = (usize, Range<u64>);

impl<'a> ColumnStatistics<'a> {
    pub(crate) fn new(
        metadata: &'a ParquetMetaData,
        column: ColumnId,
        data_type: &DataType,
        leaf: Option<usize>,
        scaled: Option<ScaledColumn>,
    ) -> Self {
        Self {
            metadata,
            leaf,
            scaled,
            is_unsigned: data_type.is_unsigned_integer(),
            is_decimal: matches!(data_type, DataType::Decimal128(..)),
            is_nan_free: data_type.is_floating() && is_nan_free(metadata, column),
            bounds: Bounds::Valid,
        }
    }

    /// The statistics of the values after a conversion.
    pub(crate) fn converted(self, from: &DataType, to: &DataType) -> Self {
        let bounds = match to {
            _ if from == to || !are_related(from, to) => Bounds::Valid,
            _ if from.is_integer() && to.is_integer() => Bounds::Valid,
            DataType::Float64 if from.is_integer() => Bounds::AsDouble,
            DataType::Float64 if from.is_floating() => Bounds::Unknown,
            DataType::Utf8 => Bounds::Unknown,
            _ => Bounds::Parsed,
        };
        Self { bounds, ..self }
    }

    /// The parts of the sorted `spans` whose pages pass `test`.
    pub(crate) fn rows_where(
        &self,
        spans: &[Range<u64>],
        test: &dyn Fn(&Page<'_>) -> bool,
    ) -> Vec<Range<u64>> {
        let mut kept = Vec::new();
        self.visit(spans, &mut |page| {
            if test(&page) {
                push_span(&mut kept, page.rows);
            }
        });
        kept
    }

    /// Calls `visit` in row order for each page that overlaps one of the sorted `spans`. The page's `rows` are cut to
    /// the span, so the calls cover exactly the spans.
    pub(crate) fn visit(&self, spans: &[Range<u64>], visit: &mut dyn FnMut(Page<'a>)) {
        let mut spans = spans.iter().filter(|span| !span.is_empty()).peekable();
        let mut start = 0u64;
        for (number, group) in self.metadata.row_groups().iter().enumerate() {
            let end = start.saturating_add(u64::try_from(group.num_rows()).unwrap_or_default());
            while let Some(span) = spans.peek().filter(|span| span.start < end) {
                self.visit_group(&(number, start..end), span.start.max(start)..span.end.min(end), visit);
                if span.end > end {
                    break;
                }
                spans.next();
            }
            start = end;
        }
        // The readers report rows beyond the last row group as damage.
        spans.for_each(|span| visit(Page::unknown(span.start.max(start)..span.end)));
    }

    fn visit_group(&self, group: &Group, rows: Range<u64>, visit: &mut dyn FnMut(Page<'a>)) {
        let Some(leaf) = self.leaf else {
            return visit(Page { nulls_max: rows.end - rows.start, rows, bounds: None });
        };
        let exceptions = self.scaled.map(|scaled| scaled.exceptions_leaf);
        let exceptions = exceptions.filter(|leaf| !self.is_all_null(group, *leaf));
        self.visit_leaf(group, leaf, &rows, &mut |mut page| {
            if let Some(exceptions) = exceptions {
                self.add_exceptions(group, exceptions, &mut page);
            }
            page.rows = page.rows.start.max(rows.start)..page.rows.end.min(rows.end);
            visit(page);
        });
    }

    fn is_all_null(&self, (number, rows): &Group, leaf: usize) -> bool {
        let chunk = self.metadata.row_groups().get(*number).and_then(|group| group.columns().get(leaf));
        chunk.and_then(|chunk| chunk.statistics()?.null_count_opt()) == Some(rows.end - rows.start)
    }

    /// Widens a page of a scaled column's integers by the exceptions in its rows.
    fn add_exceptions(&self, group: &Group, leaf: usize, page: &mut Page<'a>) {
        self.visit_leaf(group, leaf, &page.rows.clone(), &mut |other| {
            let Some((min, max)) = other.bounds else { return };
            page.bounds = Some(match page.bounds.take() {
                Some((own_min, own_max)) => (own_min.min(min), own_max.max(max)),
                None => (min, max),
            });
            if page.rows.start <= other.rows.start && other.rows.end <= page.rows.end {
                let values = (other.rows.end - other.rows.start).saturating_sub(other.nulls_max);
                page.nulls_max = page.nulls_max.saturating_sub(values);
            }
        });
    }

    /// Visits the whole pages of a leaf that overlap `rows`, which are in `group`.
    fn visit_leaf(&self, group: &Group, leaf: usize, rows: &Range<u64>, visit: &mut dyn FnMut(Page<'a>)) {
        let (number, Range { start: first, end }) = group.clone();
        let index = self.metadata.column_index().and_then(|groups| groups.get(number)?.get(leaf));
        let offsets = self.metadata.offset_index().and_then(|groups| groups.get(number)?.get(leaf));
        let pages = offsets.map_or(&[][..], |offsets| offsets.page_locations());
        // A chunk has no column index if statistics are off, or if one of its pages has only NaN.
        let index = index.filter(|index| {
            !matches!(index, Index::NONE)
                && index.num_pages() == pages.len() as u64
                && index.null_counts().is_some_and(|counts| counts.len() == pages.len())
                && pages.first().is_some_and(|page| page.first_row_index == 0)
        });
        let Some(index) = index else { return visit(Page::unknown(first..end)) };
        let row = |index: i64| first.saturating_add(index.cast_unsigned()).min(end);
        let mut at = pages.partition_point(|page| row(page.first_row_index) <= rows.start).saturating_sub(1);
        while let Some(start) = pages.get(at).map(|page| row(page.first_row_index))
            && start < rows.end
        {
            let next = pages.get(at + 1).map_or(end, |next| row(next.first_row_index)).max(start);
            let bounds = (!index.is_null_page(at))
                .then(|| self.converted_bounds(index, at).unwrap_or((Key::Least, Key::Greatest)));
            let nulls_max = index.null_count(at).and_then(|count| u64::try_from(count).ok());
            let nulls_max = nulls_max.filter(|_| !matches!(self.bounds, Bounds::Parsed));
            visit(Page { rows: start..next, bounds, nulls_max: nulls_max.unwrap_or(next - start) });
            at += 1;
        }
    }

    fn converted_bounds(&self, index: &'a Index, at: usize) -> Option<(Key<'a>, Key<'a>)> {
        match (self.bounds, self.bounds(index, at)?) {
            (Bounds::Valid, stored) => Some(stored),
            (Bounds::AsDouble, (Key::Integer(min), Key::Integer(max))) => {
                Some((Key::float(min as f64), Key::float(max as f64)))
            }
            _ => None,
        }
    }

    /// `None` if the bounds are unknown. Those of long text are truncated, but remain bounds.
    fn bounds(&self, index: &'a Index, at: usize) -> Option<(Key<'a>, Key<'a>)> {
        macro_rules! both {
            ($index:ident, $key:expr) => {
                [$index.min_value(at)?, $index.max_value(at)?].map($key).into()
            };
        }
        let integer = |value: i64| match self.scaled {
            Some(scaled) => Key::float(scaled.value(value)),
            None if self.is_unsigned => Key::Integer(value.cast_unsigned().into()),
            None => Key::Integer(value.into()),
        };
        Some(match index {
            Index::BOOLEAN(index) => both!(index, |value| Key::Integer((*value).into())),
            Index::INT32(index) if self.is_unsigned => {
                both!(index, |value| Key::Integer(value.cast_unsigned().into()))
            }
            Index::INT32(index) => both!(index, |value| integer((*value).into())),
            Index::INT64(index) => both!(index, |value| integer(*value)),
            Index::FLOAT(index) if self.is_nan_free => both!(index, |value| Key::float((*value).into())),
            Index::DOUBLE(index) if self.is_nan_free => both!(index, |value| Key::float(*value)),
            Index::BYTE_ARRAY(index) => both!(index, |bytes| Key::Bytes(Cow::Borrowed(bytes))),
            Index::FIXED_LEN_BYTE_ARRAY(index) if self.is_decimal => {
                (decimal(index.min_value(at)?)?, decimal(index.max_value(at)?)?)
            }
            _ => return None,
        })
    }
}

/// Appends rows that do not start before the last span, and joins the two if they touch.
pub(crate) fn push_span(spans: &mut Vec<Range<u64>>, rows: Range<u64>) {
    match spans.last_mut() {
        Some(last) if last.end >= rows.start => last.end = last.end.max(rows.end),
        _ => spans.push(rows),
    }
}

/// Reads a big-endian two's complement integer.
fn decimal(bytes: &[u8]) -> Option<Key<'static>> {
    let mut wide = [if *bytes.first()? < 0x80 { 0 } else { 0xff }; 16];
    wide.get_mut(16usize.checked_sub(bytes.len())?..)?.copy_from_slice(bytes);
    Some(Key::Integer(i128::from_be_bytes(wide)))
}
