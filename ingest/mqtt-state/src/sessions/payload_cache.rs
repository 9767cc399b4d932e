//! The shared payloads that this node's connections have read last, so that they load and hold each of them once.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::{BoxFuture, Shared};
use model::Result;
use model::mqtt::Message;

use super::format::Reference;

const BYTES_MAX: u64 = 16 << 20;

/// Resolves with `None` if the payload does not exist.
pub(super) type Loading = Shared<BoxFuture<'static, Result<Option<Arc<Message>>>>>;

#[derive(Default)]
pub(super) struct PayloadCache {
    /// The oldest first.
    entries: VecDeque<(Reference, Loading)>,
    bytes: u64,
}

impl PayloadCache {
    /// Calls `load` unless an earlier load is running or has succeeded.
    pub fn get_or_load(&mut self, reference: Reference, load: impl FnOnce() -> Loading) -> Loading {
        if let Some((_, loading)) = self.entries.iter().rfind(|(known, _)| *known == reference)
            && loading.peek().is_none_or(|loaded| loaded.is_ok())
        {
            return loading.clone();
        }
        self.bytes += u64::from(reference.bytes);
        while self.bytes > BYTES_MAX
            && let Some((oldest, _)) = self.entries.pop_front()
        {
            self.bytes -= u64::from(oldest.bytes);
        }
        let loading = load();
        self.entries.push_back((reference, loading.clone()));
        loading
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use model::{Code, Error};

    use super::*;
    use crate::sessions::format::PayloadId;

    #[test]
    fn a_payload_is_loaded_again_only_after_a_failure_or_its_eviction() {
        let mut cache = PayloadCache::default();
        let mut is_loaded = |id: u64, outcome: Result<Option<Arc<Message>>>| {
            let mut is_loaded = false;
            let load = || {
                is_loaded = true;
                std::future::ready(outcome).boxed().shared()
            };
            let loading = cache.get_or_load(Reference { payload: PayloadId(id), bytes: 6 << 20 }, load);
            assert!(loading.now_or_never().is_some());
            is_loaded
        };
        assert!(is_loaded(1, Err(Error::of(Code::Unreachable))));
        let loads = [1, 1, 2, 1, 3, 2, 1].map(|id| is_loaded(id, Ok(None)));
        assert_eq!(loads, [true, false, true, false, true, false, true]);
    }
}
