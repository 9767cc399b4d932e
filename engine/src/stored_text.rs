//! Keeps SQL, rule chains, dashboards and options that the previous release cannot use out of the catalog, until the upgrade
//! is finalized.

use mnode::{DocumentChange, ReloadSpec, RuleChange, StreamChange, TopicSpec, ViewSpec};
use model::document::DocumentKind;
use model::{ClusterLevel, DatabaseChange, Feature, NewerNames, Result, SqlDialect};
use query::lexer::{Lexer, Token};
use query::topic::TopicDefinition;
use routing::MetadataChange;
use serde_json::Value;

/// Refuses a change that stores one of `names` too early.
pub(crate) fn check(names: &NewerNames, level: ClusterLevel, change: &MetadataChange) -> Result<()> {
    match change {
        // An alert is a topic too. The topic of a database has no definition.
        MetadataChange::CreateTopic(TopicSpec { definition, .. })
        | MetadataChange::ReloadTopic(ReloadSpec { definition, .. }) => {
            let Ok(topic) = serde_json::from_str::<TopicDefinition>(definition) else { return Ok(()) };
            let query = topic.alert.as_ref().and_then(|alert| alert.query.as_ref());
            check_sql(names, level, query.map_or(&topic.sql, |query| &query.sql), topic.dialect)
        }
        MetadataChange::CreateView(ViewSpec { definition, .. }) => {
            check_sql(names, level, &definition.sql, definition.dialect)
        }
        MetadataChange::Stream(StreamChange::Create { stream, .. }) => {
            check_sql(names, level, &stream.sql, SqlDialect::Tdengine)
        }
        MetadataChange::Rules(RuleChange::SaveChains { chains, .. }) => {
            chains.iter().try_for_each(|chain| names.check_chain(level, chain))
        }
        MetadataChange::Document(
            DocumentChange::Create { draft, .. } | DocumentChange::Save { draft, .. },
        ) if draft.kind == DocumentKind::Dashboard => check_dashboard(names, level, &draft.body),
        MetadataChange::CreateDatabase(spec) => check_options(level, &spec.options.newer_options()),
        MetadataChange::AlterDatabase { changes, .. } => check_options(level, changes),
        _ => Ok(()),
    }
}

fn check_options(level: ClusterLevel, changes: &[DatabaseChange]) -> Result<()> {
    changes.iter().filter_map(DatabaseChange::feature).try_for_each(|feature| level.require(feature))
}

/// The previous release refuses to show a dashboard with a member or a value that it does not know.
fn check_dashboard(names: &NewerNames, level: ClusterLevel, json: &str) -> Result<()> {
    // The check of the draft reports a text that is no JSON.
    let Ok(dashboard) = serde_json::from_str::<Value>(json) else { return Ok(()) };
    let has =
        |object: &Value, member: &str, text: &str| object.get(member).is_some_and(|value| value == text);
    let require = |option: &str| {
        level
            .require(Feature::NewerFields)
            .map_err(|error| error.about(format_args!("(the dashboard option {option})")))
    };
    if has(&dashboard, "range", "last_month") {
        require("last_month")?;
    }
    for panel in dashboard.get("panels").and_then(Value::as_array).into_iter().flatten() {
        let members = ["/decimals", "/stacked", "/thresholds/columns"];
        if let Some(member) = members.into_iter().find(|member| panel.pointer(member).is_some()) {
            require(member.trim_start_matches('/'))?;
        }
        if has(panel, "width", "narrow") {
            require("narrow")?;
        }
        let dialect =
            if has(panel, "dialect", "standard") { SqlDialect::Standard } else { SqlDialect::Tdengine };
        check_sql(names, level, panel.get("sql").and_then(Value::as_str).unwrap_or_default(), dialect)?;
    }
    Ok(())
}

fn check_sql(names: &NewerNames, level: ClusterLevel, sql: &str, dialect: SqlDialect) -> Result<()> {
    let is = |token: &Token, word: &str| {
        sql.get(token.start..token.end).is_some_and(|text| text.eq_ignore_ascii_case(word))
    };
    let tokens = Lexer::in_dialect(sql, dialect).tokens();
    if tokens
        .windows(3)
        .any(|found| found.iter().zip([")", "CLOSED", "RIGHT"]).all(|(token, word)| is(token, word)))
    {
        level.require(Feature::ClosedRight)?;
    }
    names.check_sql(level, sql, dialect)
}

#[cfg(test)]
mod tests {
    use mnode::ViewDefinition;
    use model::Code;
    use serde_json::json;

    use super::*;

    const SQL: &str = "SELECT ts, total(v) FROM t";

    #[test]
    fn topics_and_views_with_a_newer_function_wait_for_the_level() {
        let names = NewerNames { standard_functions: &["total"], ..NewerNames::default() };
        let topic = json!({
            "sql": SQL, "relation": 1, "child": null, "kind": "Normal", "precision": model::Precision::Ms,
            "columns": [], "zone": "UTC", "now_ns": 0, "dialect": SqlDialect::Standard,
        });
        let reload = ReloadSpec {
            name: "t".to_owned(),
            if_exists: false,
            database: "d".to_owned(),
            of_stable: false,
            sql: SQL.to_owned(),
            schema_json: None,
            definition: topic.to_string(),
        };
        let definition =
            ViewDefinition { sql: SQL.to_owned(), dialect: SqlDialect::Standard, sources: Vec::new() };
        let view = ViewSpec { database: "d".to_owned(), name: "v".to_owned(), or_replace: false, definition };
        for change in [MetadataChange::ReloadTopic(reload), MetadataChange::CreateView(view)] {
            let refused = check(&names, ClusterLevel::PREVIOUS, &change).unwrap_err();
            assert_eq!(refused.code(), Code::UpgradeNotFinalized);
            check(&names, ClusterLevel::NEWEST, &change).unwrap();
            check(&NewerNames::default(), ClusterLevel::PREVIOUS, &change).unwrap();
        }
    }

    #[test]
    fn closed_right_waits_for_the_level() {
        let allows =
            |level, sql: &str| check_sql(&NewerNames::default(), level, sql, SqlDialect::Tdengine).is_ok();
        let sql = "SELECT COUNT(*) FROM t INTERVAL(1h) closed /* c */ Right";
        assert!(!allows(ClusterLevel::PREVIOUS, sql) && allows(ClusterLevel::NEWEST, sql));
        assert!(allows(
            ClusterLevel::PREVIOUS,
            "SELECT ') CLOSED RIGHT' FROM closed RIGHT JOIN t ON closed.ts = t.ts"
        ));
    }

    #[test]
    fn newer_options_of_a_dashboard_wait_for_the_level() {
        let checked = |level, dashboard: &Value| {
            let (kind, body) = (DocumentKind::Dashboard, dashboard.to_string());
            let draft = model::document::DocumentDraft { kind, name: "d".to_owned(), body };
            let change = MetadataChange::Document(DocumentChange::Save { id: 1, revision: 1, draft });
            check(&model::NEWER_NAMES, level, &change)
        };
        let released = json!({"range": "this_month", "panels": [
            {"type": "bar", "width": "full", "sql": "SELECT decimals FROM stacked", "thresholds": {"steps": []}},
        ]});
        checked(ClusterLevel::PREVIOUS, &released).unwrap();
        for (dashboard, option) in [
            (json!({"range": "last_month"}), "last_month"),
            (json!({"panels": [{}, {"decimals": 0}]}), "decimals"),
            (json!({"panels": [{"stacked": false}]}), "stacked"),
            (json!({"panels": [{"width": "narrow"}]}), "narrow"),
            (json!({"panels": [{"thresholds": {"columns": []}}]}), "thresholds/columns"),
            (json!({"panels": [{"sql": "SELECT CONSUMPTION(v, 1) FROM t"}]}), "consumption"),
        ] {
            let error = checked(ClusterLevel::PREVIOUS, &dashboard).unwrap_err();
            assert!(error.code() == Code::UpgradeNotFinalized && error.message().contains(option), "{error}");
            checked(ClusterLevel::NEWEST, &dashboard).unwrap();
        }
    }
}
