//! The question before a destructive script runs.

use std::time::Duration;

use engine::DeletePreview;
use model::{Zone, format_timestamp};
use query::source::TimeRange;
use tokio::time::Instant;

use super::script::Script;
use crate::web::Operator;

/// The most consequences that the question lists.
const CONSEQUENCES_MAX: usize = 20;
/// How long the question waits for the rows of all DELETEs to be counted.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// Lists the consequences. A DELETE that cannot be planned yet, such as one on a table that the script creates, has no details.
pub(super) async fn question(operator: &Operator, script: &Script) -> String {
    let Operator { engine, session, .. } = operator;
    let mut lines = Vec::from_iter(script.consequences.iter().take(CONSEQUENCES_MAX).cloned());
    let deadline = Instant::now() + COUNT_TIMEOUT;
    for delete in &script.deletes {
        let Some(line) = lines.get_mut(delete.consequence) else { break };
        let zone = delete.zone.map_or(operator.zone, |set| set.unwrap_or(engine.time_zone()));
        let cx = engine.context(delete.database.clone(), zone).with_dialect(delete.dialect);
        let sql = script.text.get(delete.range.clone()).unwrap_or_default();
        if let Ok(preview) = engine.preview_delete(session, &cx, sql, deadline).await {
            line.push_str(&details(preview, zone));
        }
    }
    if script.consequences.len() > CONSEQUENCES_MAX {
        lines.push(format!(
            "{} more destructive statements follow.",
            script.consequences.len() - CONSEQUENCES_MAX
        ));
    }
    format!("Run this? Nothing has run yet.\n\n{}", lines.join("\n"))
}

fn details(preview: DeletePreview, zone: Zone) -> String {
    let show = |ticks: i64| format_timestamp(ticks, preview.precision, zone);
    let times = match preview.range {
        range if range.is_empty() => "none".to_owned(),
        TimeRange { first: i64::MIN, last_inclusive: i64::MAX } => "all".to_owned(),
        TimeRange { first: i64::MIN, last_inclusive } => format!("up to {}", show(last_inclusive)),
        TimeRange { first, last_inclusive: i64::MAX } => format!("from {} on", show(first)),
        TimeRange { first, last_inclusive } => format!("from {} to {}", show(first), show(last_inclusive)),
    };
    let rows = preview.rows.map_or_else(|| "not counted".to_owned(), |rows| rows.to_string());
    format!("\nTimes: {times}. Rows now: {rows}.")
}

#[cfg(test)]
mod tests {
    use model::Precision;

    use super::*;

    #[test]
    fn a_delete_shows_its_range_and_rows() {
        let text = |first, last_inclusive, rows| {
            let range = TimeRange { first, last_inclusive };
            details(DeletePreview { range, precision: Precision::Ms, rows }, Zone::UTC)
        };
        assert_eq!(text(i64::MIN, 999, Some(3)), "\nTimes: up to 1970-01-01T00:00:00.999Z. Rows now: 3.");
        assert_eq!(text(i64::MIN, i64::MAX, None), "\nTimes: all. Rows now: not counted.");
        assert_eq!(text(1, 0, Some(0)), "\nTimes: none. Rows now: 0.");
    }
}
