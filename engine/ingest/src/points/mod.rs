//! Schemaless writes: points that name their measurement, tags and fields.
//!
//! A [`Decoder`] fills a [`Chunk`] of bounded size, which validates each point against the schema. If a super table must
//! change, the caller changes it and decodes the points again. It then looks up the tables of uncached series, and sends
//! the blocks of the [`ChunkPlan`].

mod blocks;
mod cache;
mod changed_tags;
mod chunk;
mod decode;
mod measurement;
mod point;
mod rejections;
mod replaced;
mod rows;
mod series;

pub use blocks::{ChunkPlan, VgroupPart};
pub use cache::{Lookup, SeriesCache};
pub use changed_tags::{MissingTags, NewTable};
pub use chunk::{Chunk, ChunkContext, NewSeries, SeriesId};
pub use decode::{
    Cursor, Decoder, LineMessages, LinePrecision, Protocol, ScannedLine, ScannedPoint, Sender, scan_line,
};
pub use point::{Field, PointError, PointResult};
pub use rejections::Rejections;
pub use replaced::Replaced;
pub use series::{is_series_name, series_table_name};

pub use crate::identity::imported_table_name;
pub use crate::value::Scalar;

#[cfg(test)]
mod tests;
