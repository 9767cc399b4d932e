use format_testing::Golden;
use model::Code;

use super::snapshot::frame;
use crate::state::{Command, MnodeState, Snapshot};

#[test]
fn golden_bytes_of_commands_and_snapshots() {
    for golden in Golden::parse(include_str!("golden.txt")) {
        match golden.kind {
            "Command" => golden.check(|_, bytes| Command::decode(bytes).unwrap(), Command::encode),
            "Snapshot" => golden.check(|_, bytes| Snapshot::decode(bytes).unwrap(), Snapshot::encode),
            other => panic!("unknown type {other}"),
        }
    }
}

#[test]
fn every_bit_flip_and_truncation_of_a_snapshot_is_damage() {
    let bytes = Snapshot { checkpoint: raft::Checkpoint::default(), state: MnodeState::default() }.encode();
    assert_eq!(Snapshot::decode(&bytes).unwrap().state, MnodeState::default());
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(Snapshot::decode(&flipped).unwrap_err().code(), Code::Damaged, "bit {bit}");
    }
    for len in 0..bytes.len() {
        assert_eq!(Snapshot::decode(&bytes[..len]).unwrap_err().code(), Code::Damaged, "length {len}");
    }
}

#[test]
fn later_formats_and_unknown_commands_are_refused() {
    assert_eq!(Snapshot::decode(&frame(3, &[])).unwrap_err().code(), Code::NewerFormat);
    let mut later = Command::FinishIntent { id: 1 }.encode();
    later[1] = 3;
    let field_100 = vec![0xFF, 2, 0xA2, 0x06, 0];
    for body in [later, field_100] {
        assert_eq!(Command::decode(&body).unwrap_err().code(), Code::NewerFormat);
    }
}
