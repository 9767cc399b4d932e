//! Accepts connections, backing off while that fails.

use std::borrow::Borrow;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use model::{Backoff, Code, Error, Result};
use rand::RngExt as _;
use tokio::net::{TcpListener, TcpStream};

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A bound port.
pub(super) struct Listener {
    pub address: SocketAddr,
    pub socket: TcpListener,
}

impl Listener {
    pub async fn bind(setting: &str, address: SocketAddr) -> Result<Self> {
        let socket = TcpListener::bind(address).await.map_err(|e| {
            Error::text(Code::Io, format!("cannot listen: {setting}={address} cause={e}"))
                .hint(format!("stop the process that uses this address, or choose another with --{setting}"))
                .caused_by(e)
        })?;
        Ok(Self { address: socket.local_addr().map_err(Error::internal)?, socket })
    }
}

/// The connections of `listener`. It yields no errors, which tonic would retry without a pause.
pub(super) fn incoming<'a>(
    listener: impl Borrow<TcpListener> + Send + Sync + 'a,
) -> BoxStream<'a, TcpStream> {
    incoming_with_peers(listener).map(|(socket, _)| socket).boxed()
}

/// As [`incoming`], with the address of each peer. A socket that its peer has reset no longer tells it, but can still be read.
pub(super) fn incoming_with_peers<'a>(
    listener: impl Borrow<TcpListener> + Send + Sync + 'a,
) -> BoxStream<'a, (TcpStream, SocketAddr)> {
    futures::stream::unfold(listener, |listener| async {
        let (socket, peer) = with_backoff(|| listener.borrow().accept(), tokio::time::sleep).await;
        // Without this, small answers wait for acknowledgements.
        if let Err(error) = socket.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        Some(((socket, peer), listener))
    })
    .boxed()
}

async fn with_backoff<T, A, S>(mut accept: impl FnMut() -> A, mut sleep: impl FnMut(Duration) -> S) -> T
where
    A: Future<Output = io::Result<T>>,
    S: Future<Output = ()>,
{
    let mut backoff = None;
    loop {
        let error = match accept().await {
            Ok(accepted) => return accepted,
            Err(error) => error,
        };
        // These concern one peer, which has left the queue.
        if matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset) {
            continue;
        }
        let backoff = backoff.get_or_insert_with(|| {
            let open_files_max = crate::server::descriptors::limit();
            tracing::warn!(%error, open_files_max, "cannot accept connections, retrying with backoff");
            Backoff::new(PAUSE_MIN..=PAUSE_MAX, rand::rng().random())
        });
        sleep(backoff.next_pause()).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use rustix::io::Errno;

    use super::*;

    #[tokio::test]
    async fn pauses_grow_up_to_a_second_while_descriptors_are_exhausted() {
        let mut errors = [Errno::CONNABORTED].into_iter().chain([Errno::MFILE; 10]);
        let mut pauses = Vec::new();
        let accept = || ready(errors.next().map_or(Ok(()), |errno| Err(errno.into())));
        let sleep = |pause: Duration| {
            pauses.push(pause);
            ready(())
        };
        with_backoff(accept, sleep).await;
        let nominal = [5, 10, 20, 40, 80, 160, 320, 640, 1_000, 1_000].map(Duration::from_millis);
        assert_eq!(pauses.len(), nominal.len());
        for (pause, nominal) in pauses.iter().zip(nominal) {
            assert!((nominal * 3 / 4..=nominal).contains(pause), "{pause:?} instead of {nominal:?}");
        }
    }
}
