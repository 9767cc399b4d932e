//! The previous release refuses these tables with any other column.

use format_testing::frozen::assert_lines;

use crate::{ALARMS, events, mqtt, queues, rejected};

#[test]
fn the_tables_of_the_logs_are_frozen() {
    let stables = [
        ALARMS,
        events::STABLE,
        events::letters::STABLE,
        mqtt::MESSAGES,
        mqtt::RETAINED,
        queues::rows::new_stable("queue"),
        rejected::entry::STABLE,
    ];
    assert_lines("log-tables", stables.map(|stable| stable.create_statement()));
}
