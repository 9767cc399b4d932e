//! Writes a pack of line protocol.

use std::sync::Arc;

use engine::service::{Backfill, TimeChooser};
use engine::{Engine, PointOptions, Session};
use ingest::points::{LineMessages, LinePrecision};
use model::mqtt::MAPPING_OPTIONS;
use model::source_pack::{Messages, Outcome};
use model::{Result, TimeUnit};
use row_writer::RowWriter;

use super::sender::Sender;

const UNITS: [(&str, TimeUnit); 4] = [
    ("s", TimeUnit::Second),
    ("ms", TimeUnit::Millisecond),
    ("us", TimeUnit::Microsecond),
    ("ns", TimeUnit::Nanosecond),
];

/// Stores the messages in `database`, by the `options` of their mapping. `session` is that of the sender's user.
pub(super) async fn write_lines(
    (engine, writer): (&Engine, &RowWriter),
    session: &Session,
    sender: Sender,
    (database, options): (&str, &[(String, String)]),
    messages: Arc<Messages>,
    backfill: Option<&Backfill>,
) -> Result<Vec<Outcome>> {
    let lines = LineMessages::new(sender.client, sender.is_producer, messages, precision(options));
    let lines = Arc::new(lines.received_at(backfill.map(|backfill| Arc::clone(backfill.received_ns()))));
    let options = PointOptions {
        database: database.to_owned(),
        ttl_days: None,
        table_name_key: None,
        retention_policy: None,
        partial: true,
        errors_max: 1,
    };
    let chooser = backfill.map(|backfill| backfill as &dyn TimeChooser);
    let written =
        engine.write_points_with(session, options, Arc::<LineMessages>::clone(&lines), chooser).await?;
    let database = Arc::clone(&engine.cache().catalog().database(database)?.info);
    for (table, rows) in &written.generated {
        writer.pace(&database, table, *rows).await?;
    }
    Ok(lines.outcomes())
}

fn precision(options: &[(String, String)]) -> LinePrecision {
    let [time_unit, ..] = MAPPING_OPTIONS;
    let given = options.iter().find(|(name, _)| name == time_unit);
    let unit = given.and_then(|(_, given)| UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(given)));
    unit.map_or(LinePrecision::Auto, |(_, unit)| LinePrecision::Given(*unit))
}
