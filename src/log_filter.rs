//! The `log` setting. `EnvFilter` takes any unknown word for a module and then logs nothing else, so words are checked first.

use model::{Code, Error, Result};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Crates that may be named without a level.
const CRATES: &[&str] = &[
    "tidemark",
    "client",
    "console",
    "engine",
    "executor",
    "gateway",
    "gateway_api",
    "gateway_http",
    "gateway_influxql",
    "gateway_mqtt",
    "grpc",
    "ingest",
    "integrations",
    "mnode",
    "model",
    "mqtt_state",
    "node",
    "proto",
    "query",
    "raft",
    "routing",
    "row_writer",
    "rule_state",
    "streams",
    "system_logs",
    "vnode",
    "vnode_store",
    "wal",
    "datafusion",
    "h2",
    "hyper",
    "openraft",
    "tonic",
    "tower",
];

/// A module's path in a release, and the path that its code had next. A filter for the first also applies to the second.
/// Earlier moves come first, because later ones apply to their results.
const MOVES: &[(&str, &str)] = &[
    ("tidemark::server::engine", "engine"),
    ("tidemark::server::rpc", "grpc"),
    ("engine::backup::running", "engine::backup"),
    ("engine::cluster", "node::cluster"),
    ("engine::integration", "integrations"),
    ("engine::integration::events", "system_logs::events"),
    ("engine::local", "node::local"),
    ("engine::mqtt", "mqtt_state"),
    ("engine::mqtt::relay", "routing::relay"),
    ("engine::mqtt::store", "row_writer"),
    ("engine::rules", "rule_state"),
    ("engine::rules::calls", "rule_state::log"),
    ("engine::rules::state", "rule_state::cleanup"),
    ("engine::rules::state::drop_guard", "rule_state::drop_guard"),
    ("engine::rules::replicas", "system_logs::replicas"),
    ("engine::statement::select", "engine::select"),
    ("engine::streams", "streams"),
    ("gateway::console", "console"),
    ("gateway::http", "gateway_http"),
    ("vnode::subscribe::findings", "vnode::subscribe::read_tracker"),
    ("gateway::mqtt", "gateway_mqtt"),
    ("gateway", "gateway_api"),
];

/// Modules whose only errors say that a Raft core has stopped during a call. It does so at every shutdown and step-down,
/// and the crate `raft` logs any other reason.
const STOPPED_CORE_MODULES: [&str; 3] =
    ["openraft::raft::raft_inner", "openraft::raft::stream_append", "openraft::core::heartbeat::worker"];

/// It warns of each malformed geometry, and quotes it. The sender or the rejected log gets that error.
const GEOMETRY_PARSER: &str = "wkt";

/// Turns off the errors that a normal stop causes and the warnings about input, unless `filter` asks for debugging.
pub(crate) fn without_noise(filter: EnvFilter) -> EnvFilter {
    if filter.max_level_hint().is_none_or(|level| level >= LevelFilter::DEBUG) {
        return filter;
    }
    let modules = STOPPED_CORE_MODULES.into_iter().chain([GEOMETRY_PARSER]);
    let directives = modules.filter_map(|module| format!("{module}=off").parse().ok());
    directives.fold(filter, EnvFilter::add_directive)
}

/// Parses comma-separated `LEVEL` and `MODULE=LEVEL` directives. Without a bare level, other modules still log errors.
pub(crate) fn parse(setting: &str) -> Result<EnvFilter> {
    let invalid = |cause: String| {
        Error::with(Code::InvalidConfig, format!("log={setting} cause={cause}"))
            .hint("write off, error, warn, info, debug or trace, or MODULE=LEVEL, as in info,wal=debug")
    };
    let no_level = |word: &str| invalid(format!("`{word}` is not a log level"));
    let mut default = LevelFilter::ERROR;
    let mut directives = Vec::new();
    for directive in setting.split(',').map(str::trim).filter(|directive| !directive.is_empty()) {
        if directive.contains(['[', ']']) || directive.ends_with('=') {
            // Span filters, and a module at every level.
            directives.push(directive.to_owned());
        } else if let Some((module, word)) = directive.split_once('=') {
            directives.push(format!("{}={}", module.trim(), level(word).ok_or_else(|| no_level(word))?));
        } else if directive.contains("::") || CRATES.contains(&directive) {
            directives.push(directive.to_owned());
        } else {
            default = level(directive).ok_or_else(|| no_level(directive))?;
        }
    }
    for (old, new) in MOVES {
        // Placed first, so that an explicit directive for the same module overrides them.
        let aliases = aliases(&directives, old, new);
        directives.splice(0..0, aliases);
    }
    directives.push(default.to_string());
    EnvFilter::try_new(directives.join(",")).map_err(|e| invalid(e.to_string()))
}

/// The directives that select under `new` what `directives` select under `old`. Of two for one module, the later wins.
fn aliases(directives: &[String], old: &str, new: &str) -> Vec<String> {
    let mut directives: Vec<(&str, &str)> = directives
        .iter()
        .map(|directive| directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
        .filter(|(module, _)| !module.is_empty())
        .collect();
    directives.sort_by_key(|(module, _)| module.len());
    // An alias of a parent of `old` could be more specific than a directive that uses the new name, and override it.
    let names_new = directives.iter().any(|(module, _)| new.starts_with(module) && !old.starts_with(module));
    let alias = |(module, rest): (&str, &str)| match module.strip_prefix(old) {
        Some(child) => Some(format!("{new}{child}{rest}")),
        None => (old.starts_with(module) && !names_new).then(|| format!("{new}{rest}")),
    };
    directives.into_iter().filter_map(alias).collect()
}

/// A level, also by the names that syslog and other loggers use.
fn level(word: &str) -> Option<LevelFilter> {
    match word.trim().to_ascii_lowercase().as_str() {
        "none" => Some(LevelFilter::OFF),
        "err" | "fatal" | "crit" | "critical" => Some(LevelFilter::ERROR),
        "warning" => Some(LevelFilter::WARN),
        "notice" | "information" => Some(LevelFilter::INFO),
        word => word.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    /// The most verbose level that `setting` enables for `target`.
    fn level_of(setting: &str, target: &str) -> LevelFilter {
        let targets: Targets = without_noise(parse(setting).unwrap()).to_string().parse().unwrap();
        let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        LevelFilter::from(levels.into_iter().find(|level| targets.would_enable(target, level)))
    }

    #[test]
    fn released_filters_select_the_code_that_moved() {
        for (setting, target, expected) in [
            ("info,openraft=error", "node::cluster::peers", LevelFilter::INFO),
            ("tidemark=info", "engine::session", LevelFilter::INFO),
            ("tidemark=info", "node::local::vnodes", LevelFilter::INFO),
            ("tidemark=info", "gateway_http::server", LevelFilter::ERROR),
            ("engine", "streams::runner::run", LevelFilter::TRACE),
            ("engine=debug", "routing::relay::inbox", LevelFilter::DEBUG),
            ("engine=debug", "rule_state::held::table", LevelFilter::DEBUG),
            ("engine=debug", "system_logs::replicas", LevelFilter::DEBUG),
            ("info,engine::rules::state=off", "rule_state::cleanup", LevelFilter::OFF),
            ("info,engine::rules::state=off", "rule_state::drop_guard", LevelFilter::OFF),
            ("info,engine::rules::calls=off", "rule_state::log", LevelFilter::OFF),
            ("engine::integration=debug", "integrations::cleanup", LevelFilter::DEBUG),
            ("engine::integration=debug", "system_logs::events::writer", LevelFilter::DEBUG),
            ("engine::cluster=debug", "node::cluster::peers", LevelFilter::DEBUG),
            ("engine::cluster=debug", "node::local::node", LevelFilter::ERROR),
            ("engine::cluster::peers=debug", "node::cluster::peers", LevelFilter::DEBUG),
            ("engine::cluster::peers=debug", "node::cluster::host", LevelFilter::ERROR),
            ("gateway=debug", "console::pages::query::download", LevelFilter::DEBUG),
            ("info,gateway::http=off", "gateway_http::server", LevelFilter::OFF),
            ("gateway=debug", "gateway_mqtt::server", LevelFilter::DEBUG),
            ("gateway=debug,gateway::mqtt::session=off", "gateway_mqtt::session", LevelFilter::OFF),
            ("info,gateway::mqtt=off", "gateway_mqtt::server", LevelFilter::OFF),
            ("info,gateway::mqtt=off", "gateway_api::ws", LevelFilter::INFO),
            ("gateway::ws=debug", "gateway_api::ws::tmq", LevelFilter::DEBUG),
        ] {
            assert_eq!(level_of(setting, target), expected, "{setting} for {target}");
        }
    }

    #[test]
    fn the_more_specific_released_module_wins_in_any_order() {
        for (setting, target) in [
            ("engine::cluster=warn,engine=debug", "node::cluster::peers"),
            ("engine=debug,engine::cluster=warn", "node::cluster::peers"),
            ("engine::statement=warn,engine=debug", "engine::select"),
            ("engine=warn,tidemark", "engine::session"),
            ("engine=warn,tidemark", "node::cluster::peers"),
        ] {
            assert_eq!(level_of(setting, target), LevelFilter::WARN, "{setting} for {target}");
        }
    }

    #[test]
    fn a_current_module_name_overrides_a_released_parent() {
        for setting in ["engine=debug,node=warn", "node::cluster=warn,engine=debug", "tidemark,node=warn"] {
            assert_eq!(level_of(setting, "node::cluster::peers"), LevelFilter::WARN, "{setting}");
            assert!(level_of(setting, "streams::runner") >= LevelFilter::DEBUG, "{setting}");
        }
    }

    #[test]
    fn a_raft_core_that_has_stopped_is_logged_only_for_debugging() {
        let levels = |setting| {
            ["openraft::raft::raft_inner", "openraft::core"].map(|target| level_of(setting, target))
        };
        assert_eq!(levels("info,openraft=error"), [LevelFilter::OFF, LevelFilter::ERROR]);
        assert_eq!(levels("openraft=debug"), [LevelFilter::DEBUG; 2]);
    }

    #[test]
    fn a_malformed_geometry_is_logged_only_for_debugging() {
        assert_eq!(level_of("info", "wkt::tokenizer"), LevelFilter::OFF);
        assert_eq!(level_of("debug", "wkt::tokenizer"), LevelFilter::DEBUG);
    }

    #[test]
    fn only_off_silences_errors() {
        for (setting, meant) in [
            ("WARNING", "warn"),
            (" info , wal = Warning ", "wal=warn,info"),
            ("wal=debug", "wal=debug,error"),
            ("wal", "wal=trace,error"),
            ("", "error"),
            ("off", "off"),
        ] {
            assert_eq!(parse(setting).unwrap().to_string(), meant);
        }
    }

    #[test]
    fn an_unknown_level_is_refused_by_name() {
        for setting in ["loud", "info,loud", "wal=loud"] {
            assert!(parse(setting).unwrap_err().message().contains("`loud` is not a log level"));
        }
    }
}
