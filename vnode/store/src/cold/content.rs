//! Reads the content of a remote file from its object, without the cache.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use model::{Error, Result};

use super::client::{Client, Object};
use super::name::split;
use super::stub::{PIECE_BYTES, Stub, mismatch};
use super::tier::ColdTier;

const CHUNKS_AT_ONCE: usize = 8;

/// The bytes that a remote file had when it was local. All that it returns has passed the checksums in the stub.
/// [`open_remote`](crate::open_remote) creates it. It holds no file open, and clones are cheap.
///
/// Reads fail with `ColdStoreUnavailable`, or with `ColdObjectLost`.
#[derive(Clone, Debug)]
pub struct RemoteContent {
    client: Arc<Client>,
    object: Object,
    checksums: Arc<[u32]>,
}

impl RemoteContent {
    /// A request ends at each multiple of this, which divides a part.
    pub(crate) const CHUNK_BYTES: u64 = 2 << 20;

    /// Blocks.
    pub(crate) fn new(tier: &ColdTier, stub: &Stub) -> Result<Self> {
        Ok(Self { client: Arc::clone(&tier.client), object: stub.object(), checksums: stub.checksums()? })
    }

    /// The length of the file.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.object.bytes
    }

    /// Reads the part of `range` that lies within the file. A large range takes several requests at once.
    pub fn read(&self, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        let chunks = self.stream(range);
        Box::pin(async move {
            let chunks: Vec<Bytes> = chunks.try_collect().await?;
            Ok(if let [only] = chunks.as_slice() { only.clone() } else { chunks.concat().into() })
        })
    }

    /// Like [`read`](Self::read), in chunks of up to 2 MiB. It requests a few chunks ahead while it is polled.
    pub fn stream(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        let content = self.clone();
        let chunks = split(range.start..range.end.min(self.bytes()), Self::CHUNK_BYTES);
        stream::iter(chunks)
            .map(move |chunk| content.clone().chunk(chunk).boxed())
            .buffered(CHUNKS_AT_ONCE)
            .boxed()
    }

    async fn chunk(self, range: Range<u64>) -> Result<Bytes> {
        let piece = PIECE_BYTES as u64;
        let pieces = range.start / piece * piece..range.end.next_multiple_of(piece).min(self.bytes());
        let mut bytes = self.client.get(self.object, pieces.clone()).await?;
        if mismatch(&self.checksums, pieces.start, &bytes).is_some() {
            bytes = self.client.get(self.object, pieces.clone()).await?;
            if let Some(offset) = mismatch(&self.checksums, pieces.start, &bytes) {
                return Err(self.client.mismatch(self.object, offset));
            }
        }
        let within = |offset: u64| usize::try_from(offset - pieces.start).map_err(Error::internal);
        Ok(bytes.slice(within(range.start)?..within(range.end)?))
    }
}
