//! The data that the demos write and subscribe to.

use std::time::Duration;

pub(crate) const DATABASE: &str = "demo";
pub(crate) const METERS: u32 = 100;
/// The topic selects the rows above this voltage.
pub(crate) const VOLTAGE_LIMIT: i64 = 220;
pub(crate) const CREATE_TOPIC: &str =
    "CREATE TOPIC high_voltage AS SELECT ts, tbname, voltage FROM demo.meters WHERE voltage > 220";
/// Pause between two instants while consumers come and go.
pub(crate) const WRITE_PAUSE: Duration = Duration::from_millis(50);
