//! Decodes well-known binary (WKB) into text and into the shapes that `geo` computes with.

use std::str::FromStr as _;

use geo::{
    Coord, Geometry, LineString, MultiLineString, MultiPoint, MultiPolygon, Point, Polygon, Validation as _,
};
use model::{Error, Result};
use wkt::{Wkt, types};

use super::guarded;

/// Larger coordinates could overflow in the products that intersect two segments.
const COORDINATE_MAX: f64 = 1e100;

/// The well-known text of a value. `None` if the bytes are not WKB.
pub(super) fn text(bytes: &[u8]) -> Option<String> {
    let mut text = String::new();
    guarded(|| wkt::to_wkt::write_geometry(&mut text, &wkb::reader::read_wkb(bytes).ok()?).ok())??;
    Some(text)
}

/// The shape of a value in two dimensions. `None` if it is not valid by the OGC rules.
///
/// # Errors
/// For a geometry collection, whose parts may overlap.
pub(super) fn valid(bytes: &[u8]) -> Result<Option<Geometry>> {
    let Some(text) = text(bytes) else { return Ok(None) };
    // Checked on the text, because the parser recurses into nested collections.
    if text.starts_with("GEOMETRYCOLLECTION") {
        return Err(Error::not_supported("GEOMETRYCOLLECTION in a spatial predicate"));
    }
    let shape = Wkt::<f64>::from_str(&text).ok().as_ref().and_then(convert);
    Ok(shape.filter(|shape| guarded(|| shape.is_valid()) == Some(true)))
}

/// Drops empty parts, so that every shape is a possibly empty list of parts that have coordinates.
fn convert(wkt: &Wkt) -> Option<Geometry> {
    match wkt {
        Wkt::Point(one) => points(std::slice::from_ref(one)),
        Wkt::MultiPoint(many) => points(many.points()),
        Wkt::LineString(one) => lines(std::slice::from_ref(one)),
        Wkt::MultiLineString(many) => lines(many.line_strings()),
        Wkt::Polygon(one) => polygons(std::slice::from_ref(one)),
        Wkt::MultiPolygon(many) => polygons(many.polygons()),
        Wkt::GeometryCollection(_) => None,
    }
}

fn points(parts: &[types::Point]) -> Option<Geometry> {
    let points = parts.iter().filter_map(types::Point::coord).map(|at| coordinate(at).map(Point));
    Some(Geometry::MultiPoint(MultiPoint(points.collect::<Option<_>>()?)))
}

fn lines(parts: &[types::LineString]) -> Option<Geometry> {
    let lines = parts.iter().filter(|part| !part.coords().is_empty()).map(line);
    Some(Geometry::MultiLineString(MultiLineString(lines.collect::<Option<_>>()?)))
}

fn polygons(parts: &[types::Polygon]) -> Option<Geometry> {
    let polygons = parts.iter().filter_map(|part| part.rings().split_first()).map(|(exterior, holes)| {
        Some(Polygon::new(ring(exterior)?, holes.iter().map(ring).collect::<Option<_>>()?))
    });
    Some(Geometry::MultiPolygon(MultiPolygon(polygons.collect::<Option<_>>()?)))
}

/// A closed line around some area.
fn ring(part: &types::LineString) -> Option<LineString> {
    line(part).filter(|ring| ring.is_closed() && geo::Winding::winding_order(ring).is_some())
}

fn line(part: &types::LineString) -> Option<LineString> {
    part.coords().iter().map(coordinate).collect::<Option<_>>().map(LineString)
}

fn coordinate(at: &types::Coord) -> Option<Coord> {
    // Adding zero turns -0 into 0.
    (at.x.abs() <= COORDINATE_MAX && at.y.abs() <= COORDINATE_MAX)
        .then_some(Coord { x: at.x + 0.0, y: at.y + 0.0 })
}
