//! Maps the copies of transaction blocks and their changes to `base/stored-types/proto/mnode.proto`.

use stored_types::pb::mnode as pb;
use stored_types::{HasMessage, message, oneof};

use crate::state::{
    BlockCopies, CopiesAction, CopiesChange, DeletedRange, DroppedTable, SavedCopies, SavedCopy, Undo,
};

message!(SavedCopies = pb::SavedCopies { by_block } or default);
message!(BlockCopies = pb::BlockCopies { holder, by_number });
message!(SavedCopy = pb::SavedCopy { database, table, name, undo, is_committed });
oneof!(Undo = pb::Undo in undo { Nothing {}, Delete { ranges }, Drop(value), Rekey {} });
message!(DeletedRange = pb::DeletedRange { first, last_inclusive });
message!(DroppedTable = pb::DroppedTable { uid, is_child, create_table, is_replaced });
message!(CopiesChange = pb::CopiesChange { block, holder, action });
oneof!(CopiesAction = pb::CopiesAction in copies_action {
    Add { number, copy },
    Update { number, undo },
    Decide { numbers, is_committed },
    TakeOver { successor },
    Forget { numbers },
});

impl HasMessage for CopiesChange {
    type Message = pb::CopiesChange;
}
