//! The previous release takes any other record for damage.

use format_testing::frozen::{Types, assert_lines};

use super::schema::StoredSchema;
use super::{
    ChangeHeader, DeleteRecord, JumpRecord, MetaRecord, NewTable, OffsetRecord, OrderHeader, OwnerRecord,
    SnapshotCursor, TopicRecord, small,
};

#[test]
fn small_bodies_are_frozen() {
    Types::default()
        .postcard::<MetaRecord>("Meta record")
        .postcard::<DeleteRecord>("Delete record")
        .postcard::<OffsetRecord>("Offset record")
        .postcard::<OwnerRecord>("Owner record")
        .postcard::<TopicRecord>("Topic record")
        .postcard::<StoredSchema>("schema block")
        .postcard::<Vec<NewTable>>("tables of a write")
        .postcard::<ChangeHeader>("header of a change")
        .postcard::<OrderHeader>("header of an order")
        .postcard::<SnapshotCursor>("snapshot cursor")
        .assert_frozen("vnode-records");
}

#[test]
fn format_bytes_are_frozen() {
    let lines = [
        format!("small body {:x}", small::encode(&7_u8).unwrap()),
        format!("with a change {}", small::FORMAT_WITH_CHANGE),
        format!("with an order {}", small::FORMAT_WITH_ORDER),
        format!("jump {:x}", JumpRecord { next_row: 300 }.encode()),
    ];
    assert_lines("vnode-format-bytes", lines);
}
