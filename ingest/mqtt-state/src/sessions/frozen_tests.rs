//! The previous release reads these calls and rows.

use format_testing::frozen::{Types, assert_lines};
use mnode::MqttSessionId;

use super::format::State;
use super::payload_table::PAYLOADS;
use super::protocol::{Answers, Batch, Call, Closed, News, Page, SessionStatus};
use super::table::SESSIONS;

#[test]
fn calls_about_sessions_and_their_table_are_frozen() {
    Types::default()
        .postcard::<Call>("call")
        .postcard::<Batch>("batch of Change")
        .postcard::<Answers>("reply to Change")
        .postcard::<Result<Page, Closed>>("reply to Read")
        .postcard::<News>("reply to Watch")
        .postcard::<Vec<(MqttSessionId, SessionStatus)>>("reply to Describe")
        .postcard::<State>("stored state")
        .assert_frozen("mqtt-sessions");
    assert_lines("mqtt-session-table", [SESSIONS, PAYLOADS].map(|stable| stable.create_statement()));
}
