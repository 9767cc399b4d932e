//! Keeps SQL and rule chains that the previous release cannot run out of the catalog, until the upgrade is finalized.

use mnode::{ReloadSpec, RuleChange, StreamChange, TopicSpec, ViewSpec};
use model::{ClusterLevel, Feature, NewerNames, Result, SqlDialect};
use query::topic::{TopicDefinition, calls_time_bucket};
use routing::MetadataChange;

/// Refuses a change that stores one of `names` too early.
pub(crate) fn check(names: &NewerNames, level: ClusterLevel, change: &MetadataChange) -> Result<()> {
    match change {
        // An alert is a topic too. The topic of a database has no definition.
        MetadataChange::CreateTopic(TopicSpec { definition, .. })
        | MetadataChange::ReloadTopic(ReloadSpec { definition, .. }) => {
            let Ok(topic) = serde_json::from_str::<TopicDefinition>(definition) else { return Ok(()) };
            if topic.has_local_days {
                level.require(Feature::LocalDays)?;
            }
            let query = topic.alert.as_ref().and_then(|alert| alert.query.as_ref());
            names.check_sql(level, query.map_or(&topic.sql, |query| &query.sql), topic.dialect)
        }
        MetadataChange::CreateView(ViewSpec { definition, .. }) => {
            if calls_time_bucket(&definition.sql, definition.dialect) {
                level.require(Feature::LocalDays)?;
            }
            names.check_sql(level, &definition.sql, definition.dialect)
        }
        MetadataChange::Stream(StreamChange::Create { stream, .. }) => {
            names.check_sql(level, &stream.sql, SqlDialect::Tdengine)
        }
        MetadataChange::ReplaceStream(replacement) => {
            names.check_sql(level, &replacement.0.sql, SqlDialect::Tdengine)
        }
        MetadataChange::Rules(RuleChange::SaveChains { chains, .. }) => {
            chains.iter().try_for_each(|chain| names.check_chain(level, chain))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use mnode::ViewDefinition;
    use model::Code;
    use serde_json::json;

    use super::*;

    const SQL: &str = "SELECT ts, total(v) FROM t";

    #[test]
    fn a_view_with_time_bucket_waits_for_the_level() {
        let sql = "SELECT time_bucket('1 day', ts) FROM t".to_owned();
        let definition = ViewDefinition { sql, dialect: SqlDialect::Standard, sources: Vec::new() };
        let view = ViewSpec { database: "d".to_owned(), name: "v".to_owned(), or_replace: false, definition };
        let (names, change) = (NewerNames::default(), MetadataChange::CreateView(view));
        assert_eq!(
            check(&names, ClusterLevel::PREVIOUS, &change).unwrap_err().code(),
            Code::UpgradeNotFinalized
        );
        check(&names, ClusterLevel::NEWEST, &change).unwrap();
    }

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
}
