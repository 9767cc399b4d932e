//! Streams the content of a remote data file to a backup. No thread waits for the cold store.

use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use model::{Code, Error, Result};

/// Divides the parts of an object, so that no range spans two of them.
const REQUEST_BYTES: u64 = 8 << 20;
const REQUESTS_MAX: usize = 2;
const CHUNK_BYTES: usize = 1 << 20;

/// Downloads a range of the file.
pub(super) type Fetch = Box<dyn Fn(Range<u64>) -> BoxFuture<'static, Result<Bytes>> + Send>;

/// What a backup knows of the file.
#[derive(Debug)]
pub(super) struct Expected {
    /// Names the file and its object in errors.
    pub place: String,
    pub bytes: u64,
    pub checksum: u32,
}

/// The bytes in `range`, which is within the file. A range from 0 reads the whole file, and if the checksum is wrong, the
/// stream ends with an error instead of the last bytes.
pub(super) fn read(fetch: Fetch, file: Expected, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
    let is_verified = range.start == 0;
    let end = if is_verified { file.bytes } else { range.end };
    let next = move |start: u64| (start - start % REQUEST_BYTES).saturating_add(REQUEST_BYTES).min(end);
    let starts = std::iter::successors(Some(range.start), move |start| Some(next(*start)));
    let requests = starts.take_while(move |start| *start < end).map(move |start| fetch(start..next(start)));
    let (mut crc, mut offset, mut held) = (crc32fast::Hasher::new(), range.start, Bytes::new());
    let release = move |fetched: Result<Bytes>| -> Result<Bytes> {
        let mut bytes = fetched?;
        let start = offset;
        offset = next(start);
        crc.update(&bytes);
        let is_wrong = is_verified && offset == end && crc.clone().finalize() != file.checksum;
        if is_wrong || bytes.len() as u64 != offset - start {
            let text = format!("the cold store has returned other bytes than were stored: {}", file.place);
            return Err(Error::text(Code::ColdObjectLost, text).hint(
                "run SCRUB WITH OBJECTS, which gets a damaged object repaired, and repeat the backup",
            ));
        }
        if start < range.end {
            bytes.truncate(usize::try_from(range.end - start).unwrap_or(usize::MAX));
            held = bytes;
        }
        let is_released = offset < range.end || offset == end;
        Ok(if is_released { std::mem::take(&mut held) } else { Bytes::new() })
    };
    stream::iter(requests).buffered(REQUESTS_MAX).map(release).map_ok(chunks).try_flatten().boxed()
}

fn chunks(bytes: Bytes) -> BoxStream<'static, Result<Bytes>> {
    let chunks = Vec::from_iter(bytes.chunks(CHUNK_BYTES).map(|chunk| Ok(bytes.slice_ref(chunk))));
    stream::iter(chunks).boxed()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const LEN: u64 = REQUEST_BYTES + 1_000;

    fn content() -> Bytes {
        let mut content = Vec::from_iter(0..=250_u8).repeat(40_000);
        content.truncate(usize::try_from(LEN).unwrap());
        content.into()
    }

    fn part(content: &Bytes, range: &Range<u64>) -> Bytes {
        content.slice(usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap())
    }

    /// The bytes before the first error, that error, and the number of requests.
    async fn received(stored: Bytes, checksum: u32, range: Range<u64>) -> (Vec<u8>, Option<Code>, u64) {
        let requests = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&requests);
        let fetch: Fetch = Box::new(move |range| {
            counted.fetch_add(1, Ordering::Relaxed);
            let bytes = part(&stored, &(range.start..range.end.min(stored.len() as u64)));
            Box::pin(async move { Ok(bytes) })
        });
        let mut chunks = read(fetch, Expected { place: "path=a".into(), bytes: LEN, checksum }, range);
        let (mut bytes, mut code) = (Vec::new(), None);
        while code.is_none()
            && let Some(chunk) = chunks.next().await
        {
            match chunk {
                Ok(chunk) => {
                    assert!((1..=CHUNK_BYTES).contains(&chunk.len()));
                    bytes.extend_from_slice(&chunk);
                }
                Err(error) => code = Some(error.code()),
            }
        }
        (bytes, code, requests.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn a_range_arrives_with_one_request_for_each_block() {
        let content = content();
        let checksum = crc32fast::hash(&content);
        for (range, requests) in
            [(0..LEN, 2), (0..10, 2), (7..LEN - 1, 2), (REQUEST_BYTES..LEN, 1), (5..5, 0)]
        {
            let (bytes, code, made) = received(content.clone(), checksum, range.clone()).await;
            assert!(part(&content, &range) == bytes, "{range:?}");
            assert_eq!((code, made), (None, requests), "{range:?}");
        }
    }

    #[tokio::test]
    async fn wrong_content_is_never_complete_and_is_no_damage_of_the_replica() {
        let content = content();
        let checksum = crc32fast::hash(&content);
        let short = part(&content, &(0..LEN - 1));
        for (stored, checksum, range) in
            [(content.clone(), !checksum, 0..LEN), (content, !checksum, 0..10), (short, checksum, 1..LEN)]
        {
            let (bytes, code, _) = received(stored, checksum, range.clone()).await;
            assert_eq!(code, Some(Code::ColdObjectLost), "{range:?}");
            assert!((bytes.len() as u64) < range.end - range.start, "{range:?}");
        }
    }
}
