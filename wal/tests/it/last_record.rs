//! A discarded tail says whether it held records that were written in full.

use wal::{LastRecord, SegmentState, SuspectRecords, Version};
use wal_sim::SimDisk;

use crate::common::{content, dir, open, record, segment, sim};

/// After the segment's header and a record of one byte.
const AT: usize = 256;
const BODY_BYTES: usize = 1_024;

/// Changes a segment whose last two records are one batch. Returns what opening finds, and whether `verify` finds damage.
fn suspects_after(fill: u8, change: impl FnOnce(&mut Vec<u8>)) -> (Option<SuspectRecords>, bool) {
    let disk = SimDisk::new();
    let (wal, _) = open(&disk);
    wal.append(Version(0), &[record("a")], 0).unwrap();
    wal.sync().unwrap();
    wal.append(Version(1), &[record(vec![fill; BODY_BYTES]), record("b")], 0).unwrap();
    wal.sync().unwrap();
    drop(wal);
    assert!(content(&disk, &segment(0)).len() >= AT + 64 + BODY_BYTES + 128);
    assert!(disk.damage(&segment(0), change));
    let state = wal::verify(&sim(&disk), dir()).unwrap().pop().unwrap().state;
    let is_damaged = matches!(state, SegmentState::DamagedTail { .. });
    (open(&disk).1.torn.and_then(|torn| torn.suspects), is_damaged)
}

fn up_to(version: u64, is_damaged: bool) -> (Option<SuspectRecords>, bool) {
    let last = Some(LastRecord { version: Version(version), term: 1, time_ns: 0 });
    (Some(SuspectRecords { last, is_damaged }), is_damaged)
}

#[test]
fn a_flipped_bit_anywhere_in_the_last_record_is_damage() {
    for (fill, at) in [0, 7].into_iter().flat_map(|fill| (0..64 + BODY_BYTES).map(move |at| (fill, at))) {
        let found = suspects_after(fill, |bytes| {
            bytes.truncate(AT + 64 + BODY_BYTES);
            bytes[AT + at] ^= 1 << (at % 8);
        });
        assert_eq!(found, up_to(1, true), "fill {fill}, byte {at}");
    }
}

#[test]
fn every_complete_record_of_the_tail_is_suspect() {
    let flipped = suspects_after(7, |bytes| {
        bytes[AT + 100] ^= 1;
        bytes[AT + 64 + BODY_BYTES + 4] ^= 1;
    });
    assert_eq!(flipped, up_to(2, true));
    assert_eq!(suspects_after(7, |bytes| bytes[512..1_024].fill(0)), up_to(2, false));
    let unreadable = SuspectRecords { last: None, is_damaged: false };
    assert_eq!(suspects_after(7, |bytes| bytes[AT..].fill(0x55)), (Some(unreadable), false));
}

#[test]
fn an_unfinished_write_is_not_suspect() {
    for len in [AT + 10, AT + 64, AT + 63 + BODY_BYTES] {
        assert_eq!(suspects_after(7, |bytes| bytes.truncate(len)), (None, false), "length {len}");
    }
    assert_eq!(suspects_after(7, |bytes| bytes[AT..512].fill(0)), (None, false));
}

#[test]
fn an_append_that_stops_within_a_sector_is_not_damage() {
    let found = suspects_after(7, |bytes| bytes[AT + 54 + BODY_BYTES..].fill(0));
    assert_eq!(found, up_to(1, false));
}
