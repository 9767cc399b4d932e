//! The `log` setting. `EnvFilter` takes any unknown word for a module and then logs nothing else, so words are checked first.

use model::{Code, Error, Result};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// Crates that may be named without a level.
const CRATES: [&str; 18] = [
    "tidemark",
    "client",
    "engine",
    "executor",
    "gateway",
    "mnode",
    "model",
    "proto",
    "query",
    "raft",
    "vnode",
    "wal",
    "datafusion",
    "h2",
    "hyper",
    "openraft",
    "tonic",
    "tower",
];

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
    // Placed first, so that an explicit directive for `engine` overrides them.
    let aliases: Vec<_> = directives.iter().filter_map(|directive| engine_alias(directive)).collect();
    directives.splice(0..0, aliases);
    directives.push(default.to_string());
    EnvFilter::try_new(directives.join(",")).map_err(|e| invalid(e.to_string()))
}

/// Release 0.1 logged the engine under `tidemark::server::engine`. Filters that covered it there keep covering it.
fn engine_alias(directive: &str) -> Option<String> {
    let (module, level) = directive.split_at(directive.find('=').unwrap_or(directive.len()));
    matches!(module, "tidemark" | "tidemark::server" | "tidemark::server::engine")
        .then(|| format!("engine{level}"))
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
    use super::*;

    #[test]
    fn filters_for_the_server_cover_the_engine() {
        assert_eq!(parse("tidemark=info").unwrap().to_string(), "tidemark=info,engine=info,error");
        assert_eq!(parse("engine=off,tidemark").unwrap().to_string(), "tidemark=trace,engine=off,error");
    }

    #[test]
    fn i07_only_off_silences_errors() {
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
    fn i07_an_unknown_level_is_refused_by_name() {
        for setting in ["loud", "info,loud", "wal=loud"] {
            assert!(parse(setting).unwrap_err().message().contains("`loud` is not a log level"));
        }
    }
}
