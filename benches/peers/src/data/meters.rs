//! What meters read: a seeded random walk for each value. The steps of a row have 26 random bits, so no lossless encoding
//! takes less than 3.25 bytes a row.

use std::collections::HashMap;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

/// The same in every run; each meter adds its number.
const SEED: u64 = 0x7469_6465;
/// In milliamperes, volts and ten-thousandths.
const WALKS: [Walk; 3] = [
    Walk { low: 2_000, high: 18_000, step_max: 1_024 },
    Walk { low: 198, high: 242, step_max: 8 },
    Walk { low: 0, high: 10_000, step_max: 1_024 },
];

struct Walk {
    low: i16,
    high: i16,
    step_max: i16,
}

/// What a row has beside its time.
pub(super) struct Reading {
    pub(super) current: f32,
    pub(super) voltage: i32,
    pub(super) phase: f32,
}

/// All meters that were asked; each goes on where it was.
#[derive(Default)]
pub(super) struct Meters(HashMap<u64, (SmallRng, [i16; 3])>);

impl Meters {
    /// The next readings of a meter.
    pub(super) fn read(&mut self, meter: u64) -> impl Iterator<Item = Reading> {
        let (random, values) = self.0.entry(meter).or_insert_with(|| {
            (SmallRng::seed_from_u64(SEED.wrapping_add(meter)), WALKS.map(|walk| (walk.low + walk.high) / 2))
        });
        std::iter::repeat_with(move || {
            for (value, walk) in values.iter_mut().zip(&WALKS) {
                let step: i16 = random.random_range(-walk.step_max..walk.step_max);
                *value += if (walk.low..=walk.high).contains(&(*value + step)) { step } else { -step };
            }
            let [current, voltage, phase] = *values;
            Reading {
                current: f32::from(current) / 1_000.0,
                voltage: voltage.into(),
                phase: f32::from(phase) / 10_000.0,
            }
        })
    }
}
