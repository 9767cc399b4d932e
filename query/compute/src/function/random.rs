//! RAND.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arrow::array::Float64Array;
use model::{DataType, Result};
use serde::{Deserialize, Serialize};

use super::call::{Call, type_error};
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use crate::expr::{Ty, Typed};

const RAND: Kernel<Generator> = Kernel::new("rand", generate).volatile();

pub(super) fn register(registry: &mut Registry) {
    registry.rewrite("rand", 0..=1, bind);
    registry.kernel(RAND);
}

/// Only the seed is serialized, so a rebuilt generator restarts its sequence. Distributed queries therefore evaluate it
/// on the coordinator.
#[derive(Serialize, Deserialize)]
struct Generator {
    seed: Option<i64>,
    #[serde(skip)]
    entropy: RandomState,
    /// The position in the sequence, which continues from batch to batch.
    #[serde(skip)]
    drawn: AtomicU64,
}

fn bind(call: &Call<'_>) -> Result<Typed> {
    let seed = call.args.first().filter(|seed| !seed.ty.is_null());
    let seed = seed.map(|seed| seed.integer().ok_or_else(|| type_error(call.name))).transpose()?;
    // Each statement starts its own sequence.
    call.cx.forbid_caching();
    let generator = Generator { seed, entropy: RandomState::new(), drawn: AtomicU64::new(0) };
    Ok(RAND.call(generator, Ty::plain(DataType::Double), Vec::new()))
}

fn generate(generator: &Generator, args: &Args<'_>) -> Output {
    let seed = generator.seed.map_or_else(|| generator.entropy.hash_one(0), i64::cast_unsigned);
    let before = generator.drawn.fetch_add(args.rows as u64, Ordering::Relaxed);
    let values = (1..=args.rows as u64).map(|row| nth_random(seed, before.wrapping_add(row)));
    Ok(Arc::new(Float64Array::from_iter_values(values)))
}

/// The `n`th output of SplitMix64 (Steele, Lea, Flood 2014) as a number in [0, 1).
#[expect(clippy::cast_precision_loss, reason = "53 bits fit")]
fn nth_random(seed: u64, n: u64) -> f64 {
    let mut z = seed.wrapping_add(n.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    ((z ^ (z >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
}
