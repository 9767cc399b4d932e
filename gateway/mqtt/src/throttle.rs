//! Limits on failed logins and on log lines.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use model::LogLimit;
use tokio::time::Instant;

const MINUTE: Duration = Duration::from_mins(1);
const FAILURES_MAX: u32 = 10;
const ADDRESSES_MAX: usize = 100_000;
const LOGGED_CLIENTS_MAX: usize = 1_000;

/// Blocks an address for a minute after ten failed logins within a minute.
#[derive(Debug, Default)]
pub(super) struct FailedLogins {
    by_address: HashMap<IpAddr, Failures>,
    next_sweep: Option<Instant>,
}

#[derive(Debug)]
struct Failures {
    count: u32,
    until: Instant,
}

impl FailedLogins {
    pub fn is_blocked(&self, address: IpAddr, now: Instant) -> bool {
        self.by_address.get(&address).is_some_and(|known| known.count >= FAILURES_MAX && now < known.until)
    }

    pub fn record(&mut self, address: IpAddr, now: Instant) {
        if self.next_sweep.is_none_or(|at| now >= at) {
            self.by_address.retain(|_, known| now < known.until);
            self.next_sweep = Some(now + MINUTE);
        }
        if self.by_address.len() >= ADDRESSES_MAX && !self.by_address.contains_key(&address) {
            return;
        }
        let until = now + MINUTE;
        let known = self.by_address.entry(address).or_insert(Failures { count: 0, until });
        known.count = if now < known.until { known.count.saturating_add(1) } else { 1 };
        if matches!(known.count, 1 | FAILURES_MAX) {
            known.until = until;
        }
    }
}

/// Allows one log line a minute for each client, also if it reconnects, and 1,000 in all.
pub(super) const fn client_log_limit() -> LogLimit {
    LogLimit::new(LOGGED_CLIENTS_MAX, MINUTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_failures_within_a_minute_block_for_a_minute() {
        let (mut logins, start) = (FailedLogins::default(), Instant::now());
        let (address, other) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        let at = |seconds| start + Duration::from_secs(seconds);
        for second in (0..9).chain(100..110) {
            assert!(!logins.is_blocked(address, at(second)), "{second}");
            logins.record(address, at(second));
        }
        assert!(logins.is_blocked(address, at(168)));
        assert!(!logins.is_blocked(other, at(168)) && !logins.is_blocked(address, at(169)));
    }
}
