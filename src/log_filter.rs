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
    directives.push(default.to_string());
    EnvFilter::try_new(directives.join(",")).map_err(|e| invalid(e.to_string()))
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
    fn a_module_selects_the_targets_that_start_with_its_name() {
        for (setting, target, expected) in [
            ("info,openraft=error", "node::cluster::peers", LevelFilter::INFO),
            ("engine", "engine::auth::failure_log", LevelFilter::TRACE),
            ("engine=debug", "node::cluster::peers", LevelFilter::ERROR),
            ("node::cluster=warn,node=debug", "node::cluster::peers", LevelFilter::WARN),
            ("gateway=debug", "gateway_mqtt::server", LevelFilter::DEBUG),
        ] {
            assert_eq!(level_of(setting, target), expected, "{setting} for {target}");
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
