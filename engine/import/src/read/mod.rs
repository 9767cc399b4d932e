//! Bytes to blocks of rows. Every format yields cells of text, so detection and loading are the same for all of them.
//! The numbers and times of Parquet become text only where a rule needs it: see [`typed`]. Its text that repeats is
//! numbered: see [`words`].

pub(super) mod block;
pub(super) mod csv;
mod csv_rows;
pub(super) mod csv_table;
pub(super) mod decoder;
pub(super) mod influx;
mod input;
mod int96;
pub(super) mod json;
pub(super) mod json_array;
mod json_flat;
pub(super) mod lines;
pub(super) mod nem12;
pub(super) mod parallel;
pub(super) mod parallelism;
pub(super) mod parquet;
mod reader;
pub(super) mod record;
pub(super) mod replaced;
pub(super) mod source;
mod span;
mod text_views;
pub(super) mod typed;
mod value_columns;
pub(super) mod words;
pub(super) mod workbook;

pub(super) use input::{Format, Input};
