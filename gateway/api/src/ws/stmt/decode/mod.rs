//! Decodes bound data into Arrow arrays of the types that the client chose. The engine converts them to column types.

mod column;
mod cursor;
mod json;
mod raw_block;
mod records;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use model::{Error, Result};

pub(super) use self::column::{ARRAY_BYTES, Budget, too_large};
pub(super) use self::json::json_values;
pub(super) use self::raw_block::{TableBlock, raw_block, table_block};
pub(super) use self::records::{Rows, by_parameter, by_table, repeat};

/// Larger messages are decoded off the I/O threads.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Decodes `body` into at most `bytes_max` bytes, and also returns how many it took.
pub(super) async fn run<T: Send + 'static>(
    body: Bytes,
    bytes_max: usize,
    format: impl FnOnce(&[u8], &mut Budget) -> Result<T> + Send + 'static,
) -> Result<(T, usize)> {
    let is_small = body.len() <= INLINE_BYTES_MAX;
    let decode = move || {
        let mut budget = Budget { used: 0, bytes_max };
        format(&body, &mut budget).map(|decoded| (decoded, budget.used))
    };
    if is_small { decode() } else { tokio::task::spawn_blocking(decode).await.map_err(Error::internal)? }
}
