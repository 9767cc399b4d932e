//! Writes a pack of line protocol.

use std::sync::Arc;

use engine::{PointOptions, Session};
use ingest::points::{LineMessages, LinePrecision};
use model::mqtt::MAPPING_OPTIONS;
use model::source::Inbound;
use model::source_pack::{Messages, Outcome};
use model::{Result, TimeUnit};

use super::SourceWriter;
use super::order::Turn;

const UNITS: [(&str, TimeUnit); 4] = [
    ("s", TimeUnit::Second),
    ("ms", TimeUnit::Millisecond),
    ("us", TimeUnit::Microsecond),
    ("ns", TimeUnit::Nanosecond),
];

impl SourceWriter {
    /// `session` is that of the owner of the source called `name`.
    pub(super) async fn write_lines(
        &self,
        session: &Session,
        name: &str,
        inbound: &Inbound,
        messages: Arc<Messages>,
        turn: Turn,
    ) -> Result<Vec<Outcome>> {
        let lines = Arc::new(LineMessages::new(name.to_owned(), messages, precision(&inbound.options)));
        let options = PointOptions {
            database: inbound.database.clone(),
            ttl_days: None,
            table_name_key: None,
            retention_policy: None,
            partial: true,
            errors_max: 1,
        };
        turn.wait().await;
        let written = self.engine.write_points(session, options, Arc::<LineMessages>::clone(&lines)).await?;
        let database = Arc::clone(&self.engine.cache().catalog().database(&inbound.database)?.info);
        for (table, rows) in &written.generated {
            self.writer.pace(&database, table, *rows).await?;
        }
        Ok(lines.outcomes())
    }
}

fn precision(options: &[(String, String)]) -> LinePrecision {
    let [time_unit, ..] = MAPPING_OPTIONS;
    let given = options.iter().find(|(name, _)| name == time_unit);
    let unit = given.and_then(|(_, given)| UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(given)));
    unit.map_or(LinePrecision::Auto, |(_, unit)| LinePrecision::Given(*unit))
}
