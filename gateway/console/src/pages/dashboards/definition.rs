//! The JSON form of a dashboard, which is stored, exported and imported.

use gateway_http::Params;
use model::document::DocumentKind;
use model::{Code, Error, Result, SqlDialect};
use serde::{Deserialize, Serialize};

use super::range::{Range, Refresh, TimeZone};
use super::thresholds::Thresholds;

pub(super) const PANELS_MAX: usize = 50;
pub(super) const TITLE_CHARS_MAX: usize = 200;
pub(super) const UNIT_CHARS_MAX: usize = 20;
pub(super) const DECIMALS_MAX: u8 = 10;
const SQL_BYTES_MAX: usize = 32 << 10;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a dashboard")]
pub(super) struct Definition {
    /// Only a file has it. The name of a stored dashboard is that of its document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub range: Range,
    pub refresh: Refresh,
    /// Without it, each viewer's own zone applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<TimeZone>,
    /// The tag that the selector offers first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    pub panels: Vec<Panel>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a panel with a title and sql")]
pub(super) struct Panel {
    pub title: String,
    #[serde(default, rename = "type")]
    pub kind: Kind,
    /// An alarm panel has none.
    #[serde(default)]
    pub sql: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    #[serde(default)]
    pub dialect: SqlDialect,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unit: String,
    /// The digits after the point. Without it, each type of panel has its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decimals: Option<u8>,
    #[serde(default)]
    pub width: Width,
    /// Whether the series of a bar chart are drawn on top of each other.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stacked: bool,
    /// Whether the query keeps its own conditions on time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_range: bool,
    #[serde(default, skip_serializing_if = "Thresholds::is_empty")]
    pub thresholds: Thresholds,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    #[default]
    Chart,
    Bar,
    Value,
    Table,
    Alarms,
}

impl Kind {
    pub const ALL: [(Self, &str); 5] = [
        (Self::Chart, "Time chart"),
        (Self::Bar, "Bar chart"),
        (Self::Value, "Single value"),
        (Self::Table, "Table"),
        (Self::Alarms, "Alarms"),
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Chart => "chart",
            Self::Bar => "bar",
            Self::Value => "value",
            Self::Table => "table",
            Self::Alarms => "alarms",
        }
    }

    /// The parameter `type`.
    pub fn of(params: &Params) -> Result<Option<Self>> {
        params.parse("type", "chart, bar, value, table or alarms", |name| {
            Self::ALL.into_iter().map(|(kind, _)| kind).find(|kind| kind.name() == name)
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Width {
    Narrow,
    #[default]
    Half,
    Full,
}

impl Width {
    pub const ALL: [(Self, &str); 3] = [(Self::Narrow, "Narrow"), (Self::Half, "Half"), (Self::Full, "Full")];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Narrow => "narrow",
            Self::Half => "half",
            Self::Full => "full",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().map(|(width, _)| width).find(|width| width.name() == name)
    }
}

impl Definition {
    pub fn parse(text: &str) -> Result<Self> {
        let (text, bytes_max) = (text.trim_start_matches('\u{feff}'), DocumentKind::Dashboard.bytes_max());
        if text.len() > bytes_max {
            return Err(too_large(format!(
                "the JSON has {} bytes, and the limit is {bytes_max}",
                text.len()
            )));
        }
        // serde would also read an array as the fields in their order.
        if !text.trim_start().starts_with('{') {
            return Err(not_a_dashboard("the text is not a JSON object"));
        }
        let definition: Self = serde_json::from_str(text).map_err(not_a_dashboard)?;
        definition.require_sql(text)?;
        definition.check()?;
        Ok(definition)
    }

    /// Only an alarm panel may omit `sql` in `text`. An empty query is an error of its panel alone.
    fn require_sql(&self, text: &str) -> Result<()> {
        let json: serde_json::Value = serde_json::from_str(text).map_err(not_a_dashboard)?;
        for (index, panel) in self.panels.iter().enumerate() {
            if panel.kind != Kind::Alarms
                && panel.sql.is_empty()
                && json.pointer(&format!("/panels/{index}/sql")).is_none()
            {
                return Err(not_a_dashboard(format_args!("missing field `sql` (panel {})", index + 1)));
            }
        }
        Ok(())
    }

    /// The text of a file, and of the stored document.
    pub fn to_json(&self) -> Result<String> {
        self.check()?;
        serde_json::to_string_pretty(self).map_err(Error::internal)
    }

    fn check(&self) -> Result<()> {
        if self.panels.len() > PANELS_MAX {
            return Err(too_large(format!("a dashboard has at most {PANELS_MAX} panels")));
        }
        let mut panels = self.panels.iter().zip(1..);
        panels.try_for_each(|(panel, number)| {
            panel.check().map_err(|e| e.about(format_args!("(panel {number})")))
        })
    }
}

impl Panel {
    pub fn check(&self) -> Result<()> {
        if self.decimals > Some(DECIMALS_MAX) {
            return Err(Error::text(
                Code::DocumentInvalid,
                format!("a panel shows at most {DECIMALS_MAX} decimals"),
            )
            .hint("choose fewer"));
        }
        let sizes = [
            ("title", self.title.chars().count(), TITLE_CHARS_MAX, "characters"),
            ("unit", self.unit.chars().count(), UNIT_CHARS_MAX, "characters"),
            ("query", self.sql.len(), SQL_BYTES_MAX, "bytes"),
        ];
        match sizes.into_iter().find(|(_, size, limit, _)| size > limit) {
            Some((field, _, limit, unit)) => {
                Err(Error::text(Code::DocumentInvalid, format!("a {field} has at most {limit} {unit}"))
                    .hint("shorten it"))
            }
            None => self.thresholds.check(),
        }
    }
}

fn not_a_dashboard(cause: impl std::fmt::Display) -> Error {
    Error::text(Code::DocumentInvalid, format!("invalid dashboard: {cause}"))
        .hint("use the JSON that Export writes; `tidemark manual dashboards` lists its fields")
}

fn too_large(problem: String) -> Error {
    Error::text(Code::DocumentInvalid, problem).hint("move some panels to another dashboard")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_reads_back_and_omitted_fields_have_defaults() {
        let text =
            "\u{feff}\r\n{\"panels\": [{\"title\": \"<b>\", \"sql\": \"SELECT 1\", \"unit\": \"°C\"}]}";
        let definition = Definition::parse(text).unwrap();
        assert_eq!((definition.range.to_string(), definition.panels[0].kind), ("1h".into(), Kind::Chart));
        assert_eq!(Definition::parse(&definition.to_json().unwrap()).unwrap(), definition);
    }

    #[test]
    fn thresholds_and_an_alarm_panel_without_sql_read_back() {
        let text = r#"{"panels": [{"title": "a", "type": "alarms"}, {"title": "b", "type": "bar", "sql": "SELECT 1",
            "thresholds": {"base": "red", "steps": [{"from": 0.1, "colour": "green"}]}}]}"#;
        let definition = Definition::parse(text).unwrap();
        let json = definition.to_json().unwrap();
        assert_eq!(json.matches("thresholds").count(), 1, "an older release refuses the member");
        assert!(!["columns", "decimals", "stacked"].iter().any(|newer| json.contains(newer)), "{json}");
        assert_eq!(Definition::parse(&json).unwrap(), definition);
    }

    #[test]
    fn an_invalid_file_is_refused_with_the_cause() {
        let panel = r#"{"title": "t", "sql": "SELECT 1"}"#;
        let many = format!(r#"{{"panels": [{}]}}"#, [panel; PANELS_MAX + 1].join(","));
        let unit =
            format!(r#"{{"panels": [{panel}, {{"title": "", "sql": "", "unit": "{}"}}]}}"#, "m".repeat(21));
        for (text, cause) in [
            ("[]", "not a JSON object"),
            ("{\n\"panel\": []}", "unknown field `panel`"),
            (r#"{"refresh": 10}"#, "expected a string at line 1 column 14"),
            (r#"{"time_zone": "Madrid"}"#, "invalid time_zone \"Madrid\""),
            (r#"{"range": "now-1h"}"#, "invalid range \"now-1h\""),
            (r#"{"panels": [{"title": "t"}]}"#, "missing field `sql`"),
            (r#"{"panels": [{"title": "t", "sql": "", "type": "pie"}]}"#, "`chart`, `bar`, `value`"),
            (
                r#"{"panels": [{"title": "t", "sql": "", "thresholds": {"base": "pink"}}]}"#,
                "`green`, `amber`",
            ),
            (r#"{"panels": [{"title": "t", "sql": "", "decimals": 11}]}"#, "at most 10 decimals (panel 1)"),
            (r#"{"panels": ["#, "EOF"),
            (&many, "at most 50 panels"),
            (&unit, "a unit has at most 20 characters (panel 2)"),
            (&" ".repeat(1 << 20), "the limit is"),
        ] {
            let error = Definition::parse(text).unwrap_err();
            assert!(error.message().contains(cause), "{error}");
        }
    }
}
