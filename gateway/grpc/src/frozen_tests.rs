//! Executors and servers of the previous release read these messages.

use format_testing::frozen::Types;
use model::Result;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, Orders, Report};
use model::integration::IntegrationId;
use model::rules::{CallId, Queued, Reply, Request};
use model::source_pack::{Outcome, Pack, SessionCall, WalEpoch};

#[test]
fn messages_of_executors_are_frozen() {
    Types::default()
        .postcard::<Report>("Sync")
        .postcard::<(Orders, u32)>("reply to Sync")
        .postcard::<Vec<Event>>("Record")
        .postcard::<Pack>("Ingest")
        .postcard::<Vec<Outcome>>("reply to Ingest")
        .postcard::<IntegrationId>("MakeDurable")
        .postcard::<WalEpoch>("reply to MakeDurable")
        .postcard::<SessionCall>("SourceSession")
        .postcard::<RetryCall>("RetryDeadLetters")
        .postcard::<RetryPage>("reply to RetryDeadLetters")
        .postcard::<(Vec<Request>, Vec<CallId>)>("CallRules")
        .postcard::<Vec<Result<Reply>>>("reply to CallRules")
        .postcard::<Queued>("row of a queue")
        .assert_frozen("executor");
}
