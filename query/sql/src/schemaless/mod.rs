//! Schemaless writes: points that name their measurement, tags and fields.
//!
//! A [`Decoder`] fills a [`Chunk`] of bounded size, which validates each point against the schema. The caller then runs
//! the DDL that each [`Measurement`] needs, looks up the tables of uncached series, and sends the blocks of the
//! [`ChunkPlan`]. This module does no I/O.

mod blocks;
mod cache;
mod chunk;
mod decode;
mod point;
mod rejections;
mod rows;
mod schema;
mod series;

pub use blocks::{ChunkPlan, VgroupPart};
pub use cache::SeriesCache;
pub use chunk::{Chunk, ChunkContext, SeriesId};
pub use decode::{Cursor, Decoder, Protocol};
pub use point::{Field, PointError, PointResult, Scalar};
pub use rejections::Rejections;
pub use schema::Measurement;

#[cfg(test)]
mod tests;
