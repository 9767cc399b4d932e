//! The previous release reads these messages.

use format_testing::frozen::{Types, assert_lines};
use model::{Error, Version, VgroupId};
use routing::relay::{RelayReply, RelayRequest};
use routing::{DnodeLoad, DnodeReport, LeaderService, SnapshotContents};

use super::wire::Service;
use super::{backup, control, host, join, snapshot, sweep, verification};

#[test]
fn messages_between_nodes_are_frozen() {
    Types::default()
        .postcard::<Error>("error")
        .postcard::<join::Registration>("join")
        .postcard::<join::Reply>("reply to join")
        .postcard::<host::HostRequest>("host")
        .postcard::<DnodeReport>("reply to Report")
        .postcard::<DnodeLoad>("reply to Load")
        .postcard::<vnode::WalHold>("reply to WalHold")
        .postcard::<verification::Verdict>("reply to Verify")
        .postcard::<routing::ScrubStatus>("reply to ScrubStatus")
        .postcard::<routing::TierReport>("reply to TierReport")
        .postcard::<sweep::SweepRequest>("sweep")
        .postcard::<snapshot::SnapshotRequest>("snapshot")
        .postcard::<snapshot::Receiver>("receiver of a snapshot")
        .postcard::<vnode::BucketRequest>("bucket")
        .postcard::<vnode::BucketCopy>("reply to bucket")
        .postcard::<snapshot::Header>("reply to snapshot")
        .postcard::<(VgroupId, control::Order, Option<Version>)>("control")
        .postcard::<::mnode::FinalState>("reply to FinalState")
        .postcard::<backup::Request>("backup")
        .postcard::<(u64, SnapshotContents, Option<u32>)>("reply to Take")
        .postcard::<(LeaderService, VgroupId)>("leader")
        .postcard::<RelayRequest>("mqtt")
        .postcard::<RelayReply>("reply to mqtt")
        .assert_frozen("peers");
}

#[test]
fn the_numbers_of_services_are_frozen() {
    use Service::{Backup, Control, Host, Join, Leader, Mnode, Mqtt, Sweep, Vnode};
    let services = [Join, Host, Control, Vnode, Mnode, Mqtt, Leader, Backup, Sweep];
    assert_lines("peer-services", services.map(|service| format!("{} {service:?}", service as u32)));
}
