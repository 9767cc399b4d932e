//! How a client wants its values written.

use model::Zone;

use crate::errors::{PgError, PgResult};

/// The format of one parameter or result column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Binary,
}

impl Format {
    /// Reads the format code of a message.
    pub fn from_code(code: i16) -> PgResult<Self> {
        match code {
            0 => Ok(Self::Text),
            1 => Ok(Self::Binary),
            _ => Err(PgError::new("22023", format!("unsupported format code: {code}"))
                .hint("use 0 for text or 1 for binary")),
        }
    }

    /// Its code in messages.
    pub fn code(self) -> i16 {
        i16::from(self == Self::Binary)
    }
}

/// The settings of a session that change how values are printed.
#[derive(Clone, Debug)]
pub(crate) struct Style {
    pub zone: Zone,
    /// Above 0, floats have the shortest digits that identify them. Otherwise this is added to 15, or to 6 for `float4`.
    pub extra_float_digits: i8,
}
