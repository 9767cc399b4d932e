//! Caches: decoded pages of data files, and the last row of each table.

mod last;
mod page_cache;
mod read_clock;

pub(crate) use last::{CacheHits, LastCache, LoadRequest};
pub use last::{LastRows, LoadedRows};
pub(crate) use page_cache::{CachedValue, Caching, FileNumber, PageCache, Part};
pub(crate) use read_clock::PERIODS_PER_CACHE;
