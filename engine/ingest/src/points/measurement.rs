//! The points of a chunk that go to one super table.

use model::{Code, Error, Precision, Result, Value, Zone};

use super::point::{Field, PointError, PointResult};
use super::rows::{Cells, RowValues};
use super::series::is_foreign;
use crate::convert::{ValueRules, loose};
use crate::names::{Role, equals_in_any_case, written_name};
use crate::rejected::RejectedValue;
use crate::schema::{Admitted, NeededSchema, Spelling};
use crate::time::TimeRules;
use crate::value::{Data, Datum, Scalar};

/// In place of the position of a missing-value marker that has no column.
const NO_COLUMN: usize = usize::MAX;

/// The schema that the points need, and the order in which the last one had its fields.
///
/// An agent sends the same fields in the same order again and again, but seldom in that of the schema. So they are
/// looked up and sorted only when they differ from the last point's.
#[derive(Debug)]
pub(super) struct Measurement {
    pub needed: NeededSchema,
    /// See [`crate::FoundStable::folds_names`].
    pub folds_names: bool,
    /// Whether names match in any case. Among points alone they do not, because InfluxDB and Prometheus tell them apart.
    ignores_case: bool,
    /// Why the super table cannot be created or changed.
    refusal: Option<Error>,
    /// For each field, the position of its column.
    positions: Vec<usize>,
    /// The indexes of the fields that have a column, in the order of the columns.
    order: Vec<usize>,
    /// The layout of those columns. `None` while `order` is out of date.
    layout: Option<usize>,
    /// The memory of `needed` that the chunk has counted.
    counted_bytes: usize,
}

impl Measurement {
    pub fn new(needed: NeededSchema, folds_names: bool, refusal: Option<Error>) -> Result<Self> {
        if needed.schema().key().is_some() {
            return Err(Error::with(Code::LineKey, needed.name()));
        }
        let (positions, order) = (Vec::new(), Vec::new());
        let ignores_case = needed.stored().is_some_and(|stable| is_foreign(stable));
        Ok(Self {
            needed,
            folds_names,
            ignores_case,
            refusal,
            positions,
            order,
            layout: None,
            counted_bytes: 0,
        })
    }

    /// Returns the position of the tag `at`, and its value there. The tag stays as it was written, because that names the
    /// series. But it gets the case of the stored name, and text that is stored as a number or BOOL becomes that, so that all
    /// spellings name one series.
    pub fn admit_tag(
        &mut self,
        tags: &mut [Field<'_>],
        at: usize,
        guess: usize,
    ) -> PointResult<Option<(usize, Value)>> {
        let (before, [tag, after @ ..]) = tags.split_at_mut(at) else { return Ok(None) };
        let has_namesake = || has_name(before, after, &tag.name);
        let spelling = if self.ignores_case { Spelling::AnyCase(&has_namesake) } else { Spelling::Exact };
        let mut value = tag.value.clone();
        match self.needed.admit_scalar_as(Role::Tag, &tag.name, &mut value, guess, spelling) {
            Ok(position) => {
                let stored = position.and_then(|position| self.needed.schema().tags.get(position));
                if let Some(name) = stored.map(|stored| written_name(Role::Tag, &stored.name))
                    && self.ignores_case
                    && name != tag.name
                {
                    tag.name = name.to_owned().into();
                }
                let admitted = position.map(|position| (position, value.to_value()));
                if matches!((&tag.value.data, &value.data), (Data::Text(_), Data::Bits(..))) {
                    tag.value = value;
                }
                Ok(admitted)
            }
            Err(error) => Err(self.reject(tag, error)),
        }
    }

    /// Converts the fields for their columns. `index` is this measurement's in the chunk. Returns the layout of the row.
    #[inline]
    pub fn admit_fields(
        &mut self,
        index: usize,
        fields: &mut [Field<'_>],
        has_typed_strings: bool,
        cells: &mut Cells,
    ) -> PointResult<usize> {
        if self.positions.len() != fields.len() {
            self.positions.resize(fields.len(), NO_COLUMN);
            self.layout = None;
        }
        for (at, last) in self.positions.iter_mut().enumerate() {
            let (before, [field, after @ ..]) = fields.split_at_mut(at) else { break };
            let name = &*field.name;
            let has_namesake = || has_name(before, after, name);
            let spelling = if self.ignores_case { Spelling::AnyCase(&has_namesake) } else { Spelling::Exact };
            match self.needed.admit_scalar_as(Role::Field, name, &mut field.value, *last, spelling) {
                // If the table cannot be changed, the point keeps its other fields.
                Ok(None) if has_typed_strings && self.refusal.is_none() => {
                    match self.needed.admit_text(&field.name, &mut field.value) {
                        Ok(position) => (*last, self.layout) = (position, None),
                        Err(error) => return Err(self.reject(field, error)),
                    }
                }
                Ok(position) if position.unwrap_or(NO_COLUMN) == *last => {}
                Ok(position) => (*last, self.layout) = (position.unwrap_or(NO_COLUMN), None),
                Err(error) => return Err(self.reject(field, error)),
            }
        }
        match self.layout {
            Some(layout) => Ok(layout),
            None => self.sort_fields(index, fields, cells),
        }
    }

    /// Sorted by column, the same fields share a layout and so a block, in whatever order they come.
    fn sort_fields(&mut self, index: usize, fields: &[Field<'_>], cells: &mut Cells) -> PointResult<usize> {
        let Self { positions, order, .. } = self;
        order.clear();
        order.extend((0..fields.len()).filter(|&field| positions[field] != NO_COLUMN));
        order.sort_unstable_by_key(|&field| (positions[field], field));
        if let Some(&[_, repeated]) = order.array_windows().find(|&&[a, b]| positions[a] == positions[b]) {
            return Err(duplicate(&fields[repeated]));
        }
        let layout = cells.layout_of(index, order.iter().map(|&field| positions[field]));
        self.layout = Some(layout);
        Ok(layout)
    }

    /// Reads a text field as a JSON string of a message is read, if that makes it a number. Returns a note if the number does
    /// not give its spelling back.
    pub fn read_quoted(
        &mut self,
        field: &mut Field<'_>,
        precision: Precision,
    ) -> PointResult<Option<PointError>> {
        let Data::Text(text) = &field.value.data else { return Ok(None) };
        let (datum, time) = (Datum::Text(text.clone()), TimeRules::in_zone(Zone::UTC));
        let rules = ValueRules {
            type_cast: true,
            integers_as_bigint: false,
            max_string_bytes: 0,
            precision,
            time: &time,
            // No time occurs twice in UTC.
            received_ns: 0,
        };
        let position = self.needed.position(Role::Field, &field.name);
        let stored = position.map(|position| self.needed.schema().columns[position].data_type);
        let column = stored.unwrap_or_else(|| loose::column_type(&datum, &rules));
        if datum.is_missing_marker() || !column.is_numeric() || column.is_decimal() {
            return Ok(None);
        }
        let admitted = self.needed.admit(Role::Field, &field.name, &datum, position.unwrap_or(0), &rules);
        let (position, value, note) = match admitted.map_err(|error| self.reject(field, error))? {
            Admitted::Stored { position, value } => (position, value, None),
            Admitted::Respelled { position, value, note } => (position, value, Some(note)),
            Admitted::MissingMarker | Admitted::Dropped => return Ok(None),
        };
        let note = note.map(|note| field.reject(note).in_table(self.needed.name()));
        let bits = match value {
            Value::Int(integer) => integer.cast_unsigned(),
            Value::UInt(integer) => integer,
            Value::Float(float) => float.to_bits().into(),
            Value::Double(float) => float.to_bits(),
            _ => return Ok(None),
        };
        field.value = Scalar::bits(self.needed.schema().columns[position].data_type, bits);
        Ok(note)
    }

    /// Adds a note for each of the admitted `fields` that is a missing-value marker without a column.
    #[inline]
    pub fn note_missing_markers(&self, fields: &[Field<'_>], notes: &mut Vec<PointError>) {
        if self.order.len() < fields.len() {
            let left_out = fields.iter().zip(&self.positions).filter(|(_, position)| **position == NO_COLUMN);
            notes.extend(left_out.map(|(field, _)| {
                let value = RejectedValue::missing_marker(&field.name, &field.value.text());
                PointError::of_value(value, field.offset).in_table(self.needed.name())
            }));
        }
    }

    /// Stores the admitted `fields`. `None` if none of them has a column.
    ///
    /// # Errors
    /// If the point needs a schema change that was refused.
    #[inline]
    pub fn push_row(
        &self,
        layout: usize,
        fields: &[Field<'_>],
        cells: &mut Cells,
    ) -> Result<Option<RowValues>> {
        if self.order.is_empty() {
            return Ok(None);
        }
        if let Some(refusal) = self.refusal.as_ref().filter(|_| self.needed.is_changed()) {
            return Err(refusal.clone());
        }
        let values = cells.begin_row(layout);
        self.order.iter().for_each(|&field| cells.push(&fields[field].value));
        Ok(Some(values))
    }

    /// Must be called when the cells are replaced.
    pub const fn forget_layout(&mut self) {
        self.layout = None;
    }

    /// The memory that the schema has gained since the last call.
    #[inline]
    pub fn take_growth(&mut self) -> usize {
        let growth = self.needed.bytes().saturating_sub(self.counted_bytes);
        self.counted_bytes += growth;
        growth
    }

    #[cold]
    fn reject(&self, field: &Field<'_>, error: Error) -> PointError {
        field.reject(error.about(format_args!("measurement={}", self.needed.name())))
    }
}

/// Whether one of the other fields or tags of a point has `name`, in any case.
fn has_name(before: &[Field<'_>], after: &[Field<'_>], name: &str) -> bool {
    let is_namesake = |other: &Field<'_>| equals_in_any_case(&other.name, name);
    before.iter().any(is_namesake) || after.iter().any(is_namesake)
}

pub(super) fn duplicate(field: &Field<'_>) -> PointError {
    field.reject(Error::with(Code::DuplicateColumn, &field.name).hint("use each name once in a point"))
}
