//! The only place where the commands read the system clock.

use std::time::{SystemTime, UNIX_EPOCH};

/// Nanoseconds since the Unix epoch. A system clock before 1970 reads as 0.
#[expect(clippy::disallowed_methods, reason = "the commands pass this time to the code that needs it")]
pub fn unix_time_ns() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX)
}
