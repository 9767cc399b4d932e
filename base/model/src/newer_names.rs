//! The functions and rule nodes that the previous release lacks. Stored text and plans refer to them by name.

use serde_json::Value;

use crate::cluster_level::{ClusterLevel, Feature};
use crate::error::Result;
use crate::rules::Chain;
use crate::sql_dialect::SqlDialect;

/// What this release adds. Tests fail for a name that is neither here nor in the previous release.
pub const NEWER_NAMES: NewerNames = NewerNames {
    tdengine_functions: &[],
    standard_functions: &[],
    plan_functions: &["local_time_bucket"],
    changed_functions: &["consumption", "counter_event", "increase", "rate"],
    script_functions: &[],
    node_types: &[],
};

/// Lists of names that wait for [`Feature::NewerNames`].
#[derive(Clone, Copy, Debug, Default)]
pub struct NewerNames {
    /// Functions of the TDengine dialect.
    pub tdengine_functions: &'static [&'static str],
    /// Functions of standard SQL.
    pub standard_functions: &'static [&'static str],
    /// UDFs and UDAFs that SQL cannot call by their names. One whose parameters or state change needs a new name.
    pub plan_functions: &'static [&'static str],
    /// Functions to which the previous release gives other results. Stored text may call them, but one node computes all
    /// their results for a query.
    pub changed_functions: &'static [&'static str],
    /// Functions and methods of TBEL.
    pub script_functions: &'static [&'static str],
    /// The class and the alias of each rule node.
    pub node_types: &'static [&'static str],
}

impl NewerNames {
    /// The functions that a plan must not carry to another node.
    #[must_use]
    pub fn withheld_in_plans(&self, level: ClusterLevel) -> Vec<&'static str> {
        if level.has(Feature::NewerNames) {
            return Vec::new();
        }
        [self.tdengine_functions, self.standard_functions, self.plan_functions, self.changed_functions]
            .concat()
    }

    /// # Errors
    /// [`crate::Code::UpgradeNotFinalized`] if `sql` has a function or a clause that cannot be stored at `level`.
    pub fn check_sql(&self, level: ClusterLevel, sql: &str, dialect: SqlDialect) -> Result<()> {
        let words = || sql.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty());
        let mut pairs = words().zip(words().skip(1));
        if pairs
            .any(|(first, next)| first.eq_ignore_ascii_case("closed") && next.eq_ignore_ascii_case("left"))
        {
            level.require(Feature::ClosedLeft)?;
        }
        let names = match dialect {
            SqlDialect::Tdengine => self.tdengine_functions,
            SqlDialect::Standard => self.standard_functions,
        };
        require(level, names.iter().copied().find(|name| calls(sql, name)))
    }

    /// # Errors
    /// [`crate::Code::UpgradeNotFinalized`] if `chain` has a node or calls a function that cannot be stored at `level`.
    pub fn check_chain(&self, level: ClusterLevel, chain: &Chain) -> Result<()> {
        // The compiler of chains reports a document that is no JSON.
        let Ok(document) = serde_json::from_str::<Value>(&chain.document.0) else { return Ok(()) };
        let nodes = document.pointer("/metadata/nodes").and_then(Value::as_array);
        nodes.into_iter().flatten().try_for_each(|node| require(level, self.in_node(node)))
    }

    fn in_node(&self, node: &Value) -> Option<&'static str> {
        let kind = node.get("type")?.as_str()?;
        let has_type = |name: &&str| kind.eq_ignore_ascii_case(name) || kind.ends_with(&format!(".{name}"));
        let settings = node.get("configuration").and_then(Value::as_object).into_iter().flatten();
        let scripts = Vec::from_iter(settings.filter_map(|(_, setting)| setting.as_str()));
        let is_called = |name: &&str| scripts.iter().any(|script| calls(script, name));
        let newer_type = self.node_types.iter().copied().find(has_type);
        newer_type.or_else(|| self.script_functions.iter().copied().find(is_called))
    }
}

fn require(level: ClusterLevel, newer: Option<&str>) -> Result<()> {
    let Some(name) = newer else { return Ok(()) };
    level.require(Feature::NewerNames).map_err(|error| error.about(format_args!("({name})")))
}

/// Whether `text` has the word `name` before a parenthesis or a comment. It may be in a string: that only delays a
/// statement until the upgrade is finalized, and one rule then serves SQL and scripts.
#[must_use]
pub fn calls(text: &str, name: &str) -> bool {
    let (text, name) = (text.to_ascii_lowercase(), name.to_ascii_lowercase());
    text.match_indices(&name).any(|(start, _)| {
        let (before, rest) = text.split_at(start);
        let after = rest.strip_prefix(&name).unwrap_or(rest).trim_start_matches(['"', '`']).trim_start();
        !before.ends_with(|c: char| c.is_alphanumeric() || c == '_')
            && ["(", "/*", "--"].into_iter().any(|next| after.starts_with(next))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::error::Code;
    use crate::integration::SecretJson;
    use crate::rules::Uuid;

    const NAMES: NewerNames = NewerNames {
        tdengine_functions: &["total"],
        standard_functions: &["rollover"],
        plan_functions: &["sum_v2"],
        changed_functions: &["avg"],
        script_functions: &["toRoman"],
        node_types: &["math.TbRomanNode", "roman"],
    };

    #[test]
    fn a_newer_function_is_refused_by_name_in_its_own_dialect() {
        let check = |level, sql: &str| NAMES.check_sql(level, sql, SqlDialect::Tdengine);
        for sql in ["SELECT TOTAL(v)", "SELECT subtotal(v),total\n(v)", "SELECT `total`/**/(v)"] {
            let error = check(ClusterLevel::PREVIOUS, sql).unwrap_err();
            assert!(
                error.code() == Code::UpgradeNotFinalized && error.message().contains("(total)"),
                "{error}"
            );
            check(ClusterLevel::NEWEST, sql).unwrap();
        }
        for sql in ["SELECT total FROM t", "SELECT sub_total(v), totals(v)", "SELECT rollover(v)"] {
            check(ClusterLevel::PREVIOUS, sql).unwrap();
        }
        NAMES.check_sql(ClusterLevel::PREVIOUS, "SELECT rollover(v)", SqlDialect::Standard).unwrap_err();
    }

    #[test]
    fn closed_left_waits_for_its_level() {
        let sql = "SELECT INCREASE(v) FROM t INTERVAL(1h)closed\nLEFT";
        NAMES.check_sql(ClusterLevel::PREVIOUS, sql, SqlDialect::Tdengine).unwrap_err();
        NAMES.check_sql(ClusterLevel::NEWEST, sql, SqlDialect::Tdengine).unwrap();
    }

    #[test]
    fn a_chain_with_a_newer_node_or_function_waits() {
        for (kind, script, is_newer) in [
            ("org.thingsboard.rule.engine.math.TbRomanNode", "", true),
            ("Roman", "", true),
            ("script", "var n = 4;\ntoRoman(n)", true),
            ("script", "return msg.toRoman", false),
        ] {
            let node = json!({"type": kind, "configuration": {"tbelScript": script}});
            let chain = Chain {
                id: Uuid([1; 16]),
                name: "c".to_owned(),
                owner: "root".to_owned(),
                created_ms: 0,
                revision: 1,
                document: SecretJson(json!({"metadata": {"nodes": [node]}}).to_string()),
                calls: Vec::new(),
            };
            assert_eq!(
                NAMES.check_chain(ClusterLevel::PREVIOUS, &chain).is_err(),
                is_newer,
                "{kind} {script}"
            );
            NAMES.check_chain(ClusterLevel::NEWEST, &chain).unwrap();
        }
    }

    #[test]
    fn plans_withhold_functions_only_at_the_previous_level() {
        assert_eq!(NAMES.withheld_in_plans(ClusterLevel::PREVIOUS), ["total", "rollover", "sum_v2", "avg"]);
        assert_eq!(NAMES.withheld_in_plans(ClusterLevel::NEWEST), [""; 0]);
    }
}
