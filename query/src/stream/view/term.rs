//! A value in the dialect that has its type from standard SQL.
//!
//! The dialect computes in DOUBLE unless an operand is a DECIMAL, and reads `1.5` as a DOUBLE. Standard SQL keeps integers,
//! FLOAT values and such literals as they are, so the text needs casts.

use model::DataType;

/// The dialect keeps at least this scale in a product of decimals.
const PRODUCT_SCALE_MAX: usize = 6;

/// A type of standard SQL, as far as the translation depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    /// It fits a BIGINT.
    Integer,
    /// BIGINT UNSIGNED
    Unsigned,
    Decimal {
        scale: usize,
    },
    Float,
    Double,
    Text,
    Bool,
    Time,
    Other,
}

impl Kind {
    pub(super) fn of(data_type: DataType) -> Self {
        match data_type {
            DataType::UBigInt => Self::Unsigned,
            DataType::Decimal { scale, .. } => Self::Decimal { scale: scale.into() },
            DataType::Float => Self::Float,
            DataType::Double => Self::Double,
            DataType::Bool => Self::Bool,
            DataType::Timestamp => Self::Time,
            _ if data_type.is_integer() => Self::Integer,
            _ if data_type.is_string() => Self::Text,
            _ => Self::Other,
        }
    }

    pub(super) const fn is_integer(self) -> bool {
        matches!(self, Self::Integer | Self::Unsigned)
    }

    pub(super) const fn is_number(self) -> bool {
        self.is_integer() || matches!(self, Self::Decimal { .. } | Self::Float | Self::Double)
    }

    pub(super) const fn of_sum(self) -> Self {
        if matches!(self, Self::Float) { Self::Double } else { self }
    }

    const fn scale(self) -> usize {
        if let Self::Decimal { scale } = self { scale } else { 0 }
    }

    /// The type of a value that is one of the two.
    fn common(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::Null, kind) | (kind, Self::Null) => Some(kind),
            _ if self == other => Some(self),
            (Self::Double, kind) | (kind, Self::Double) if kind.is_number() => Some(Self::Double),
            (Self::Float, Self::Integer) | (Self::Integer, Self::Float) => Some(Self::Float),
            (Self::Integer | Self::Decimal { .. }, Self::Integer | Self::Decimal { .. }) => {
                Some(Self::Decimal { scale: self.scale().max(other.scale()) })
            }
            _ => None,
        }
    }
}

/// A translated value.
#[derive(Clone, Debug)]
pub(super) struct Term {
    /// It needs no parentheses as an operand.
    pub text: String,
    pub kind: Kind,
    /// Whether it is a number as it was written.
    is_literal: bool,
}

impl Term {
    pub(super) const fn new(text: String, kind: Kind) -> Self {
        Self { text, kind, is_literal: false }
    }

    /// As [`Self::new`], for a value that the dialect may have made a DOUBLE.
    pub(super) fn computed(text: String, kind: Kind) -> Self {
        Self::new(if kind == Kind::Float { format!("CAST({text} AS FLOAT)") } else { text }, kind)
    }

    /// `None` unless `text` is a number that both modes can read.
    pub(super) fn number(text: String) -> Option<Self> {
        text.parse::<f64>().ok()?;
        let kind = match text.split_once('.') {
            _ if text.contains(['e', 'E']) => Kind::Double,
            Some((_, fraction)) => Kind::Decimal { scale: fraction.len() },
            None => text.parse::<i64>().ok().map(|_| Kind::Integer)?,
        };
        Some(Self { text, kind, is_literal: true })
    }

    /// The text in which a decimal is a DECIMAL.
    pub(super) fn exact(&self) -> String {
        match self.kind {
            Kind::Decimal { scale } if self.is_literal => {
                let digits = self.text.bytes().filter(u8::is_ascii_digit).count();
                format!("CAST('{}' AS DECIMAL({digits},{scale}))", self.text)
            }
            _ => self.text.clone(),
        }
    }

    /// The text in which a decimal is a DOUBLE.
    fn inexact(&self) -> String {
        match self.kind {
            Kind::Decimal { .. } if !self.is_literal => format!("CAST({} AS DOUBLE)", self.text),
            _ => self.text.clone(),
        }
    }

    /// Whether both modes compare the two alike.
    pub(super) fn is_comparable(&self, other: &Self) -> bool {
        match (self.kind, other.kind) {
            // Standard SQL makes the decimal a FLOAT, and the dialect only a literal.
            (Kind::Float, Kind::Decimal { .. }) => other.is_literal,
            (Kind::Decimal { .. }, Kind::Float) => self.is_literal,
            (Kind::Text, Kind::Text) | (Kind::Bool, Kind::Bool) | (Kind::Time, Kind::Time) => true,
            (own, other) => own.is_number() && other.is_number(),
        }
    }

    /// The texts of the alternatives of CASE or COALESCE, and their common type.
    pub(super) fn unify(terms: &[Self]) -> Option<(Vec<String>, Kind)> {
        let kind = terms.iter().try_fold(Kind::Null, |kind, term| kind.common(term.kind))?;
        let texts = terms.iter().map(|term| if kind == Kind::Double { term.inexact() } else { term.exact() });
        Some((texts.collect(), kind))
    }

    /// `self` with `+`, `-`, `*` or `/` and `other`. The caller refuses a quotient of integers.
    pub(super) fn combine(&self, symbol: char, other: &Self) -> Option<Self> {
        let kinds = [self.kind, other.kind];
        let inexact = || format!("({} {symbol} {})", self.inexact(), other.inexact());
        Some(match kinds {
            _ if !kinds.into_iter().all(Kind::is_number) => return None,
            [Kind::Float, Kind::Float] => Self::computed(inexact(), Kind::Float),
            _ if symbol == '/' || kinds.contains(&Kind::Float) || kinds.contains(&Kind::Double) => {
                Self::new(inexact(), Kind::Double)
            }
            [Kind::Integer, Kind::Integer] => {
                let text =
                    format!("CAST(CAST({} AS DECIMAL(20,0)) {symbol} {} AS BIGINT)", self.text, other.text);
                Self::new(text, Kind::Integer)
            }
            _ if kinds.into_iter().all(Kind::is_integer) => return None,
            _ => {
                let [own, others] = kinds.map(Kind::scale);
                let scale = if symbol == '*' { own + others } else { own.max(others) };
                if scale > PRODUCT_SCALE_MAX.max(own).max(others) {
                    return None;
                }
                Self::new(format!("({} {symbol} {})", self.exact(), other.exact()), Kind::Decimal { scale })
            }
        })
    }
}
