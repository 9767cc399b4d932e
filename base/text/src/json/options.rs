//! The options of the JSON encoder, and the combinations that the product's outputs use.

use model::Zone;

/// Writes values as JSON. A DECIMAL is always a string, so that no receiver rounds it.
#[derive(Clone, Copy, Debug)]
pub struct Encoder {
    /// The form of a TIMESTAMP.
    pub time: Time,
    /// The form of VARBINARY, GEOMETRY and BLOB.
    pub binary: Binary,
    /// The form of a finite FLOAT or DOUBLE.
    pub floats: Floats,
    /// The form of NaN and the infinities, for which JSON has no number.
    pub non_finite: NonFinite,
    /// The texts that are embedded as JSON.
    pub documents: Documents,
}

impl Encoder {
    /// For the payloads of sinks and the messages of rule chains.
    pub const SINK: Self = Self {
        time: Time::Ticks,
        binary: Binary::Base64,
        floats: Floats::SerdeJson,
        non_finite: NonFinite::Null,
        documents: Documents::JsonColumns,
    };

    /// For the attributes and the latest telemetry of a device. It is the inverse of storing a JSON value.
    pub const ATTRIBUTES: Self = Self {
        time: Time::Milliseconds,
        binary: Binary::PrefixedHex,
        floats: Floats::Plain,
        non_finite: NonFinite::Null,
        documents: Documents::ObjectsAndArrays,
    };

    /// For the rows of a topic, as MQTT subscribers and Kafka consumers receive them.
    pub const TOPIC: Self = Self::rest(Zone::UTC);

    /// For the REST API and the console.
    #[must_use]
    pub const fn rest(zone: Zone) -> Self {
        Self {
            time: Time::Rfc3339(zone),
            binary: Binary::Hex,
            floats: Floats::Go,
            non_finite: NonFinite::Null,
            documents: Documents::JsonColumns,
        }
    }

    /// For the command line, whose output `tidemark import` reads back without loss.
    #[must_use]
    pub const fn command_line(zone: Zone) -> Self {
        Self {
            time: Time::Rfc3339(zone),
            binary: Binary::PrefixedHex,
            floats: Floats::Rust,
            non_finite: NonFinite::Text,
            documents: Documents::None,
        }
    }
}

/// The form of a timestamp.
#[derive(Clone, Copy, Debug)]
pub enum Time {
    /// An RFC 3339 string in this zone.
    Rfc3339(Zone),
    /// An integer in the precision of the column.
    Ticks,
    /// An integer of milliseconds, rounded toward zero.
    Milliseconds,
}

/// The form of bytes, which are always a string.
#[derive(Clone, Copy, Debug)]
pub enum Binary {
    /// Lower-case hexadecimal.
    Hex,
    /// `\x` and upper-case hexadecimal, as in SQL.
    PrefixedHex,
    /// Standard Base64 with padding.
    Base64,
}

/// The form of a finite float. Each has the fewest digits that read back as the same value.
#[derive(Clone, Copy, Debug)]
pub enum Floats {
    /// As Go writes it: `3`, with an exponent below 1e-6 and from 1e21.
    Go,
    /// As `serde_json` writes it: `3.0`, with an exponent for small and large values.
    SerdeJson,
    /// As Rust's `Debug` writes it: `3.0`, with an exponent below 1e-4 and from 1e16.
    Rust,
    /// `3`, and never an exponent.
    Plain,
}

/// The form of NaN and the infinities.
#[derive(Clone, Copy, Debug)]
pub enum NonFinite {
    /// `null`.
    Null,
    /// The strings `NaN`, `Infinity` and `-Infinity`.
    Text,
}

/// The texts that are embedded as JSON. Invalid JSON is always a string, so that it cannot break out of its value.
#[derive(Clone, Copy, Debug)]
pub enum Documents {
    /// Every text is a string.
    None,
    /// The values of JSON columns.
    JsonColumns,
    /// Any text that starts with `{` or `[`.
    ObjectsAndArrays,
}
