//! Decides whether the position in a message is within a perimeter.

use model::fields::Fields;
use model::rules::Message;
use model::{Code, Result};
use serde_json::{Map, Value};

use super::config::{flag, text_or};
use super::data::{self, failed, into_text};
use super::polygons::{Polygons, Position};

const EARTH_RADIUS_M: f64 = 6_371_008.771_4;
const METERS_PER_UNIT: [(&str, f64); 5] = [
    ("METER", 1.0),
    ("KILOMETER", 1_000.0),
    ("FOOT", 0.3048),
    ("MILE", 1_609.344),
    ("NAUTICAL_MILE", 1_852.0),
];
/// The keys of a circle's latitude, longitude, radius and unit in a configuration.
const CONFIG_KEYS: [&str; 4] = ["centerLatitude", "centerLongitude", "range", "rangeUnit"];
/// The same keys in the JSON of an attribute.
const ATTRIBUTE_KEYS: [&str; 4] = ["latitude", "longitude", "radius", "radiusUnit"];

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

enum Perimeter {
    Polygons(Polygons),
    Circle { center: Position, radius_m: f64 },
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
            Source::Metadata { key, is_circle } => Perimeter::of_metadata(message, key, *is_circle)?,
            Source::UnnamedMetadata if has("perimeter") => {
                Perimeter::of_metadata(message, "perimeter", false)?
            }
            Source::UnnamedMetadata if has("centerLatitude") => {
                let pairs = message.metadata.iter().map(|(key, value)| (key.to_owned(), value.into()));
                let mut fields = Fields::new(Code::NodeFailed, "metadata".to_owned(), pairs.collect());
                Perimeter::circle(&mut fields, CONFIG_KEYS)?
            }
            Source::UnnamedMetadata => {
                let is_circle =
                    message.metadata.get("ss_perimeter").is_some_and(|json| json.starts_with('{'));
                Perimeter::of_metadata(message, "ss_perimeter", is_circle)?
            }
        };
        Ok(perimeter.contains(position))
    }
}

/// Whether a position is within the circle or the polygons that `json` describes.
pub(crate) fn is_inside(latitude: f64, longitude: f64, json: &str, is_circle: bool) -> Result<bool> {
    Ok(Perimeter::parse("perimeter", json, is_circle)?.contains((latitude, longitude)))
}

fn coordinate(message: &Message, members: &Map<String, Value>, key: &str, max: f64) -> Result<f64> {
    let value = members.get(key).filter(|value| !value.is_null()).cloned();
    let value = value.or_else(|| message.metadata.get(key).map(Value::from));
    let value = value.ok_or_else(|| failed(format_args!("a coordinate is missing: key={key}")))?;
    let degrees = data::number(&value).filter(|degrees| degrees.abs() <= max);
    degrees
        .ok_or_else(|| failed(format_args!("a coordinate must be a number from -{max} to {max}: key={key}")))
}

impl Perimeter {
    fn of_metadata(message: &Message, key: &str, is_circle: bool) -> Result<Self> {
        let json = message.metadata.get(key).filter(|json| !json.is_empty()).ok_or_else(|| {
            failed(format_args!("the perimeter is missing from the metadata: key={key}"))
                .hint("fetch it with an originator attributes node")
        })?;
        Self::parse(&format!("metadata.{key}"), json, is_circle)
    }

    fn parse(path: &str, json: &str, is_circle: bool) -> Result<Self> {
        if is_circle {
            return Self::circle(&mut Fields::parse(Code::NodeFailed, path, json)?, ATTRIBUTE_KEYS);
        }
        Polygons::parse(json).map(Self::Polygons).map_err(|problem| failed(format_args!("{path} {problem}")))
    }

    fn circle(fields: &mut Fields, [latitude, longitude, radius, unit]: [&str; 4]) -> Result<Self> {
        let unit_m = fields.choice(unit, &METERS_PER_UNIT)?.unwrap_or(1.0);
        let mut number = |key, min: f64, max: f64| {
            let number = fields.number(key)?.filter(|number| (min..=max).contains(number));
            number.ok_or_else(|| fields.invalid(key, format_args!("must be a number from {min} to {max}")))
        };
        let center = (number(latitude, -90.0, 90.0)?, number(longitude, -180.0, 180.0)?);
        Ok(Self::Circle { center, radius_m: number(radius, 0.0, 1e9)? * unit_m })
    }

    fn contains(&self, position: Position) -> bool {
        match self {
            Self::Polygons(polygons) => polygons.contains(position),
            Self::Circle { center, radius_m } => distance_m(*center, position) < *radius_m,
        }
    }
}

/// The haversine formula.
fn distance_m(a: Position, b: Position) -> f64 {
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let angle = haversine(b.0 - a.0) + a.0.to_radians().cos() * b.0.to_radians().cos() * haversine(b.1 - a.1);
    2.0 * EARTH_RADIUS_M * angle.sqrt().min(1.0).asin()
}
