//! Record times when the clock is wrong for a while. All times are in seconds.

use std::assert_matches;

use wal::{ClockStep, NewRecord, Version, Wal, WalError};
use wal_sim::SimDisk;

use crate::common::{S, open, record};

fn at(time_s: i64) -> NewRecord {
    NewRecord { time_ns: time_s * S, ..record("x") }
}

/// A log whose records were appended when the clock showed their times.
fn log_of(disk: &SimDisk, times_s: &[i64]) -> Wal {
    let (wal, _) = open(disk);
    for time_s in times_s {
        wal.append(wal.next_version(), &[at(*time_s)], time_s * S).unwrap();
    }
    wal
}

/// The first version from `time_s` on, if that is certain.
fn cut(wal: &Wal, time_s: i64, now_s: i64) -> Option<u64> {
    let cut = wal.handle().cut_at_time(time_s * S).unwrap();
    cut.uncertain_times(&wal.handle().clock_steps(), now_s * S).is_none().then_some(cut.version.0)
}

#[test]
fn only_a_large_fall_before_a_batch_is_accepted_and_a_late_copy_shows_it_too() {
    let disk = SimDisk::new();
    let wal = log_of(&disk, &[100, 4_000]);
    for batch in [vec![at(3_995)], vec![at(4_001), at(200)]] {
        assert_matches!(wal.append(Version(2), &batch, 0), Err(WalError::TimeFalls { .. }));
    }
    assert!(wal.try_append(Version(2), &[at(200)], 9_000 * S).unwrap().is_none());
    wal.append(Version(2), &[at(200), at(201)], 9_000 * S).unwrap();
    drop(wal);
    let step = ClockStep { version: Version(2), from_ns: 4_000 * S, to_ns: 200 * S };
    assert_eq!(open(&disk).0.handle().clock_steps(), [step]);
}

#[test]
fn a_clock_that_was_ahead_blurs_only_the_time_around_it() {
    let wal = log_of(&SimDisk::new(), &[100, 110, 4_000, 200, 210, 220]);
    let cuts = [0, 105, 150, 205, 215, 300].map(|time_s| cut(&wal, time_s, 300));
    assert_eq!(cuts, [Some(0), Some(1), None, Some(4), Some(5), Some(6)]);
}

#[test]
fn a_clock_that_was_behind_blurs_the_times_that_it_showed_twice() {
    let wal = log_of(&SimDisk::new(), &[100, 3_000, 4_000, 400, 410, 4_020, 4_030]);
    let cuts = [50, 2_000, 3_500, 4_010, 4_025].map(|time_s| cut(&wal, time_s, 4_040));
    assert_eq!(cuts, [Some(0), None, None, None, Some(6)]);
}

#[test]
fn the_timer_records_a_step_in_an_idle_log_once() {
    let wal = log_of(&SimDisk::new(), &[100, 4_000]);
    assert_eq!(cut(&wal, 150, 200), None, "the record is in the future");
    wal.roll_if_due(200 * S).unwrap();
    wal.roll_if_due(300 * S).unwrap();
    let step = ClockStep { version: Version(2), from_ns: 4_000 * S, to_ns: 200 * S };
    assert_eq!(wal.handle().clock_steps(), [step]);
    wal.append(Version(2), &[at(5_000)], 5_000 * S).unwrap();
    assert_eq!([150, 5_001].map(|time_s| cut(&wal, time_s, 6_000)), [None, Some(3)]);
}

#[test]
fn a_segment_that_a_wrong_clock_closed_expires_by_the_time_that_is_plausible() {
    let retention = wal::Retention { period_s: 50, size_kb: 0 };
    for (record_s, closed_s) in [(1_000, 5), (9_000, 1_000)] {
        let wal = log_of(&SimDisk::new(), &[record_s]);
        wal.roll_if_due(closed_s * S).unwrap();
        let has_expired = |now_s: i64| wal.has_expired(now_s * S, Version(1), retention);
        assert_eq!([1_050, 1_051].map(has_expired), [false, true], "record at {record_s}");
    }
}

#[test]
fn changes_that_repeat_a_time_blur_the_gaps_beside_it() {
    let wal = log_of(&SimDisk::new(), &[100, 200, 4_000, 4_000, 4_100, 4_200]);
    let is_uncertain = |time_s: i64| {
        let cut = wal.handle().cut_at_time(time_s * S).unwrap();
        wal.handle().uncertain_repeated_times(&cut).unwrap().is_some()
    };
    assert_eq!([150, 250, 4_050, 4_150].map(is_uncertain), [false, true, true, false]);
}

#[test]
fn a_lookup_agrees_with_a_scan_across_segments_and_steps() {
    let times_s = Vec::from_iter((0..40).chain(500..530).chain(50..90).chain(20..60).chain(600..640));
    let wal = log_of(&SimDisk::new(), &times_s);
    assert!(wal.size().segments > 6);
    for time_s in -1..650 {
        let expected = times_s.iter().rposition(|own_s| *own_s < time_s).map_or(0, |last| last as u64 + 1);
        assert_eq!(wal.handle().version_at_time(time_s * S).unwrap(), Version(expected), "{time_s}");
    }
}
