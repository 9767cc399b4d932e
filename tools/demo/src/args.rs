//! The flags of `tidemark demo`.

use std::net::SocketAddr;

use clap::Args;

/// `tidemark demo`.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Starts its own server on a free port with a temporary data directory, and removes both on exit.\n\
                  It kills that server and one consumer on purpose to show recovery.\n\n\
                  With --keep it skips that tour. The server stays up with simulated devices, consumers, an integration,\n\
                  a rule chain, an alert and a stream until Ctrl-C, and the command prints the address of the web console."
)]
pub struct DemoArgs {
    /// Skip the tour, run a server with live data for the console, and keep its data directory
    #[arg(long)]
    pub keep: bool,
    /// Run the tour, and keep its data directory afterwards
    #[arg(long, conflicts_with = "keep")]
    pub keep_data: bool,
    /// Start a cluster of three nodes instead of one server; the tour then kills a leader under load
    #[arg(long)]
    pub cluster: bool,
    /// With --keep: gRPC listen address [default: 127.0.0.1:6030, or a free port if that is taken]
    #[arg(long, value_name = "ADDR", requires = "keep")]
    pub grpc: Option<SocketAddr>,
    /// With --keep: HTTP listen address [default: 127.0.0.1:6041, or a free port if that is taken]
    #[arg(long, value_name = "ADDR", requires = "keep")]
    pub http: Option<SocketAddr>,
    /// With --keep: PostgreSQL protocol listen address, for psql and Grafana [default: off]
    #[arg(long, value_name = "ADDR", requires = "keep")]
    pub postgres: Option<SocketAddr>,
    /// With --keep: Kafka protocol listen address, for kcat and other Kafka clients [default: off]
    #[arg(long, value_name = "ADDR", requires = "keep")]
    pub kafka: Option<SocketAddr>,
    /// With --keep: allow a non-loopback address, although root has the default password
    #[arg(long, requires = "keep")]
    pub insecure: bool,
}
