//! In-memory row types shared by all layers of the store.

mod batch;
mod bucket;
mod found_tables;
mod key;
mod projection;
mod row_set;
mod selection;
mod value_ref;

pub(crate) use batch::{BatchBuilder, BatchLimit, MergedBatch, Run};
pub use bucket::{bucket_of, bucket_range};
pub use found_tables::{FoundTables, FoundTag, KeyedTag};
pub(crate) use found_tables::{NULL_KEY, key_array};
pub(crate) use key::{RowKey, TextKey};
pub(crate) use projection::{KeyKind, Projection, ReadColumn};
pub(crate) use row_set::{
    ColumnMask, Columns, Presence, Rank, RowSet, Segment, Widths, borrow_ticks, ticks_of,
};
pub use selection::{Selection, TableDirectory};
pub(crate) use value_ref::ValueRef;
