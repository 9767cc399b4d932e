//! The previous release reads these messages.

use format_testing::frozen::Types;
use mnode::{
    ChangeId, ConsumerAssignment, ConsumerRow, DatabaseSpec, Executors, HeartbeatReply, SubscriptionRow,
};
use model::executor::Orders;
use model::{DatabaseChange, DatabaseOptions, Result, Version};
use routing::MetadataChange;

use super::protocol::{Reply, Request, Watch};
use crate::cluster::wire::{decode, encode};

#[test]
fn calls_of_the_mnode_are_frozen() {
    Types::default()
        .postcard::<(Option<ChangeId>, Request)>("request")
        .postcard::<Watch>("watch")
        .postcard::<Reply<Version>>("reply to ChangeMqttSessions")
        // The other replies have the same wrapper.
        .postcard::<Vec<Result<()>>>("reply to CheckConsume")
        .postcard::<HeartbeatReply>("reply to Heartbeat")
        .postcard::<ConsumerAssignment>("reply to Assignment")
        .postcard::<Vec<ConsumerRow>>("reply to Consumers")
        .postcard::<Vec<SubscriptionRow>>("reply to Subscriptions")
        .postcard::<Orders>("reply to ExecutorSync")
        .postcard::<Executors>("reply to Executors")
        .postcard::<Option<model::Release>>("release of an executor")
        .assert_frozen("mnode-calls");
}

#[test]
fn options_that_postcard_skips_reach_the_leader() {
    let sent = |unread_period_s| -> MetadataChange {
        let mut options = DatabaseOptions::default();
        options.wal.unread_period_s = unread_period_s;
        let spec = Box::new(DatabaseSpec { name: "d".into(), if_not_exists: false, options });
        decode(&encode(&MetadataChange::CreateDatabase(spec).for_peer()).unwrap()).unwrap()
    };
    assert!(matches!(sent(0), MetadataChange::CreateDatabase(_)));
    assert!(matches!(sent(60),
        MetadataChange::CreateDatabaseWithOptions { options, .. } if options == [DatabaseChange::WalUnreadPeriodS(60)]));
}
