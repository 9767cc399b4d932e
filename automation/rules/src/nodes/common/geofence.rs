//! Decides whether the position in a message is within a perimeter.

use model::fields::Fields;
use model::rules::Message;
use model::{Code, Result};
use serde_json::{Map, Value};

use super::config::{flag, text_or};
use super::data::{self, failed, into_text};
use crate::json_number;
use crate::perimeter::{Perimeter, Polygons};

/// The keys of a circle's latitude, longitude, radius and unit in a configuration.
const CONFIG_KEYS: [&str; 4] = ["centerLatitude", "centerLongitude", "range", "rangeUnit"];

pub(crate) struct Geofence {
    latitude_key: String,
    longitude_key: String,
    source: Source,
}

enum Source {
    Fixed(Perimeter),
    Metadata {
        key: String,
        is_circle: bool,
    },
    /// A configuration without `perimeterKeyName`: the metadata `perimeter`, or else [`CONFIG_KEYS`].
    UnnamedMetadata,
}

impl Geofence {
    pub(crate) fn read(config: &mut Fields) -> Result<Self> {
        let is_circle =
            config.choice("perimeterType", &[("POLYGON", false), ("CIRCLE", true)])?.unwrap_or(false);
        let key = config.text("perimeterKeyName")?;
        let source = if flag(config, "fetchPerimeterInfoFromMessageMetadata", true)? {
            key.map_or(Source::UnnamedMetadata, |key| Source::Metadata { key, is_circle })
        } else if is_circle {
            Source::Fixed(Perimeter::circle(config, CONFIG_KEYS)?)
        } else {
            let key = "polygonsDefinition";
            let json = config.value(key).map(into_text).ok_or_else(|| config.invalid(key, "is required"))?;
            Source::Fixed(Perimeter::Polygons(
                Polygons::parse(&json).map_err(|why| config.invalid(key, why))?,
            ))
        };
        config.ignore(&CONFIG_KEYS);
        config.ignore(&["polygonsDefinition"]);
        let latitude_key = text_or(config, "latitudeKeyName", "latitude")?;
        Ok(Self { latitude_key, longitude_key: text_or(config, "longitudeKeyName", "longitude")?, source })
    }

    pub(crate) fn contains(&self, message: &Message) -> Result<bool> {
        let members = data::object(message)?;
        let latitude = coordinate(message, &members, &self.latitude_key, 90.0)?;
        let position = (latitude, coordinate(message, &members, &self.longitude_key, 180.0)?);
        let has = |key| message.metadata.get(key).is_some_and(|value| !value.is_empty());
        let perimeter = match &self.source {
            Source::Fixed(perimeter) => return Ok(perimeter.contains(position)),
            Source::Metadata { key, is_circle } => perimeter_of(message, key, *is_circle)?,
            Source::UnnamedMetadata if has("perimeter") => perimeter_of(message, "perimeter", false)?,
            Source::UnnamedMetadata if has("centerLatitude") => {
                let pairs = message.metadata.iter().map(|(key, value)| (key.to_owned(), value.into()));
                let mut fields = Fields::new(Code::NodeFailed, "metadata".to_owned(), pairs.collect());
                Perimeter::circle(&mut fields, CONFIG_KEYS)?
            }
            Source::UnnamedMetadata => {
                let is_circle =
                    message.metadata.get("ss_perimeter").is_some_and(|json| json.starts_with('{'));
                perimeter_of(message, "ss_perimeter", is_circle)?
            }
        };
        Ok(perimeter.contains(position))
    }
}

fn coordinate(message: &Message, members: &Map<String, Value>, key: &str, max: f64) -> Result<f64> {
    let value = members.get(key).filter(|value| !value.is_null()).cloned();
    let value = value.or_else(|| message.metadata.get(key).map(Value::from));
    let value = value.ok_or_else(|| failed(format_args!("a coordinate is missing: key={key}")))?;
    let degrees = json_number::parse(&value).filter(|degrees| degrees.abs() <= max);
    degrees
        .ok_or_else(|| failed(format_args!("a coordinate must be a number from -{max} to {max}: key={key}")))
}

fn perimeter_of(message: &Message, key: &str, is_circle: bool) -> Result<Perimeter> {
    let json = message.metadata.get(key).filter(|json| !json.is_empty()).ok_or_else(|| {
        failed(format_args!("the perimeter is missing from the metadata: key={key}"))
            .hint("fetch it with an originator attributes node")
    })?;
    Perimeter::parse(&format!("metadata.{key}"), json, is_circle)
}
