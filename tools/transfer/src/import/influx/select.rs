//! The queries for the points of a measurement.

use model::{Error, Result, Value};
use serde_json::Value as Json;

use super::catalog::{Part, quote};
use super::field::{Field, Kind};
use super::http::{Answer, Influx, TOO_LARGE, unexpected};

/// Times in nanoseconds, with both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub first: i64,
    pub last: i64,
}

impl Span {
    /// The times that InfluxDB accepts.
    pub const ALL: Self = Self { first: i64::MIN + 2, last: i64::MAX - 1 };

    /// All later times. It is empty after the last one.
    pub fn after(time_ns: Option<i64>) -> Self {
        Self { first: time_ns.map_or(Self::ALL.first, |time| time.saturating_add(1)), last: Self::ALL.last }
    }
}

/// A span in pieces that are small enough for a query, the latest first.
struct Pieces(Vec<Span>);

impl Pieces {
    fn new(mut span: Span, cuts_ns: &[i64]) -> Self {
        let mut pieces = Vec::new();
        for &cut in cuts_ns.iter().rev() {
            if span.first < cut && cut <= span.last {
                pieces.push(Span { first: cut, last: span.last });
                span.last = cut - 1;
            }
        }
        pieces.extend((span.first <= span.last).then_some(span));
        Self(pieces)
    }

    /// The earliest one.
    fn pop(&mut self) -> Option<Span> {
        self.0.pop()
    }

    /// Puts back the halves of a piece whose query has failed, if they can avoid the error.
    fn halve(&mut self, piece: Span, error: Error) -> Result<()> {
        if error.code() != TOO_LARGE || piece.first == piece.last {
            return Err(error);
        }
        let middle = piece.first.saturating_add_unsigned(piece.first.abs_diff(piece.last) / 2);
        self.0.extend([Span { first: middle + 1, ..piece }, Span { last: middle, ..piece }]);
        Ok(())
    }
}

/// The values of one series at one time.
pub(super) struct Point {
    pub time_ns: i64,
    /// Each with the position of its field in the [`Part`].
    pub values: Vec<(usize, Value)>,
}

/// Reads one part.
pub(super) struct Reader<'a> {
    source: &'a Influx,
    part: &'a Part,
}

impl<'a> Reader<'a> {
    pub const fn new(source: &'a Influx, part: &'a Part) -> Self {
        Self { source, part }
    }

    /// The rows of each series, for [`Self::points`].
    pub async fn rows(&self, span: Span) -> Result<Answer<'a>> {
        let columns = self.columns();
        self.source.query(&format!("{} GROUP BY *", self.select(&columns, span)), columns.len()).await
    }

    pub fn points(&self, rows: Vec<Vec<Json>>) -> Result<Vec<Point>> {
        let mut points = Vec::with_capacity(rows.len());
        for row in rows {
            let point = point(&self.part.fields, row).ok_or_else(|| self.unexpected("a point"))?;
            if !point.values.is_empty() {
                points.push(point);
            }
        }
        Ok(points)
    }

    /// The time of the first point in `span`.
    pub async fn first_time(&self, span: Span) -> Result<Option<i64>> {
        let (columns, mut pieces) = (self.columns(), Pieces::new(span, &self.part.policy.cuts_ns));
        while let Some(piece) = pieces.pop() {
            match self.first_row(&format!("{} LIMIT 1", self.select(&columns, piece))).await {
                Ok(Some(row)) => {
                    let time = row.first().and_then(Json::as_i64);
                    let time = time.filter(|time| (piece.first..=piece.last).contains(time));
                    return time.map(Some).ok_or_else(|| self.unexpected("a time in the range"));
                }
                Ok(None) => {}
                Err(error) => pieces.halve(piece, error)?,
            }
        }
        Ok(None)
    }

    /// The time of the last value of `field` that can be read as `kind`.
    pub async fn last_time(&self, field: &Field, kind: Kind) -> Result<Option<i64>> {
        for piece in Pieces::new(Span::ALL, &self.part.policy.cuts_ns).0 {
            let query = format!("{} ORDER BY time DESC LIMIT 1", self.select(&[column(field, kind)], piece));
            if let Some(row) = self.first_row(&query).await? {
                return row.first().and_then(Json::as_i64).map(Some).ok_or_else(|| self.unexpected("a time"));
            }
        }
        Ok(None)
    }

    /// The number of each field's values in `span`.
    pub async fn counts(&self, span: Span) -> Result<Vec<u64>> {
        let (mut columns, mut owners) = (Vec::new(), Vec::new());
        for (at, field) in self.part.fields.iter().enumerate() {
            columns.extend(field.counted().map(|kind| format!("count({})", column(field, kind))));
            owners.resize(columns.len(), at);
        }
        let mut counts = vec![0_u64; self.part.fields.len()];
        let mut pieces = Pieces::new(span, &self.part.policy.cuts_ns);
        while let Some(piece) = pieces.pop() {
            match self.first_row(&self.select(&columns, piece)).await {
                Ok(Some(row)) => {
                    add_counts(&row, &owners, &mut counts).ok_or_else(|| self.unexpected("counts"))?
                }
                Ok(None) => {}
                Err(error) => pieces.halve(piece, error)?,
            }
        }
        Ok(counts)
    }

    async fn first_row(&self, query: &str) -> Result<Option<Vec<Json>>> {
        Ok(self.source.all(query).await?.into_iter().flat_map(|series| series.values).next())
    }

    /// Each has a type, which also tells a field from a tag of the same name.
    fn columns(&self) -> Vec<String> {
        let fields = self.part.fields.iter();
        fields.flat_map(|field| field.selected.iter().map(move |kind| column(field, *kind))).collect()
    }

    fn select(&self, columns: &[String], Span { first, last }: Span) -> String {
        let (policy, measurement) = (quote(&self.part.policy.name), quote(&self.part.measurement));
        format!(
            "SELECT {} FROM {policy}.{measurement} WHERE time >= {first} AND time <= {last}",
            columns.join(", ")
        )
    }

    fn unexpected(&self, what: &str) -> Error {
        unexpected(what, &self.source.address.shown).about(self.part.label())
    }
}

fn column(field: &Field, kind: Kind) -> String {
    format!("{}::{}", quote(&field.name), kind.name())
}

fn point(fields: &[Field], row: Vec<Json>) -> Option<Point> {
    let mut cells = row.into_iter();
    let mut point = Point { time_ns: cells.next()?.as_i64()?, values: Vec::new() };
    for (at, field) in fields.iter().enumerate() {
        let value = field.read(&mut cells)?;
        if !value.is_null() {
            point.values.push((at, value));
        }
    }
    Some(point)
}

/// `owners` has the field of each cell after the time.
fn add_counts(row: &[Json], owners: &[usize], counts: &mut [u64]) -> Option<()> {
    let cells = row.get(1..).filter(|cells| cells.len() == owners.len())?;
    for (cell, owner) in cells.iter().zip(owners).filter(|(cell, _)| !cell.is_null()) {
        let count = counts.get_mut(*owner)?;
        *count = count.checked_add(cell.as_u64()?)?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;

    #[test]
    fn pieces_cover_their_span_in_order() {
        let mut pieces = Pieces::new(Span { first: -3, last: 9 }, &[-3, 1, 9, 10]);
        let first = pieces.pop().unwrap();
        pieces.halve(first, Error::of(TOO_LARGE)).unwrap();
        let all = Vec::from_iter(std::iter::from_fn(|| pieces.pop()).map(|span| (span.first, span.last)));
        assert_eq!(all, [(-3, -2), (-1, 0), (1, 8), (9, 9)]);
        assert_eq!(Pieces::new(Span::after(Some(Span::ALL.last)), &[]).pop(), None);
    }

    #[test]
    fn halving_ends_at_one_time_and_at_other_errors() {
        let mut pieces = Pieces(Vec::new());
        assert!(pieces.halve(Span { first: 1, last: 1 }, Error::of(TOO_LARGE)).is_err());
        assert!(pieces.halve(Span::ALL, Error::of(Code::Unreachable)).is_err());
        pieces.halve(Span::ALL, Error::of(TOO_LARGE)).unwrap();
        assert_eq!(pieces.pop(), Some(Span { last: 0, ..Span::ALL }));
    }
}
