//! The previous release reads these messages.

use format_testing::frozen::Types;
use mnode::{
    ChangeId, ConsumerAssignment, ConsumerRow, DatabaseSpec, Executors, HeartbeatReply, SubscriptionRow,
};
use model::executor::Orders;
use model::stream::Stream;
use model::{ClusterLevel, Code, DatabaseChange, DatabaseOptions, Result, Version};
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
        .postcard::<Vec<Stream>>("reply to Streams")
        .assert_frozen("mnode-calls");
}

#[test]
fn newer_options_wait_for_their_level_and_then_reach_the_leader() {
    let create = |unread_period_s| {
        let mut options = DatabaseOptions::default();
        options.wal.unread_period_s = unread_period_s;
        MetadataChange::CreateDatabase(Box::new(DatabaseSpec {
            name: "d".into(),
            if_not_exists: false,
            options,
        }))
    };
    let sent = |change: MetadataChange, level| -> Result<MetadataChange> {
        decode(&encode(&change.for_peer(level)?)?)
    };
    let alter = |change| MetadataChange::AlterDatabase { name: "d".into(), changes: vec![change] };
    for change in [
        create(-1),
        alter(DatabaseChange::WalUnreadPeriodS(0)),
        alter(DatabaseChange::DefaultPolicy("autogen".into())),
        alter(DatabaseChange::SsKeepLocalMinutes(0)),
    ] {
        let code = sent(change, ClusterLevel::PREVIOUS).err().map(|error| error.code());
        assert_eq!(code, Some(Code::UpgradeNotFinalized));
    }
    assert!(matches!(sent(create(0), ClusterLevel::PREVIOUS), Ok(MetadataChange::CreateDatabase(_))));
    assert!(matches!(
        sent(create(60), ClusterLevel::NEWEST),
        Ok(MetadataChange::CreateDatabaseWithOptions { options, .. })
            if options == [DatabaseChange::WalUnreadPeriodS(60)]
    ));
}
