//! The previous release reads these messages and records.

use format_testing::frozen::Types;

use super::Members;
use crate::checkpoint::LogPosition;
use crate::wire::{Appended, HeartbeatReply, Request, Voted, WireVote};

#[test]
fn messages_and_memberships_are_frozen() {
    Types::default()
        .postcard::<Request>("request")
        .postcard::<HeartbeatReply>("reply to Heartbeat")
        .postcard::<crate::stall::DiskHealth>("health of the disk")
        .postcard::<Appended>("reply to Append")
        .postcard::<Voted>("reply to Vote")
        .postcard::<(WireVote, bool)>("reply to Snapshot")
        .postcard::<Members>("membership record")
        .postcard::<(Option<LogPosition>, Members)>("membership in a checkpoint")
        .assert_frozen("raft");
}
