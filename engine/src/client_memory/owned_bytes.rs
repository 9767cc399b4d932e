//! Ties a reservation to the bytes that it counts, for queues and transports that know nothing of the budget.

use bytes::Bytes;

struct Owner<T> {
    bytes: Bytes,
    _kept: T,
}

impl<T> AsRef<[u8]> for Owner<T> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The same bytes, without a copy. `kept` is dropped with their last clone or slice.
pub fn keep_with<T: Send + 'static>(bytes: Bytes, kept: T) -> Bytes {
    Bytes::from_owner(Owner { bytes, _kept: kept })
}
