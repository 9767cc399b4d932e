//! `tidemark serve`.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::Limits;
use model::{Code, Error, Result};
use node::local::tier::Tiering;
use query::engine::EngineSettings;
use routing::SystemClock;
use tokio::signal::unix::{SignalKind, signal};
use tool_common::stdout_abandoned;
use tracing_subscriber::EnvFilter;

use super::args::ServeArgs;
use super::config::{Config, Layer, Origin, Roles};
use super::credentials::Credentials;
use super::held_clock::{ClockChange, HeldClock};
use super::running::Server;

/// Loads the settings, and applies those that must precede the process's second thread.
pub(crate) fn prepare(args: &ServeArgs) -> Result<Config> {
    let mut config = load(args.config.as_deref(), args.settings.clone())?;
    if config.timezone.value.is_empty()
        && let Some(zone) = node::local::zone_file::restored_zone(&config.data_dir.value)?
    {
        (config.timezone.value, config.timezone.origin) = (zone, Origin::Backup);
    }
    super::allocator::configure(config.query_memory_bytes.value);
    Ok(config)
}

/// Runs a server until SIGTERM or SIGINT, or until its terminal closes. SIGHUP reloads its [`Credentials`].
///
/// # Errors
/// Why it could not start, or not stop cleanly.
pub(crate) async fn run(args: ServeArgs, config: Config) -> Result<()> {
    let filter = crate::log_filter::parse(&config.log.value)?;
    let mut stdout = io::stdout();
    if args.print_config {
        if config.data_dir.value.to_str().is_none() {
            let detail = format!("data_dir={} is not UTF-8", config.data_dir.value.display());
            return Err(Error::with(Code::InvalidConfig, detail)
                .hint("TOML cannot hold this path: rename the directory"));
        }
        return write!(stdout, "{config}").map_err(tool_common::output_failed);
    }
    log_to_stderr(crate::log_filter::without_noise(filter))?;
    if let Some(warning) = tool_common::UNOPTIMIZED {
        tracing::warn!("{warning}");
    }
    ignore_file_size_signal();
    let (credentials, _reloading) = Credentials::start(&config)?;
    let _watching = super::terminal::stop_when_closed()?;
    if config.roles.value == Roles::Executor {
        return super::executor::standalone::run(&config, &credentials).await;
    }
    let mut terminate = signal(SignalKind::terminate()).map_err(Error::internal)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(Error::internal)?;
    let query_memory_bytes = config.query_memory_bytes.value;
    let limits = Limits {
        memory_bytes: config.memory_bytes.value,
        queries: EngineSettings { memory_bytes: query_memory_bytes, ..EngineSettings::default() },
        query_spill_bytes: config.query_spill_bytes.value,
        result_idle_timeout: Duration::from_millis(config.result_idle_timeout_ms.value),
        session_idle_timeout: Duration::from_millis(config.session_idle_timeout_ms.value),
        blocking_threads: super::descriptors::blocking_threads(),
        integrations: super::executor::limits(&config.executor.settings),
    };
    let clock = if args.held_clock { SystemClock::held() } else { SystemClock::default() };
    let clock = Arc::new(clock.with_grace(Duration::from_millis(config.clock_grace_ms.value)));
    let mut held = if args.held_clock { Some(HeldClock::listen()?) } else { None };
    node::local::permissions::restrict_new_files();
    let mut server = tokio::select! {
        server = Server::start(&config, &credentials, &limits, clock) => server?,
        // Joining can take half a minute, and may be interrupted at any point.
        _ = terminate.recv(), if credentials.secret.is_some() => return Ok(()),
        _ = interrupt.recv(), if credentials.secret.is_some() => return Ok(()),
    };
    let http = server.http().map_or_else(|| "-".to_owned(), |address| address.to_string());
    let others =
        Vec::from_iter(server.optional_ports().iter().map(|(name, address)| format!(" {name}={address}")));
    // Scripts wait for this line: from here on statements are answered.
    let ready = writeln!(stdout, "ready grpc={} http={http}{}", server.grpc(), others.concat())
        .and_then(|()| stdout.flush());
    if let Err(error) = ready {
        tracing::warn!(%error, "cannot print the ready line");
    }
    let open_files_max = super::descriptors::limit();
    tracing::info!(grpc = %server.grpc(), %http, data_dir = %config.data_dir.value.display(), open_files_max, "ready");
    let ended = loop {
        tokio::select! {
            failed = server.failed() => break failed,
            _ = terminate.recv() => break Ok(()),
            _ = interrupt.recv() => break Ok(()),
            () = stdout_abandoned(), if args.stop_with_parent => break Ok(()),
            change = asked(&mut held) => if let Some(held) = &mut held
                && let Err(error) = held.apply(server.engine().clock(), &server.mnode()?, change).await
            {
                break Err(error);
            },
        }
    };
    tracing::info!("stopping");
    ended.and(server.stop().await)
}

/// What the test that holds the clock asks for next.
async fn asked(held: &mut Option<HeldClock>) -> ClockChange {
    match held {
        Some(held) => held.asked().await,
        None => std::future::pending().await,
    }
}

/// The cold store of a server that is started with this configuration file and environment. Makes no request.
pub(crate) fn cold_store(file: Option<&Path>) -> Result<Tiering> {
    load(file, Layer::default())?.tiering.open()?.ok_or_else(|| {
        Error::with(Code::InvalidConfig, "--to-cold-store needs tiering.url")
            .hint("pass the server's configuration file with --config, or set TIDEMARK_TIERING_URL")
    })
}

fn load(file: Option<&Path>, flags: Layer) -> Result<Config> {
    let mut layers = Vec::new();
    if let Some(path) = file {
        layers.push((Origin::File, Layer::from_file(path)?));
    }
    layers.push((Origin::Environment, Layer::from_environment(|name| std::env::var(name).ok())?));
    layers.push((Origin::Flag, flags));
    Config::merge(layers)
}

fn log_to_stderr(filter: EnvFilter) -> Result<()> {
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        // The report of a failed write would go to stderr too, and panic.
        .log_internal_errors(false)
        .with_ansi(io::stderr().is_terminal())
        .try_init()
        .map_err(Error::internal)
}

/// A write past RLIMIT_FSIZE raises SIGXFSZ, which ends a process. Ignored, it is an error of that write like a full
/// disk.
fn ignore_file_size_signal() {
    // tokio's handler replaces the default action; what it reports is of no interest.
    if let Err(error) = signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())) {
        tracing::debug!(%error, "cannot catch SIGXFSZ");
    }
}
