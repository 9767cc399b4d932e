//! What the simulated devices measure, as pure functions of the seconds since the demo started. History has negative
//! seconds.

use std::f64::consts::TAU;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// The voltage of a surge. No other reading is as high.
pub(super) const SURGE_VOLTS: i64 = 262;
const SURGE_METER: u32 = 12;
const SURGE_PERIOD_SECONDS: i32 = 90;

/// The counter of a heat meter whose power swings between 20 and 100 kW every half hour.
pub(super) fn heat_kwh(second: i32) -> f64 {
    let hours = f64::from(second) / 3_600.0;
    let kwh = 82_600.0 + 60.0 * hours + 40.0 * (2.0 * TAU * hours).sin() / (2.0 * TAU);
    (kwh * 1_000.0).round() / 1_000.0
}

/// What a meter is connected to.
#[derive(Clone, Copy)]
pub(super) enum Load {
    Office,
    /// Switches on and off.
    Compressor,
    /// Tapers off during a charge, and reports nothing between charges.
    Charger,
    Furnace,
}

impl Load {
    pub(super) const fn of(meter: u32) -> Self {
        match meter / 4 % 4 {
            0 => Self::Office,
            1 => Self::Compressor,
            2 => Self::Charger,
            _ => Self::Furnace,
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Office => "office",
            Self::Compressor => "compressor",
            Self::Charger => "charger",
            Self::Furnace => "furnace",
        }
    }
}

pub(super) struct MeterReading {
    pub current: f64,
    pub voltage: i64,
    pub phase: f64,
}

/// `None` while the meter does not report.
pub(super) fn meter(meter: u32, second: i32) -> Option<MeterReading> {
    let (time, number) = (f64::from(second), f64::from(meter));
    let level = match Load::of(meter) {
        Load::Office => 9.0 + 3.0 * wave(time, 2_700.0, number / 7.0) + wave(time, 310.0, number / 3.0),
        Load::Compressor if wave(time, 240.0 + 3.0 * number, number / 5.0) > 0.2 => 21.0,
        Load::Compressor => 3.0,
        Load::Charger => {
            let progress = (time / 300.0 + number / 200.0).rem_euclid(1.0);
            (progress < 0.6).then(|| 32.0_f64.min(90.0 * (0.65 - progress)))?
        }
        Load::Furnace => 14.0 + 12.0 * (time / 900.0 + number / 11.0).rem_euclid(1.0),
    };
    let current = level + 0.4 * noise(meter, second, "current");
    // The meters of a location share a grid, and a load lowers its own voltage.
    let grid = 233.0 + 4.0 * wave(time, 1_500.0, f64::from(meter % 4) / 4.0) + wave(time, 170.0, 0.0);
    #[expect(clippy::cast_possible_truncation, reason = "between 200 and 250")]
    let voltage = (grid - 0.2 * current + 3.0 * noise(meter, second, "voltage")).round() as i64;
    let is_surge = meter == SURGE_METER && second.rem_euclid(SURGE_PERIOD_SECONDS) == 0;
    Some(MeterReading {
        current: rounded(current),
        voltage: if is_surge { SURGE_VOLTS } else { voltage },
        phase: rounded(0.25 + current / 200.0 + 0.02 * noise(meter, second, "phase")),
    })
}

pub(super) struct BoilerReading {
    pub temperature: f64,
    pub pressure: f64,
}

/// The rule chain raises alarms above 90 degrees and below 1.2 bar. Boiler 1 is always too hot, boiler 2 cools down just
/// after the start and overheats every two minutes, and boiler 3 loses pressure every five.
pub(super) fn boiler(boiler: u32, second: i32) -> BoilerReading {
    let time = f64::from(second);
    let temperature = match boiler {
        1 => 96.0 + 2.0 * wave(time, 600.0, 0.0),
        2 => 82.0 + 14.0 * wave(time, 120.0, 0.37),
        _ => 72.0 + 5.0 * wave(time, 840.0, f64::from(boiler) / 3.0),
    };
    let pressure = if boiler == 3 { 1.5 + 0.45 * wave(time, 300.0, 0.7) } else { 0.6 + temperature / 60.0 };
    BoilerReading {
        temperature: rounded(temperature + 0.3 * noise(boiler, second, "temperature")),
        pressure: rounded(pressure),
    }
}

/// A sine wave that starts `shift` periods in.
fn wave(time: f64, period: f64, shift: f64) -> f64 {
    (TAU * (time / period + shift)).sin()
}

/// Between -1 and 1.
fn noise(device: u32, second: i32, signal: &str) -> f64 {
    let mut hasher = DefaultHasher::new();
    (device, second, signal).hash(&mut hasher);
    let [low, high, ..] = hasher.finish().to_le_bytes();
    f64::from(i16::from_le_bytes([low, high])) / f64::from(i16::MAX)
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_surges_leave_the_normal_voltage_range() {
        for second in (-3_600..3_600).step_by(15) {
            for number in 0..100 {
                let Some(reading) = meter(number, second) else { continue };
                let is_surge = number == SURGE_METER && second % SURGE_PERIOD_SECONDS == 0;
                assert_eq!(!(215..=245).contains(&reading.voltage), is_surge, "{number} at {second}");
                assert!(reading.current > 0.0);
            }
        }
    }

    #[test]
    fn one_boiler_stays_hot_and_another_cools_down_at_the_start() {
        assert!((0..600).all(|second| boiler(1, second).temperature > 90.0));
        assert!(boiler(2, 0).temperature > 90.0);
        assert!(boiler(2, 8).temperature < 88.0);
    }
}
