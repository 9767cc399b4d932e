//! Polygons in the plane of latitude and longitude.

use serde_json::Value;

use crate::json_number;

const POLYGONS_MAX: usize = 100;
/// Comparing two polygons takes quadratic time.
const VERTICES_MAX: usize = 5_000;
const MALFORMED: &str = "must be an array of [latitude, longitude] pairs, or an array of such polygons";

/// Latitude and longitude.
pub(super) type Position = (f64, f64);

/// An area. A polygon that lies within another one is a hole.
pub(crate) struct Polygons(Vec<Ring>);

struct Ring(Vec<Position>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Location {
    Inside,
    Boundary,
    Outside,
}

impl Polygons {
    /// The error continues a sentence that starts with the name of the definition.
    pub(crate) fn parse(json: &str) -> Result<Self, &'static str> {
        let mut rings = Vec::new();
        collect(&json.parse().map_err(|_| MALFORMED)?, &mut rings)?;
        if rings.len() > POLYGONS_MAX || rings.iter().map(|ring| ring.0.len()).sum::<usize>() > VERTICES_MAX {
            return Err("has more than 100 polygons or 5000 vertices");
        }
        Ok(Self(rings))
    }

    /// The outline is outside, except where two polygons touch.
    pub(super) fn contains(&self, point: Position) -> bool {
        let located = self.0.iter().map(|ring| (ring, ring.locate(point)));
        let around = Vec::from_iter(located.filter(|(_, location)| *location != Location::Outside));
        match around.as_slice() {
            [] => false,
            [(_, location)] => *location == Location::Inside,
            _ => !around.iter().any(|(hole, _)| around.iter().any(|(outer, _)| hole.is_within(outer))),
        }
    }
}

/// The JSON parser bounds the depth.
fn collect(value: &Value, rings: &mut Vec<Ring>) -> Result<(), &'static str> {
    let items = value.as_array().ok_or(MALFORMED)?;
    if items.first().ok_or(MALFORMED)?.get(0).is_some_and(Value::is_array) {
        return items.iter().try_for_each(|item| collect(item, rings));
    }
    let vertex = |pair: &Value| Some((json_number::parse(pair.get(0)?)?, json_number::parse(pair.get(1)?)?));
    let vertices = items.iter().map(vertex).collect::<Option<Vec<_>>>().ok_or(MALFORMED)?;
    rings.push(Ring(match *vertices.as_slice() {
        [_] => return Err("has a polygon with one vertex"),
        // The opposite corners of a rectangle.
        [a, c] => vec![a, (a.0, c.1), c, (c.0, a.1)],
        _ => vertices,
    }));
    Ok(())
}

impl Ring {
    fn edges(&self) -> impl Iterator<Item = (Position, Position)> {
        self.0.iter().copied().zip(self.0.iter().copied().cycle().skip(1))
    }

    /// Counts the edges that a ray from the point crosses.
    fn locate(&self, point: Position) -> Location {
        let is_between = |a: f64, b: f64, value| (a.min(b)..=a.max(b)).contains(&value);
        let mut is_inside = false;
        for (a, b) in self.edges() {
            let side = side(a, b, point);
            if side == 0.0 && is_between(a.0, b.0, point.0) && is_between(a.1, b.1, point.1) {
                return Location::Boundary;
            }
            is_inside ^= (a.1 > point.1) != (b.1 > point.1) && (side > 0.0) == (b.1 > a.1);
        }
        if is_inside { Location::Inside } else { Location::Outside }
    }

    fn is_within(&self, outer: &Self) -> bool {
        let separates = |(a, b), (c, d)| side(a, b, c) * side(a, b, d) < 0.0;
        self.0 != outer.0
            && self.0.iter().all(|vertex| outer.locate(*vertex) != Location::Outside)
            && !self
                .edges()
                .any(|own| outer.edges().any(|other| separates(own, other) && separates(other, own)))
    }
}

/// Positive if the point is to the left of the line from `a` to `b`, and zero if it is on it.
fn side(a: Position, b: Position, point: Position) -> f64 {
    (b.0 - a.0) * (point.1 - a.1) - (b.1 - a.1) * (point.0 - a.0)
}
