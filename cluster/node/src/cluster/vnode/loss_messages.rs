//! The messages of the calls that ask which messages a reader has lost, or would lose.

use model::{TopicId, Version};
use stored_types::pb::calls as pb;
use stored_types::{HasMessage, message};

#[derive(Debug)]
pub(super) struct IntactFromRequest {
    pub topic: TopicId,
}

#[derive(Debug)]
pub(super) struct IntactFromReply {
    pub offset: Version,
}

#[derive(Debug)]
pub(super) struct DropLossesRequest {
    pub names: Vec<String>,
}

#[derive(Debug)]
pub(super) struct ConfirmDropReply {
    pub is_dropped: bool,
}

message!(IntactFromRequest = pb::IntactFromRequest { topic });
message!(IntactFromReply = pb::IntactFromReply { offset });
message!(DropLossesRequest = pb::DropLossesRequest { names });
message!(ConfirmDropReply = pb::ConfirmDropReply { is_dropped });

impl HasMessage for IntactFromRequest {
    type Message = pb::IntactFromRequest;
}

impl HasMessage for IntactFromReply {
    type Message = pb::IntactFromReply;
}

impl HasMessage for DropLossesRequest {
    type Message = pb::DropLossesRequest;
}

impl HasMessage for ConfirmDropReply {
    type Message = pb::ConfirmDropReply;
}

#[cfg(test)]
mod tests {
    use model::TableUid;
    use stored_types::Protobuf;
    use vnode::subscribe::{DropLosses, GroupLoss};

    use super::*;
    use crate::cluster::wire::{decode, encode};

    #[test]
    fn losses_reach_another_node_unchanged() {
        let group = GroupLoss { topic: TopicId(3), group: "g".into(), rows: 10, may_lose_more: true };
        let sent = Protobuf(DropLosses { tables: vec![TableUid(9)], groups: vec![group] });
        assert_eq!(decode::<Protobuf<DropLosses>>(&encode(&sent).unwrap()).unwrap(), sent);
    }
}
