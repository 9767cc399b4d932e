//! Freezes serde types, with everything that is nested in them.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::newer::NEWER;
use super::trace::Trace;
use super::{assert_bytes, assert_lines};

/// Decodes bytes and encodes the value again.
type RoundTrip = fn(&[u8]) -> Result<Vec<u8>, Box<dyn std::error::Error>>;

/// The messages or records of one protocol.
#[derive(Debug)]
pub struct Types {
    trace: Trace,
    samples: Vec<(String, Vec<u8>)>,
    round_trips: BTreeMap<&'static str, RoundTrip>,
}

impl Default for Types {
    fn default() -> Self {
        Self::with_text("a")
    }
}

impl Types {
    /// For types that validate a string. Every string in a sample is `text`.
    #[must_use]
    pub fn with_text(text: &'static str) -> Self {
        let trace = Trace::new(text, NEWER.iter().map(|(name, _)| *name).collect());
        Self { trace, samples: Vec::new(), round_trips: BTreeMap::new() }
    }

    /// Adds a type that is encoded with postcard. `label` says where it is used.
    #[must_use]
    pub fn postcard<T: Serialize + DeserializeOwned>(mut self, label: &'static str) -> Self {
        for value in self.trace.explore::<T>(label, false) {
            self.samples.push((label.to_owned(), postcard::to_vec(&value).unwrap()));
        }
        let round_trip: RoundTrip = |bytes| Ok(postcard::to_vec(&postcard::from_bytes::<T>(bytes)?)?);
        assert!(self.round_trips.insert(label, round_trip).is_none(), "{label} is added twice");
        self
    }

    /// Adds a type that is encoded as JSON. Unlike a postcard type, it can gain fields.
    #[must_use]
    pub fn json<T: DeserializeOwned>(mut self, label: &'static str) -> Self {
        self.trace.explore::<T>(label, true);
        self
    }

    /// Asserts that the names, order and types of all fields and variants are those in the file `name`, and that the
    /// golden bytes of each variant still decode and encode.
    pub fn assert_frozen(self, name: &str) {
        let Self { trace, samples, round_trips } = self;
        assert_lines(name, trace.into_lines());
        if samples.is_empty() {
            return;
        }
        assert_bytes(
            &format!("{name}-bytes"),
            &|| samples.clone(),
            &|label, bytes| match round_trips[label](bytes) {
                Ok(encoded) if encoded == bytes => "ok".to_owned(),
                Ok(encoded) => format!("encodes as {}", hex::encode(encoded)),
                Err(error) => error.to_string(),
            },
        );
    }
}
