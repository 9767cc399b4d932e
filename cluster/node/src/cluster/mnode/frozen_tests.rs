//! The previous release reads these messages.

use format_testing::frozen::Types;
use mnode::{ChangeId, ConsumerAssignment, ConsumerRow, Executors, HeartbeatReply, SubscriptionRow};
use model::executor::Orders;
use model::stream::Stream;
use model::{Result, Version};

use super::protocol::{Reply, Request, Watch};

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
