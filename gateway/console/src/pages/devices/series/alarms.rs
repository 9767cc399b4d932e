//! The active alarms of series, as far as the viewer may read them.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use model::Result;
use model::cold::ColdSort as _;
use model::rules::{Alarm, Severity};
use services::AlarmFilter;

use super::tables::Table;
use crate::pages::alerts::severity_label;
use crate::pages::devices::layout::clip;
use crate::pages::rules::in_time;
use crate::ui;
use crate::web::Operator;

pub(super) const ACTIVE: &[&str] = &["ACTIVE_UNACK", "ACTIVE_ACK"];
/// Older active alarms are neither shown nor sorted by.
const ALARMS_MAX: usize = 1_000;
/// The alarms that a row of the list names.
const NAMED_MAX: usize = 3;

/// By database and table, the most serious first.
#[derive(Default)]
pub(super) struct ActiveAlarms(BTreeMap<(String, String), Vec<Alarm>>);

impl ActiveAlarms {
    pub async fn newest(operator: &Operator) -> Result<Self> {
        Self::of(operator, &[]).await
    }

    /// Those of these databases' tables, or of all if there are none.
    pub async fn of(operator: &Operator, tables: &[(&str, &str)]) -> Result<Self> {
        let filter = AlarmFilter { statuses: ACTIVE, severity: None, kind: None, search: "", tables };
        let mut listed =
            in_time(operator.services.rules.list_alarms(&operator.session, filter, 0..ALARMS_MAX)).await?;
        listed.cold_sort_by_key(|it| rank(it.alarm.severity));
        let mut all = Self::default();
        for alarm in listed.into_iter().map(|it| it.alarm) {
            let key = (alarm.originator.database.clone(), alarm.originator.name.clone());
            all.0.entry(key).or_default().push(alarm);
        }
        Ok(all)
    }

    fn get(&self, database: &str, table: &str) -> &[Alarm] {
        self.0.get(&(database.to_owned(), table.to_owned())).map_or(&[], Vec::as_slice)
    }

    /// The children of `table` that have alarms.
    pub fn children_of(&self, table: &Table) -> BTreeSet<&str> {
        let originators = self.0.values().flatten().map(|alarm| &alarm.originator);
        let children = originators.filter(|it| it.database == table.database() && it.stable == table.name);
        children.map(|it| it.name.as_str()).collect()
    }

    /// Negative, and lowest for the most serious alarm. `None` without an alarm.
    pub fn rank(&self, database: &str, table: &str) -> Option<i64> {
        self.get(database, table).first().map(|alarm| rank(alarm.severity))
    }

    /// Empty without an alarm.
    pub fn badges(&self, database: &str, table: &str) -> Html {
        let alarms = self.get(database, table);
        html! {
            @for alarm in alarms.iter().take(NAMED_MAX) {
                @let (tone, severity) = severity_label(alarm.severity);
                (ui::badge(tone, &format!("{severity}: {}", clip(&alarm.kind, 30)))) " "
            }
            @if alarms.len() > NAMED_MAX { span.muted.nowrap { (alarms.len() - NAMED_MAX) " more" } }
        }
    }
}

const fn rank(severity: Severity) -> i64 {
    match severity {
        Severity::Critical => -5,
        Severity::Major => -4,
        Severity::Minor => -3,
        Severity::Warning => -2,
        Severity::Indeterminate => -1,
    }
}
