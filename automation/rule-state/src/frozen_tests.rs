//! The previous release reads these calls, and refuses these tables with any other column.

use std::collections::BTreeMap;

use format_testing::frozen::{Types, assert_lines};

use crate::alarms::Alarms;
use crate::held::HeldMessages;
use crate::service::AlertStatus;
use crate::state::{Header, StateTable};

#[test]
fn calls_about_rule_state_are_frozen() {
    Types::default()
        .postcard::<(Header, Vec<Vec<u8>>)>("call")
        .postcard::<Vec<Option<model::Result<Vec<u8>>>>>("reply")
        .postcard::<<Alarms as StateTable>::Operation>("operation on alarms")
        .postcard::<<Alarms as StateTable>::Answer>("answer of alarms")
        .postcard::<<HeldMessages as StateTable>::Operation>("operation on held messages")
        .postcard::<<HeldMessages as StateTable>::Answer>("answer of held messages")
        .postcard::<BTreeMap<i64, AlertStatus>>("reply to Alerts")
        .assert_frozen("rule-state");
}

#[test]
fn the_tables_of_rule_state_are_frozen() {
    let stables = [
        HeldMessages::STABLE,
        crate::alerts::checkpoint::STATE,
        crate::calls::debug::DEBUG,
        crate::state::RECEIPTS,
    ];
    assert_lines("rule-state-tables", stables.map(|stable| stable.create_statement()));
}

#[test]
fn a_state_table_and_its_receipts_share_a_vgroup() {
    // With this many slots, the slot is the hash.
    let hash = |name: &str| model::vgroup_slot(name, usize::MAX).unwrap();
    assert_eq!(hash(Alarms::RECEIPTS_CHILD), hash(Alarms::CHILD));
    assert_eq!(hash(HeldMessages::RECEIPTS_CHILD), hash(HeldMessages::CHILD));
}
