//! Circles and polygons on the earth, for the geofencing nodes and for scripts.

mod polygons;

use model::fields::Fields;
use model::{Code, Error, Result};

pub(crate) use self::polygons::Polygons;
use self::polygons::Position;

const EARTH_RADIUS_M: f64 = 6_371_008.771_4;
const METERS_PER_UNIT: [(&str, f64); 5] = [
    ("METER", 1.0),
    ("KILOMETER", 1_000.0),
    ("FOOT", 0.3048),
    ("MILE", 1_609.344),
    ("NAUTICAL_MILE", 1_852.0),
];
/// The keys of a circle's latitude, longitude, radius and unit in the JSON of an attribute.
const ATTRIBUTE_KEYS: [&str; 4] = ["latitude", "longitude", "radius", "radiusUnit"];

pub(crate) enum Perimeter {
    Polygons(Polygons),
    Circle { center: Position, radius_m: f64 },
}

/// Whether a position is within the circle or the polygons that `json` describes.
pub(crate) fn is_inside(latitude: f64, longitude: f64, json: &str, is_circle: bool) -> Result<bool> {
    Ok(Perimeter::parse("perimeter", json, is_circle)?.contains((latitude, longitude)))
}

impl Perimeter {
    pub(crate) fn parse(path: &str, json: &str, is_circle: bool) -> Result<Self> {
        if is_circle {
            return Self::circle(&mut Fields::parse(Code::NodeFailed, path, json)?, ATTRIBUTE_KEYS);
        }
        Polygons::parse(json)
            .map(Self::Polygons)
            .map_err(|problem| Error::with(Code::NodeFailed, format_args!("{path} {problem}")))
    }

    pub(crate) fn circle(
        fields: &mut Fields,
        [latitude, longitude, radius, unit]: [&str; 4],
    ) -> Result<Self> {
        let unit_m = fields.choice(unit, &METERS_PER_UNIT)?.unwrap_or(1.0);
        let mut number = |key, min: f64, max: f64| {
            let number = fields.number(key)?.filter(|number| (min..=max).contains(number));
            number.ok_or_else(|| fields.invalid(key, format_args!("must be a number from {min} to {max}")))
        };
        let center = (number(latitude, -90.0, 90.0)?, number(longitude, -180.0, 180.0)?);
        Ok(Self::Circle { center, radius_m: number(radius, 0.0, 1e9)? * unit_m })
    }

    pub(crate) fn contains(&self, position: Position) -> bool {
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
