//! The conversion traits, implemented for numbers, ids and containers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;

use model::{Code, Error, Result};

/// A live type that is written as the storage type `S`.
pub trait ToStored<S> {
    /// Converts to the storage type.
    fn to_stored(&self) -> S;
}

/// A live type that is read from the storage type `S`.
pub trait FromStored<S>: Sized {
    /// Converts from the storage type.
    ///
    /// # Errors
    /// [`Code::Damaged`] if a required field is missing or a number is out of range.
    fn from_stored(stored: S) -> Result<Self>;
}

/// The error for a stored value that cannot be decoded or converted.
pub fn invalid(cause: impl Display) -> Error {
    Error::text(Code::Damaged, format!("invalid stored value: {cause}"))
}

/// Types that are stored as they are.
macro_rules! unchanged {
    ($($type:ty),*) => {$(
        impl ToStored<$type> for $type {
            fn to_stored(&self) -> $type {
                self.to_owned()
            }
        }

        impl FromStored<$type> for $type {
            fn from_stored(stored: $type) -> Result<Self> {
                Ok(stored)
            }
        }
    )*};
}
unchanged!(bool, u8, u16, u32, u64, i16, i64, f32, f64, String, [u64; 3]);

/// Protocol Buffers has no integers narrower than 32 bits.
macro_rules! widened {
    ($($live:ty => $stored:ty),*) => {$(
        impl ToStored<$stored> for $live {
            fn to_stored(&self) -> $stored {
                (*self).into()
            }
        }

        impl FromStored<$stored> for $live {
            fn from_stored(stored: $stored) -> Result<Self> {
                Self::try_from(stored).map_err(|_| invalid(format_args!("{stored} is out of range")))
            }
        }
    )*};
}
widened!(u8 => u32, u16 => u32, i16 => i32);

/// Ids are stored as plain numbers.
macro_rules! ids {
    ($($id:ident => $stored:ty),*) => {$(
        impl ToStored<$stored> for model::$id {
            fn to_stored(&self) -> $stored {
                self.0.to_stored()
            }
        }

        impl FromStored<$stored> for model::$id {
            fn from_stored(stored: $stored) -> Result<Self> {
                FromStored::from_stored(stored).map(Self)
            }
        }
    )*};
}
ids! {
    ColumnId => u16, ColumnId => u32, ConsumerId => u64, DatabaseId => u32, DnodeId => u32, Epoch => u64,
    SchemaVersion => u32, TableUid => u64, TopicId => u64, Version => u64, VgroupId => u32
}

impl ToStored<String> for SocketAddr {
    fn to_stored(&self) -> String {
        self.to_string()
    }
}

impl FromStored<String> for SocketAddr {
    fn from_stored(stored: String) -> Result<Self> {
        stored.parse().map_err(invalid)
    }
}

impl<S, T: ToStored<S>> ToStored<Option<S>> for Option<T> {
    fn to_stored(&self) -> Option<S> {
        self.as_ref().map(T::to_stored)
    }
}

impl<S, T: FromStored<S>> FromStored<Option<S>> for Option<T> {
    fn from_stored(stored: Option<S>) -> Result<Self> {
        stored.map(T::from_stored).transpose()
    }
}

impl<S, T: ToStored<S>> ToStored<S> for Arc<T> {
    fn to_stored(&self) -> S {
        T::to_stored(self)
    }
}

impl<S, T: FromStored<S>> FromStored<S> for Arc<T> {
    fn from_stored(stored: S) -> Result<Self> {
        T::from_stored(stored).map(Self::new)
    }
}

impl<S, T: ToStored<S>> ToStored<Box<S>> for Box<T> {
    fn to_stored(&self) -> Box<S> {
        Box::new(T::to_stored(self))
    }
}

impl<S, T: FromStored<S>> FromStored<Box<S>> for Box<T> {
    fn from_stored(stored: Box<S>) -> Result<Self> {
        T::from_stored(*stored).map(Self::new)
    }
}

impl<S, T: ToStored<S>> ToStored<Vec<S>> for Vec<T> {
    fn to_stored(&self) -> Vec<S> {
        self.iter().map(T::to_stored).collect()
    }
}

impl<S, T: FromStored<S>> FromStored<Vec<S>> for Vec<T> {
    fn from_stored(stored: Vec<S>) -> Result<Self> {
        stored.into_iter().map(T::from_stored).collect()
    }
}

impl<S, T: ToStored<S>> ToStored<Vec<S>> for Arc<[T]> {
    fn to_stored(&self) -> Vec<S> {
        self.iter().map(T::to_stored).collect()
    }
}

impl<S, T: FromStored<S>> FromStored<Vec<S>> for Arc<[T]> {
    fn from_stored(stored: Vec<S>) -> Result<Self> {
        stored.into_iter().map(T::from_stored).collect()
    }
}

impl<S, T: ToStored<S>> ToStored<Vec<S>> for BTreeSet<T> {
    fn to_stored(&self) -> Vec<S> {
        self.iter().map(T::to_stored).collect()
    }
}

impl<S, T: FromStored<S> + Ord> FromStored<Vec<S>> for BTreeSet<T> {
    fn from_stored(stored: Vec<S>) -> Result<Self> {
        stored.into_iter().map(T::from_stored).collect()
    }
}

impl<SK: Ord, SV, K: ToStored<SK>, V: ToStored<SV>> ToStored<BTreeMap<SK, SV>> for BTreeMap<K, V> {
    fn to_stored(&self) -> BTreeMap<SK, SV> {
        self.iter().map(|(key, value)| (key.to_stored(), value.to_stored())).collect()
    }
}

impl<SK, SV, K: FromStored<SK> + Ord, V: FromStored<SV>> FromStored<BTreeMap<SK, SV>> for BTreeMap<K, V> {
    fn from_stored(stored: BTreeMap<SK, SV>) -> Result<Self> {
        stored.into_iter().map(|(key, value)| Ok((K::from_stored(key)?, V::from_stored(value)?))).collect()
    }
}
