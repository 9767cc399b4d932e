//! Puts a Protocol Buffers message into a variant of a postcard enum, so that the variant can gain fields later.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{FromStored, ToStored, v2};

/// A live type that has one message.
pub trait HasMessage: ToStored<Self::Message> + FromStored<Self::Message> {
    /// The generated type.
    type Message: prost::Message + Default;
}

/// Serializes as the bytes of the value's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protobuf<T>(pub T);

impl<T: HasMessage> Serialize for Protobuf<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        v2::encode::<T::Message, T>(&self.0).serialize(serializer)
    }
}

impl<'de, T: HasMessage> Deserialize<'de> for Protobuf<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        v2::decode::<T::Message, T>(&Vec::<u8>::deserialize(deserializer)?)
            .map(Self)
            .map_err(D::Error::custom)
    }
}
