//! Conversions of the fields of the MQTT catalog.

use std::num::NonZeroU32;
use std::sync::Arc;

use model::Result;
use model::mqtt::Filter;

use crate::pb::mnode::NamedText;
use crate::{FromStored, ToStored, invalid};

impl ToStored<String> for Filter {
    fn to_stored(&self) -> String {
        self.as_str().to_owned()
    }
}

impl FromStored<String> for Filter {
    fn from_stored(stored: String) -> Result<Self> {
        Self::try_from(stored).map_err(invalid)
    }
}

impl ToStored<Vec<u8>> for [u8; 32] {
    fn to_stored(&self) -> Vec<u8> {
        self.to_vec()
    }
}

impl FromStored<Vec<u8>> for [u8; 32] {
    fn from_stored(stored: Vec<u8>) -> Result<Self> {
        stored.try_into().map_err(|_| invalid("a token hash must have 32 bytes"))
    }
}

impl ToStored<NamedText> for (String, String) {
    fn to_stored(&self) -> NamedText {
        NamedText { name: self.0.clone(), text: self.1.clone() }
    }
}

impl FromStored<NamedText> for (String, String) {
    fn from_stored(stored: NamedText) -> Result<Self> {
        Ok((stored.name, stored.text))
    }
}

impl ToStored<String> for Arc<str> {
    fn to_stored(&self) -> String {
        String::from(&**self)
    }
}

impl FromStored<String> for Arc<str> {
    fn from_stored(stored: String) -> Result<Self> {
        Ok(stored.into())
    }
}

impl ToStored<u32> for NonZeroU32 {
    fn to_stored(&self) -> u32 {
        self.get()
    }
}

impl FromStored<u32> for NonZeroU32 {
    fn from_stored(stored: u32) -> Result<Self> {
        Self::new(stored).ok_or_else(|| invalid("0 is out of range"))
    }
}
