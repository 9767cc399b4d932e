//! Fills in the placeholders of a template.

use std::borrow::Cow;

use ingest::Datum;
use ingest::messages::MESSAGE_BYTES_MAX;
use model::path::{SEPARATOR, WHOLE};
use model::template;

use super::envelope::{Envelope, Variable};
use super::payload::Record;

/// Most joined values fit this, and so take one allocation.
const JOINED_BYTES: usize = 32;

/// A parsed template. No two literals are adjacent.
pub(super) struct Template(pub Vec<Piece>);

pub(super) enum Piece {
    Literal(String),
    /// `${name}`
    Variable(String, Variable),
    /// `$[path]`
    Field(String),
}

/// The placeholder that has no value.
pub(super) struct Missing<'a>(pub &'a str);

/// The values of the placeholders for one record.
pub(super) struct Scope<'a, 'b> {
    pub message: Envelope<'a>,
    pub record: &'a Record<'a>,
    /// The size of all values of the message so far. Beyond the limit, every placeholder is missing.
    pub bytes: &'b mut usize,
}

impl Template {
    /// `text` was validated at creation.
    pub fn new(text: &str) -> Self {
        let pieces = template::parse(text).unwrap_or_default().into_iter().map(|piece| match piece {
            template::Piece::Literal(text) => Piece::Literal(text),
            template::Piece::Variable(name) => {
                let variable = Variable::new(&name);
                Piece::Variable(name, variable)
            }
            template::Piece::Field(path) => Piece::Field(path),
        });
        Self(pieces.collect())
    }

    /// A template that is one placeholder keeps the value's type.
    pub fn value<'a>(&'a self, scope: &mut Scope<'a, '_>) -> Result<Datum<'a>, Missing<'a>> {
        match self.0.as_slice() {
            [only] => scope.value(only).ok_or_else(|| Missing(only.text())),
            _ => self.join(scope, &mut |_| {}).map(|text| Datum::Untyped(text.into())),
        }
    }

    /// A template that is one piece of text allocates nothing.
    pub fn text<'a>(&'a self, scope: &mut Scope<'a, '_>) -> Result<Cow<'a, str>, Missing<'a>> {
        let [only] = self.0.as_slice() else { return self.join(scope, &mut |_| {}).map(Cow::Owned) };
        let text = scope.value(only).and_then(|value| match value {
            Datum::Text(text) | Datum::Untyped(text) | Datum::Label(text) => Some(text),
            other => other.text().map(|text| text.to_owned().into()),
        });
        text.ok_or_else(|| Missing(only.text()))
    }

    /// Calls `on_end` with the offset behind each piece.
    pub fn join<'a>(
        &'a self,
        scope: &mut Scope<'a, '_>,
        on_end: &mut dyn FnMut(usize),
    ) -> Result<String, Missing<'a>> {
        let mut joined = String::with_capacity(JOINED_BYTES);
        for piece in &self.0 {
            let value = scope.value(piece);
            joined.push_str(value.as_ref().and_then(Datum::text).ok_or_else(|| Missing(piece.text()))?);
            on_end(joined.len());
        }
        Ok(joined)
    }

    /// The path, if the template is nothing else.
    pub fn only_field(&self) -> Option<&str> {
        match self.0.as_slice() {
            [Piece::Field(path)] => Some(path),
            _ => None,
        }
    }

    pub fn placeholders(&self) -> impl Iterator<Item = &Piece> {
        self.0.iter().filter(|piece| !piece.is_literal())
    }

    /// Whether its value tells that of the placeholder `part`. Several joined values could be divided in different ways.
    pub fn holds(&self, part: &Piece) -> bool {
        let mut placeholders = self.placeholders();
        match (placeholders.next(), placeholders.next(), part) {
            (Some(Piece::Variable(_, Variable::Topic)), None, Piece::Variable(_, Variable::Level(_))) => true,
            (Some(only), None, _) => only.is_same_as(part),
            _ => false,
        }
    }

    /// Whether it can name something in a document that is an array.
    pub fn reads_an_array(&self) -> bool {
        let has_index =
            |path: &str| path.split(SEPARATOR).next().is_some_and(|key| key.parse::<usize>().is_ok());
        self.0.iter().any(|piece| matches!(piece, Piece::Field(path) if path == WHOLE || has_index(path)))
    }

    /// Whether it joins several pieces, and `record` has a value for one of them.
    pub fn joins_a_value_of(&self, record: &Record<'_>) -> bool {
        let is_found = |piece: &Piece| matches!(piece, Piece::Field(path) if record.field(path).is_some());
        self.0.len() > 1 && self.0.iter().any(is_found)
    }
}

impl Piece {
    /// A literal, or what is between the brackets of a placeholder.
    pub fn text(&self) -> &str {
        match self {
            Self::Literal(text) | Self::Variable(text, _) | Self::Field(text) => text,
        }
    }

    pub const fn is_literal(&self) -> bool {
        matches!(self, Self::Literal(_))
    }

    pub fn is_same_as(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other) && self.text() == other.text()
    }
}

impl<'a> Scope<'a, '_> {
    pub fn is_full(&self) -> bool {
        *self.bytes > MESSAGE_BYTES_MAX
    }

    pub fn count(&mut self, value: &Datum<'_>) {
        *self.bytes += size_of::<Datum<'_>>() + value.text().map_or(0, str::len);
    }

    fn value(&mut self, piece: &'a Piece) -> Option<Datum<'a>> {
        let (message, record) = (self.message, self.record);
        let value = match piece {
            _ if self.is_full() => return None,
            Piece::Literal(text) => Datum::Untyped(text.into()),
            Piece::Variable(_, variable) => message.value(variable)?,
            Piece::Field(path) => record.field(path)?,
        };
        self.count(&value);
        Some(value)
    }
}
