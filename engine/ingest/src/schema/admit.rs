//! Takes one value: finds its column, converts it, and makes room for it.

use std::borrow::Cow;
use std::mem::discriminant;

use model::limits::value_bytes;
use model::{Code, DOUBLE_INTEGER_MAX, DataType, Error, Result, Value};

use super::lookup::Spelling;
use super::needed::{Demand, NeededSchema, Place, held_max};
use crate::convert::{ValueRules, loose, typed};
use crate::names::{RETENTION_POLICY, Role};
use crate::value::{Data, Datum, Scalar};

/// What becomes of a loosely typed value that is not rejected.
#[derive(Debug)]
pub enum Admitted {
    /// It is stored.
    Stored {
        /// The position of its column or tag.
        position: usize,
        /// NULL for a missing-value marker in a column that is not text.
        value: Value,
    },
    /// A string is stored as a number that is spelled differently. Its spelling belongs in the rejected log.
    Respelled {
        /// The position of its column or tag.
        position: usize,
        /// The number.
        value: Value,
        /// The reason for the log.
        note: Error,
    },
    /// It is a missing-value marker, and has no column.
    MissingMarker,
    /// It has no column, and `auto_columns` is off.
    Dropped,
}

impl NeededSchema {
    /// Takes a loosely typed value. `guess` is its likely position.
    ///
    /// # Errors
    /// Why the value is rejected. Nothing has changed then.
    #[inline(always)]
    pub fn admit(
        &mut self,
        role: Role,
        name: &str,
        datum: &Datum<'_>,
        guess: usize,
        rules: &ValueRules<'_>,
    ) -> Result<Admitted> {
        self.admit_as(role, name, datum, guess, rules, Spelling::Exact)
    }

    /// As [`Self::admit`], for a name whose case may differ from its column's.
    #[inline(always)]
    pub(crate) fn admit_as(
        &mut self,
        role: Role,
        name: &str,
        datum: &Datum<'_>,
        guess: usize,
        rules: &ValueRules<'_>,
        spelling: Spelling<'_>,
    ) -> Result<Admitted> {
        let place = self.locate_as(role, name, guess, spelling)?;
        let is_padded = loose::is_padded(datum);
        let needs_zeros = is_padded && (role != Role::Field || loose::names_version(name));
        let column = match place {
            Place::At(position) => role.of(&self.schema)[position].data_type,
            Place::Missing(_) if datum.is_missing_marker() && !matches!(datum, Datum::Label(_)) => {
                return Ok(Admitted::MissingMarker);
            }
            Place::Missing(_) if role == Role::Field && !self.changes_columns() => {
                return Ok(Admitted::Dropped);
            }
            // A tag's type cannot change, and the model "300" may be followed by "EM300-TH".
            Place::Missing(_) if role == Role::Tag && matches!(datum, Datum::Text(_)) => DataType::NChar(0),
            Place::Missing(_) if needs_zeros => DataType::NChar(0),
            Place::Missing(_) => loose::column_type(datum, rules),
        };
        let (data_type, value) = loose::convert(datum, column, rules).map_err(|misfit| {
            self.subject(role, name, &place, column).misfit(misfit, None, self.rules.style)
        })?;
        let is_large_integer = match value {
            Value::Int(integer) => integer.unsigned_abs() > DOUBLE_INTEGER_MAX.unsigned_abs(),
            Value::UInt(integer) => integer > DOUBLE_INTEGER_MAX.unsigned_abs(),
            _ => false,
        };
        let bytes = value_bytes(data_type, &value);
        let demand = Demand { data_type, bytes, is_large_integer, is_null: value.is_null() };
        let position = self.make_room(role, name, place, &demand)?;
        if is_padded && !needs_zeros {
            return Ok(Admitted::Stored { position, value });
        }
        Ok(match loose::respelling(datum, data_type, &value) {
            None => Admitted::Stored { position, value },
            Some(number) => {
                let subject = self.subject(role, name, &Place::At(position), data_type);
                Admitted::Respelled { position, value, note: subject.respelled(&number) }
            }
        })
    }

    /// Takes a typed value, and converts it in place to the type of its column. `guess` is its likely position. Returns
    /// the position, or `None` for a field that is a missing-value marker and has no column.
    ///
    /// # Errors
    /// Why the value is rejected. Nothing has changed then.
    #[inline(always)]
    pub fn admit_scalar(
        &mut self,
        role: Role,
        name: &str,
        value: &mut Scalar<'_>,
        guess: usize,
    ) -> Result<Option<usize>> {
        self.admit_scalar_as(role, name, value, guess, Spelling::Exact)
    }

    /// As [`Self::admit_scalar`], for a name whose case may differ from its column's.
    #[inline(always)]
    pub(crate) fn admit_scalar_as(
        &mut self,
        role: Role,
        name: &str,
        value: &mut Scalar<'_>,
        guess: usize,
        spelling: Spelling<'_>,
    ) -> Result<Option<usize>> {
        let held = self.held[role as usize] + value.held_bytes();
        if self
            .guessed(role, name, guess)
            .is_some_and(|column| holds_as_is(column.data_type, value.data_type))
            && held <= held_max(role)
            && (!value.is_large_integer() || self.has_large_integers(guess))
        {
            self.held[role as usize] = held;
            return Ok(Some(guess));
        }
        self.convert_scalar(role, name, value, guess, spelling)
    }

    #[inline(never)]
    fn convert_scalar(
        &mut self,
        role: Role,
        name: &str,
        value: &mut Scalar<'_>,
        guess: usize,
        spelling: Spelling<'_>,
    ) -> Result<Option<usize>> {
        let place = self.locate_as(role, name, guess, spelling)?;
        // A tag names its series, whatever it says.
        let is_missing_marker = role == Role::Field && value.is_missing_marker();
        let is_null = match place {
            Place::Missing(_) if is_missing_marker => return Ok(None),
            Place::At(position) if is_missing_marker => {
                let column = self.schema.columns[position].data_type;
                column.is_numeric() || matches!(column, DataType::Bool | DataType::Timestamp)
            }
            _ => false,
        };
        self.place_scalar(role, name, place, value, is_null).map(Some)
    }

    /// Takes a field as text, even if it spells a missing-value marker. Returns the position of its column.
    #[cold]
    pub(crate) fn admit_text(&mut self, name: &str, value: &mut Scalar<'_>) -> Result<usize> {
        let place = self.locate(Role::Field, name, 0)?;
        self.place_scalar(Role::Field, name, place, value, false)
    }

    fn place_scalar(
        &mut self,
        role: Role,
        name: &str,
        place: Place<'_>,
        value: &mut Scalar<'_>,
        is_null: bool,
    ) -> Result<usize> {
        let column = match place {
            Place::At(position) => role.of(&self.schema)[position].data_type,
            Place::Missing(_) => value.data_type,
        };
        let null = Scalar::NULL_DOUBLE;
        let given = if is_null { &null } else { &*value };
        let converted = if role == Role::Tag && self.reads_number_tags {
            typed::convert_tag(given, column)
        } else {
            typed::convert(given, column)
        };
        let (data_type, converted) = converted.map_err(|misfit| {
            self.subject(role, name, &place, column).misfit(misfit, Some(given.data_type), self.rules.style)
        })?;
        let demand = Demand {
            data_type,
            bytes: converted.held_bytes(),
            is_large_integer: converted.is_large_integer(),
            is_null: matches!(converted.data, Data::Null),
        };
        let position = self.make_room(role, name, place, &demand)?;
        *value = converted;
        Ok(position)
    }

    /// Takes a [stored policy](crate::stored_policy) as the tag `_rp`, and returns its position. `None` for the untagged policy.
    ///
    /// # Errors
    /// If the table cannot hold it.
    pub fn admit_retention_policy(&mut self, policy: &str) -> Result<Option<usize>> {
        if policy.is_empty() {
            return Ok(None);
        }
        let place = match self.find(RETENTION_POLICY) {
            Some((Role::Tag, position)) => Place::At(position),
            None => Place::Missing(Cow::Borrowed(RETENTION_POLICY)),
            Some((Role::Field, _)) => {
                return Err(Error::with(Code::ColumnExists, RETENTION_POLICY)
                    .hint("the retention policy needs this name for a tag: write without `rp`"));
            }
        };
        self.place_scalar(Role::Tag, RETENTION_POLICY, place, &mut Scalar::nchar(policy.into()), false)
            .map(Some)
    }
}

/// Whether a value needs neither a conversion nor a greater length.
#[inline]
fn holds_as_is(column: DataType, value: DataType) -> bool {
    discriminant(&column) == discriminant(&value)
        && (!value.has_length() || value.length() <= column.length())
}
