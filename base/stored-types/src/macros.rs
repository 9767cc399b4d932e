//! Field-by-field conversions. Fields and variants are matched by name, and leaving one out is a compile error.

/// Maps a live struct to a message: `message!(Live = pb::Message { field, .. })`. With `or default` after the braces,
/// a missing field of this type reads as the default, and the default is not written.
#[macro_export]
macro_rules! message {
    ($live:ty = $pb:ident::$message:ident { $($field:ident),* $(,)? }) => {
        $crate::required!($live = $pb::$message);
        $crate::message!($live = $pb::$message { $($field),* } fields);
    };
    ($live:ty = $pb:ident::$message:ident { $($field:ident),* $(,)? } or default) => {
        $crate::message!($live = $pb::$message { $($field),* } fields);

        impl $crate::ToStored<Option<$pb::$message>> for $live {
            fn to_stored(&self) -> Option<$pb::$message> {
                (*self != Self::default()).then(|| $crate::ToStored::to_stored(self))
            }
        }

        impl $crate::FromStored<Option<$pb::$message>> for $live {
            fn from_stored(stored: Option<$pb::$message>) -> model::Result<Self> {
                stored.map_or_else(|| Ok(Self::default()), $crate::FromStored::from_stored)
            }
        }
    };
    ($live:ty = $pb:ident::$message:ident { $($field:ident),* } fields) => {
        impl $crate::ToStored<$pb::$message> for $live {
            fn to_stored(&self) -> $pb::$message {
                $pb::$message { $($field: $crate::ToStored::to_stored(&self.$field)),* }
            }
        }

        impl $crate::FromStored<$pb::$message> for $live {
            fn from_stored(stored: $pb::$message) -> model::Result<Self> {
                Ok(Self { $($field: $crate::FromStored::from_stored(stored.$field)?),* })
            }
        }
    };
}

/// Maps a live enum to a message with a `oneof kind`:
/// `oneof!(Live = pb::Message in message { Unit {}, Tuple(value), Struct { field, .. } })`.
/// A variant with braces has a nested message of the same name.
#[macro_export]
macro_rules! oneof {
    ($live:ty = $pb:ident::$message:ident in $nested:ident {
        $($variant:ident $(($value:ident))? $({ $($field:ident),* })?),* $(,)?
    }) => {
        $crate::required!($live = $pb::$message);

        impl $crate::ToStored<$pb::$message> for $live {
            fn to_stored(&self) -> $pb::$message {
                let kind = match self {$(
                    Self::$variant $(($value))? $({ $($field),* })? => $pb::$nested::Kind::$variant(
                        $($crate::ToStored::to_stored($value))?
                        $($pb::$nested::$variant { $($field: $crate::ToStored::to_stored($field)),* })?
                    ),
                )*};
                $pb::$message { kind: Some(kind) }
            }
        }

        impl $crate::FromStored<$pb::$message> for $live {
            fn from_stored(stored: $pb::$message) -> model::Result<Self> {
                let unknown = || $crate::invalid(concat!("unknown kind of ", stringify!($message)));
                Ok(match stored.kind.ok_or_else(unknown)? {$(
                    $pb::$nested::Kind::$variant($($value)? $($pb::$nested::$variant { $($field),* })?) => {
                        Self::$variant
                            $(($crate::FromStored::from_stored($value)?))?
                            $({ $($field: $crate::FromStored::from_stored($field)?),* })?
                    }
                )*})
            }
        }
    };
}

/// Maps a live enum without data to a Protocol Buffers enum: `enumeration!(Live = pb::Enum { Variant, .. })`.
#[macro_export]
macro_rules! enumeration {
    ($live:ty = $pb:ident::$name:ident { $($variant:ident),* $(,)? }) => {
        impl $crate::ToStored<i32> for $live {
            fn to_stored(&self) -> i32 {
                match self {
                    $(Self::$variant => $pb::$name::$variant.into(),)*
                }
            }
        }

        impl $crate::FromStored<i32> for $live {
            fn from_stored(stored: i32) -> model::Result<Self> {
                match $pb::$name::try_from(stored) {
                    $(Ok($pb::$name::$variant) => Ok(Self::$variant),)*
                    _ => Err($crate::invalid(format_args!("unknown {} {stored}", stringify!($name)))),
                }
            }
        }
    };
}

/// Lets a live type be a required field. prost wraps every field of a message type in `Option`.
#[macro_export]
macro_rules! required {
    ($live:ty = $message:ty) => {
        impl $crate::ToStored<Option<$message>> for $live {
            fn to_stored(&self) -> Option<$message> {
                Some($crate::ToStored::to_stored(self))
            }
        }

        impl $crate::FromStored<Option<$message>> for $live {
            fn from_stored(stored: Option<$message>) -> model::Result<Self> {
                let missing = || $crate::invalid(concat!("missing ", stringify!($message)));
                $crate::FromStored::from_stored(stored.ok_or_else(missing)?)
            }
        }
    };
}

/// Declares a type of format 1 and its conversion to the live type. `with { field: value }` after a struct or a struct
/// variant supplies the live fields that format 1 does not have.
#[macro_export]
macro_rules! frozen {
    ($(#[$attribute:meta])* struct $name:ident => $live:ty {
        $($field:ident: $type:ty),* $(,)?
    } $(with { $($added:tt)* })?) => {
        #[doc = concat!("Format 1 of `", stringify!($live), "`.")]
        #[derive(Debug, serde::Deserialize)]
        $(#[$attribute])*
        pub struct $name {
            $($field: $type),*
        }

        impl $crate::FromStored<$name> for $live {
            fn from_stored(stored: $name) -> model::Result<Self> {
                Ok(Self { $($field: $crate::FromStored::from_stored(stored.$field)?,)* $($($added)*)? })
            }
        }
    };
    (enum $name:ident => $live:ty {$(
        $variant:ident
        $(($value:ident: $inner:ty))?
        $({ $($field:ident: $type:ty),* $(,)? } $(with { $($added:tt)* })?)?
    ),* $(,)?}) => {
        #[doc = concat!("Format 1 of `", stringify!($live), "`.")]
        #[derive(Debug, serde::Deserialize)]
        #[allow(missing_docs, reason = "the live type documents the variants")]
        pub enum $name {
            $($variant $(($inner))? $({ $($field: $type),* })?),*
        }

        impl $crate::FromStored<$name> for $live {
            fn from_stored(stored: $name) -> model::Result<Self> {
                Ok(match stored {$(
                    $name::$variant $(($value))? $({ $($field),* })? => Self::$variant
                        $(($crate::FromStored::from_stored($value)?))?
                        $({ $($field: $crate::FromStored::from_stored($field)?,)* $($($added)*)? })?,
                )*})
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use crate::pb::common as pb;
    use crate::{FromStored, ToStored, v1};

    #[test]
    fn format_1_is_read_after_live_types_gain_and_reorder_fields() {
        #[derive(Debug, PartialEq)]
        struct Live {
            added: u8,
            shape: Shape,
            id: u64,
        }
        #[derive(Debug, PartialEq)]
        enum Shape {
            Circle { filled: bool, radius: u32 },
            Point,
        }
        frozen!(struct Old => Live { id: u64, shape: OldShape } with { added: 9 });
        frozen!(enum OldShape => Shape { Point, Circle { radius: u32 } with { filled: true } });

        let expected = Live { added: 9, shape: Shape::Circle { filled: true, radius: 3 }, id: 7 };
        assert_eq!(v1::decode::<Old, Live>(&[7, 1, 3]).unwrap(), expected);
        assert!(v1::decode::<Old, Live>(&[7, 1, 3, 0]).is_err());
    }

    #[test]
    fn missing_unknown_and_out_of_range_values_are_rejected() {
        let valid: pb::DatabaseOptions = model::DatabaseOptions::default().to_stored();
        for (stored, cause) in [
            (pb::DatabaseOptions { wal: None, ..valid.clone() }, "missing"),
            (pb::DatabaseOptions { precision: 0, ..valid.clone() }, "unknown Precision 0"),
            (pb::DatabaseOptions { precision: 99, ..valid.clone() }, "unknown Precision 99"),
            (pb::DatabaseOptions { replica: 256, ..valid }, "256 is out of range"),
        ] {
            let error = model::DatabaseOptions::from_stored(stored).unwrap_err();
            assert!(error.message().contains(cause), "{error}");
        }
        assert!(model::Value::from_stored(pb::Value { kind: None }).is_err());
    }
}
