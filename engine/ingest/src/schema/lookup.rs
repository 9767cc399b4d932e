//! Finds the column of a written name in constant time.

use std::borrow::Cow;

use model::{Code, ColumnDef, Error, Result};

use super::needed::{NeededSchema, Place, Style};
use crate::names::{MESSAGE_TIME, Role, position_in_any_case};

/// Up to this many columns and tags, comparing each name is faster than fetching an index.
const SCANNED_MAX: usize = 32;

/// How a name finds its column if none has exactly that name.
#[derive(Clone, Copy)]
pub(crate) enum Spelling<'a> {
    /// It does not.
    Exact,
    /// It takes the one that differs only in case, unless the function says that another name of its point does so too. The
    /// sender then tells the two apart.
    AnyCase(&'a dyn Fn() -> bool),
}

impl NeededSchema {
    /// The position of the field or tag that is written as `name`.
    pub fn position(&mut self, role: Role, name: &str) -> Option<usize> {
        match self.search(role, name) {
            Ok(Place::At(position)) => Some(position),
            _ => None,
        }
    }

    /// The column at `guess`, if it holds the values of `name`.
    #[inline]
    pub(crate) fn guessed(&self, role: Role, name: &str, guess: usize) -> Option<&ColumnDef> {
        let column = role.of(&self.schema).get(guess)?;
        (column.name == name && holds_values(role, guess) && role.reads_as_stored(name)).then_some(column)
    }

    #[inline]
    pub(super) fn locate<'a>(&mut self, role: Role, name: &'a str, guess: usize) -> Result<Place<'a>> {
        if self.guessed(role, name, guess).is_some() { Ok(Place::At(guess)) } else { self.search(role, name) }
    }

    #[inline]
    pub(super) fn locate_as<'a>(
        &mut self,
        role: Role,
        name: &'a str,
        guess: usize,
        spelling: Spelling<'_>,
    ) -> Result<Place<'a>> {
        let place = self.locate(role, name, guess)?;
        if let (Place::Missing(_), Spelling::AnyCase(has_namesake)) = (&place, spelling)
            && let Some(position) = position_in_any_case(&self.schema, role, name)
            && !has_namesake()
        {
            return Ok(Place::At(position));
        }
        Ok(place)
    }

    /// A name that has once got the suffix keeps it, also after the column that had the name is dropped.
    fn search<'a>(&mut self, role: Role, name: &'a str) -> Result<Place<'a>> {
        let is_own = |(found, position): (Role, usize)| found == role && holds_values(role, position);
        let plain = self.find(name);
        if let Some((_, position)) = plain.filter(|found| is_own(*found) && role.reads_as_stored(name)) {
            return Ok(Place::At(position));
        }
        let suffixed = role.suffixed(name);
        // A column of that name would keep the key from setting the time of later messages.
        let is_time = role == Role::Field && name == MESSAGE_TIME && self.rules.style == Style::Messages;
        match self.find(&suffixed) {
            Some(found @ (_, position)) if is_own(found) => Ok(Place::At(position)),
            _ if plain.is_none() && !role.is_reserved(name) && !is_time => {
                Ok(Place::Missing(Cow::Borrowed(name)))
            }
            None => Ok(Place::Missing(Cow::Owned(suffixed))),
            Some(_) => Err(Error::with(Code::DuplicateColumn, name)
                .hint(format!("rename it: both {name} and {suffixed} are in use for something else"))),
        }
    }

    /// The column or tag with this stored name.
    pub(super) fn find(&mut self, name: &str) -> Option<(Role, usize)> {
        let stored = self.stored.as_ref().and_then(|stored| {
            let schema = &stored.schema;
            let number = if schema.columns.len() + schema.tags.len() <= SCANNED_MAX {
                schema.columns.iter().chain(&schema.tags).position(|column| column.name == name)?
            } else {
                self.index.get_or_insert_with(|| self.cache.index(stored)).find(schema, name)?
            };
            Some(
                number
                    .checked_sub(schema.columns.len())
                    .map_or((Role::Field, number), |tag| (Role::Tag, tag)),
            )
        });
        stored.or_else(|| self.added.get(name).copied())
    }
}

/// The first column holds the time, whatever a field is called.
const fn holds_values(role: Role, position: usize) -> bool {
    position > 0 || matches!(role, Role::Tag)
}
