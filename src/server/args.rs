//! The flags of `tidemark serve`: those of the table of settings, and those that have no row there.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches, value_parser};

use super::config::{Layer, MqttPort};

const AFTER_HELP: &str = "Prints `ready grpc=ADDR http=ADDR` on stdout when it accepts requests, and logs to stderr.\n\
    That line also names each other listener that is on: postgres=ADDR, kafka=ADDR, mqtt=ADDR,\n\
    mqtts=ADDR, mqtt-ws=ADDR and mqtt-wss=ADDR.\n\
    SIGTERM and Ctrl-C shut down cleanly. Acknowledged writes survive SIGKILL.\n\
    SIGHUP reloads the files of certificates, keys and cluster secrets.\n\n\
    Flags override environment variables, which override the configuration file. Each flag that\n\
    is a setting has a variable, such as TIDEMARK_DATA_DIR for --data-dir. TIDEMARK_LOG sets the log filter.\n\
    The output of --print-config is a valid configuration file. See `tidemark manual configuration`.\n\n\
    Example:\n\
    tidemark serve --config /etc/tidemark/tidemark.toml";

/// `tidemark serve`.
#[derive(Debug)]
pub struct ServeArgs {
    /// The settings that were given as flags.
    pub settings: Layer,
    pub config: Option<PathBuf>,
    pub held_clock: bool,
    pub stop_with_parent: bool,
    pub print_config: bool,
}

impl Args for ServeArgs {
    fn augment_args(command: Command) -> Command {
        let flags = flags();
        // Commands that derive `Args` have such a group too. It affects the usage line of some errors.
        let group = ArgGroup::new("ServeArgs").multiple(true).args(flags.iter().map(Arg::get_id));
        command.group(group).args(flags).after_help(AFTER_HELP)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ServeArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let executor = MqttPort::executor_table(|flag| matches.get_one::<String>(flag).cloned());
        Ok(Self {
            settings: Layer { executor, ..Layer::from_flags(matches) },
            config: matches.get_one::<PathBuf>("config").cloned(),
            held_clock: matches.get_flag("held-clock"),
            stop_with_parent: matches.get_flag("stop-with-parent"),
            print_config: matches.get_flag("print-config"),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// All flags, in the order of `--help`.
fn flags() -> Vec<Arg> {
    let flag = |name: &'static str, help: &'static str| Arg::new(name).long(name).help(help);
    let address = |name, help| flag(name, help).value_name("ADDR");
    let switch = |name, help| flag(name, help).action(ArgAction::SetTrue);
    let mqtt_and_config = vec![
        address("mqtt", "MQTT listen address, or `off` [default: off]"),
        address("mqtt-tls", "Listen address for MQTT over TLS, or `off`; needs --tls-cert [default: off]"),
        address("mqtt-ws", "Listen address for MQTT over WebSocket, or `off` [default: off]"),
        address(
            "mqtt-wss",
            "Listen address for MQTT over WebSocket with TLS, or `off`; needs --tls-cert [default: off]",
        ),
        flag("config", "Configuration file (TOML)").value_name("FILE").value_parser(value_parser!(PathBuf)),
    ];
    let switches = vec![
        switch("held-clock", "Advance the clock only by the milliseconds read from stdin (for tests)")
            .hide(true),
        switch(
            "stop-with-parent",
            "Shut down when stdout is a pipe that has lost its reader (for a server that must \
             not outlive its parent)",
        )
        .hide(true),
        switch("print-config", "Print the effective settings and where each value comes from, then exit"),
    ];
    let is_port_limit =
        |flag: &Arg| matches!(flag.get_id().as_str(), "postgres_connections_max" | "kafka_connections_max");
    let (port_limits, mut flags): (Vec<Arg>, Vec<Arg>) = Layer::flags().into_iter().partition(is_port_limit);
    insert_before(&mut flags, "insecure", mqtt_and_config);
    insert_before(&mut flags, "public_metrics", port_limits);
    insert_before(&mut flags, "roles", switches);
    flags
}

fn insert_before(flags: &mut Vec<Arg>, key: &str, others: Vec<Arg>) {
    let at = flags.iter().take_while(|flag| flag.get_id().as_str() != key).count();
    debug_assert!(at < flags.len(), "{key} has no flag");
    flags.splice(at..at, others);
}
