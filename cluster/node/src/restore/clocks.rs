//! What the clock histories in the backups say about the restored time. Pure functions.

use model::backup::Listing;
use model::{ClockError, ClockHistory, Precision, Zone, format_timestamp};

const NS_PER_S: u64 = 1_000_000_000;

/// Why `time_ns` cannot be restored, if a clock is known to have been wrong then. `listings` begin with the backup that
/// the time belongs to.
pub(super) fn refusal(listings: &[Listing], time_ns: i64) -> Option<String> {
    let mut errors = listings.iter().flat_map(|listing| errors(listing, time_ns));
    let (since_ns, error) = errors.find_map(|error| Some((error.since_ns?, error)))?;
    let (since, until) = (time_text(since_ns), time_text(error.until_ns));
    Some(format!("the server's clock jumped, so receive times between {since} and {until} are uncertain"))
}

/// A warning if a clock may have been wrong at `time_ns`. `newest` knows of the most jumps.
pub(super) fn warning(newest: &Listing, time_ns: i64) -> Option<String> {
    let effect = |ahead_ns: i64| {
        let side = if ahead_ns > 0 { "older" } else { "newer" };
        format!("the restored state is up to {} s {side}", ahead_ns.unsigned_abs().div_ceil(NS_PER_S))
    };
    if let Some(error) = errors(newest, time_ns).max_by_key(|error| error.ahead_ns.unsigned_abs()) {
        let (at, effect) = (time_text(error.until_ns), effect(error.ahead_ns));
        return Some(format!(
            "the server's clock may have been corrected at {at}; if it was wrong at the restored time, {effect}"
        ));
    }
    let jump =
        newest.clocks.iter().filter_map(ClockHistory::unreversed_jump).find(|jump| jump.to_ns <= time_ns)?;
    let (from, to) = (time_text(jump.to_ns.saturating_sub(jump.by_ns)), time_text(jump.to_ns));
    Some(format!(
        "the server's clock had jumped from {from} to {to}; if that made it wrong, {}",
        effect(jump.by_ns)
    ))
}

/// Whether the records around `time_ns` may be from a release that never let record times decrease.
pub(super) fn may_repeat_times(listing: &Listing, time_ns: i64) -> bool {
    listing.clocks.iter().all(|history| time_ns < history.began_ns)
}

/// The history for a server that is restored from `newest`, whose records keep their times.
pub(super) fn restored_history(newest: &Listing) -> ClockHistory {
    let began_ns = newest.clocks.iter().map(|history| history.began_ns).min().unwrap_or(newest.taken_ns);
    let jumps = newest.clocks.iter().map(|history| &history.jumps).max_by_key(|jumps| jumps.len());
    ClockHistory { began_ns, jumps: jumps.cloned().unwrap_or_default() }
}

fn errors(listing: &Listing, time_ns: i64) -> impl Iterator<Item = ClockError> {
    listing.clocks.iter().filter_map(move |history| history.error_at(time_ns))
}

pub(super) fn time_text(time_ns: i64) -> String {
    format_timestamp(time_ns, Precision::Ns, Zone::Fixed(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: i64 = 1_000_000_000;

    /// A backup of two nodes, of which the second has jumped.
    fn listing(jumps_s: &[(i64, i64)]) -> Listing {
        let mut history = ClockHistory { began_ns: 100 * S, jumps: Vec::new() };
        for (to_s, by_s) in jumps_s {
            history.note_jump(to_s * S, by_s * S);
        }
        Listing {
            clocks: vec![ClockHistory { began_ns: 200 * S, jumps: Vec::new() }, history],
            ..Listing::default()
        }
    }

    #[test]
    fn a_later_backup_shows_that_the_clock_stayed_behind() {
        let listings = [listing(&[(900, -100)]), listing(&[(900, -100), (5_000, 100)])];
        let is_refused = |time_s: i64| refusal(&listings, time_s * S).is_some();
        assert_eq!([500, 3_000, 5_000].map(is_refused), [false, true, false]);
        assert_eq!([500, 5_000].map(|time_s| warning(&listings[1], time_s * S)), [None, None]);
    }

    #[test]
    fn a_jump_that_was_not_reversed_gives_a_warning_on_both_sides() {
        let warning = |time_s: i64| warning(&listing(&[(5_000, 100)]), time_s * S).unwrap();
        assert!(warning(3_000).ends_with("up to 100 s newer"), "{}", warning(3_000));
        assert!(warning(6_000).ends_with("up to 100 s older"), "{}", warning(6_000));
    }

    #[test]
    fn times_may_repeat_until_the_first_node_kept_a_history() {
        assert_eq!([99, 150].map(|time_s| may_repeat_times(&listing(&[]), time_s * S)), [true, false]);
        assert!(may_repeat_times(&Listing::default(), 150 * S));
    }
}
