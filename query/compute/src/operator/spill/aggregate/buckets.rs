//! Divides the states of groups by the hash of their keys.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::compute::take_record_batch;
use datafusion::common::Result as DfResult;
use datafusion::common::hash_utils::{RandomState, create_hashes};

use crate::error::Invariant as _;
use crate::memory::{SpillFile, SpilledBatches};
use crate::operator::spill::parts::BatchLimit;
use crate::operator::spill::task::Resources;

const BUCKET_BITS: u32 = 6;
pub(super) const BUCKETS: usize = 1 << BUCKET_BITS;
/// Groups that are still together after this many divisions have equal hashes.
const DEPTH_MAX: u64 = 8;
/// The most bytes that are divided in one step.
const STEP_BYTES_MAX: usize = 8 << 20;
/// An odd number with mixed bits: 2^64 divided by the golden ratio.
const MIX: u64 = 0x9E37_79B9_7F4A_7C15;

#[inline]
pub(super) fn bucket_of(hash: u64) -> usize {
    usize::try_from(hash.wrapping_mul(MIX) >> (u64::BITS - BUCKET_BITS)).unwrap_or_default()
}

/// The buckets of one division, which share a file.
pub(super) struct Buckets {
    buckets: Vec<Bucket>,
    hasher: RandomState,
}

pub(super) struct Bucket {
    /// Keys and states. Those of one group are in the order of their arrival.
    pub(super) states: SpilledBatches,
    /// The number of divisions that led to it.
    pub(super) depth: u64,
    /// The key of all its rows, if they have only one.
    only_key: Option<Vec<ArrayRef>>,
}

impl Bucket {
    pub(super) const fn is_one_group(&self) -> bool {
        self.only_key.is_some()
    }

    pub(super) const fn can_divide(&self) -> bool {
        !self.is_one_group() && self.depth < DEPTH_MAX
    }
}

impl Buckets {
    pub(super) fn new(file: &Arc<SpillFile>, depth: u64) -> Self {
        let bucket = |_| Bucket { states: SpilledBatches::new(Arc::clone(file)), depth, only_key: None };
        // Each depth needs its own hash, and none may be that of the repartitioning before it.
        Self {
            buckets: (0..BUCKETS).map(bucket).collect(),
            hasher: RandomState::with_seed(depth.wrapping_mul(MIX)),
        }
    }

    /// The size of a batch for [`Self::add`], which gives each bucket a batch of a useful size.
    pub(super) fn limit(resources: &Resources) -> BatchLimit {
        let BatchLimit { rows, bytes } = resources.spilled;
        BatchLimit { rows: rows * BUCKETS, bytes: (bytes * BUCKETS).min(STEP_BYTES_MAX) }
    }

    /// Adds groups that differ from each other. The first `key_count` columns are their keys.
    pub(super) fn add(
        &mut self,
        states: &RecordBatch,
        key_count: usize,
        resources: &Resources,
    ) -> DfResult<()> {
        let mut hashes = vec![0; states.num_rows()];
        create_hashes(states.columns().iter().take(key_count), &self.hasher, &mut hashes)?;
        let mut rows: [Vec<u64>; BUCKETS] = std::array::from_fn(|_| Vec::new());
        for (row, hash) in (0..).zip(hashes) {
            rows[bucket_of(hash)].push(row);
        }
        for (bucket, rows) in self.buckets.iter_mut().zip(rows).filter(|(_, rows)| !rows.is_empty()) {
            let part = take_record_batch(states, &UInt64Array::from(rows))?;
            let key = part.columns().get(..key_count).invariant("states begin with their keys")?;
            let key = (part.num_rows() == 1).then_some(key);
            if bucket.states.len() == 0 {
                bucket.only_key = key.map(<[_]>::to_vec);
            } else if bucket.only_key.as_deref() != key {
                bucket.only_key = None;
            }
            resources.write(&mut bucket.states, &part)?;
        }
        Ok(())
    }

    pub(super) fn into_filled(self) -> impl Iterator<Item = Bucket> {
        self.buckets.into_iter().filter(|bucket| bucket.states.len() > 0)
    }
}
