//! Accepts connections up to the limit, and runs the group coordinator.

use std::pin::pin;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use mnode::KafkaAddress;
use services::Services;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::connection::{self, Shared};
use crate::groups::Groups;

/// The settings of the Kafka port.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The most open connections.
    pub connections_max: usize,
    /// Where clients reach this node. With `None`, each is told the address at which its connection arrived.
    pub address: Option<KafkaAddress>,
}

/// Serves until the engine shuts down and the writes and commits in progress have ended. With `tls`, connections require it.
#[inline(never)]
pub fn serve(
    services: Arc<Services>,
    settings: Settings,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    incoming: BoxStream<'static, TcpStream>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let shared = Arc::new(Shared::new(&services, tls, settings.address));
        tokio::join!(Arc::clone(&shared.groups).run(), accept(&shared, settings.connections_max, incoming));
    })
}

/// In place of [`serve`] on a node without the port. While it leads the mnode, it coordinates the groups of the other nodes'
/// clients, and removes stored members that do not return. Runs until the engine shuts down.
#[inline(never)]
pub fn coordinate(services: &Services) -> BoxFuture<'static, ()> {
    Box::pin(Groups::new(services).run())
}

async fn accept(shared: &Arc<Shared>, connections_max: usize, mut incoming: BoxStream<'static, TcpStream>) {
    let mut shutting_down = pin!(shared.engine.shutting_down());
    let mut tasks = JoinSet::new();
    loop {
        shared.metrics.connections.set(tasks.len() as f64);
        let stream = tokio::select! {
            biased;
            () = &mut shutting_down => break,
            Some(_) = tasks.join_next() => continue,
            Some(stream) = incoming.next() => stream,
        };
        if tasks.len() < connections_max {
            tasks.spawn(connection::run(Arc::clone(shared), stream));
        } else {
            shared.metrics.refused.increment(1);
        }
    }
    drop(incoming);
    while tasks.join_next().await.is_some() {}
}
