//! Keeps a port for a server that starts later or again, or for an address that must refuse connections.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use tokio::net::TcpSocket;

use super::PATIENCE;

/// A port that the system gives to nobody else, also while nothing listens on it.
///
/// This is a bound socket that does not listen. Linux skips its port for `bind` to port 0 and for outgoing connections. A
/// server that sets SO_REUSEADDR can still listen there. Other systems do not allow that, so there the port is released.
pub struct ReservedPort {
    _socket: Option<TcpSocket>,
    pub address: SocketAddr,
}

impl ReservedPort {
    pub fn new() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("SO_REUSEADDR");
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
        let address = socket.local_addr().expect("an address");
        Self { address, _socket: cfg!(target_os = "linux").then_some(socket) }
    }

    /// Listens in this process. A child that another thread is starting holds a copy of the previous listener until it
    /// calls `exec`, so this waits for the port.
    pub fn listen(&self) -> TcpListener {
        let started = Instant::now();
        loop {
            match TcpListener::bind(self.address) {
                Err(error) if error.kind() == ErrorKind::AddrInUse && started.elapsed() < PATIENCE => {
                    std::thread::sleep(Duration::from_millis(1));
                }
                bound => return bound.expect("the reserved port"),
            }
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_reserved_port_stays_taken_after_its_listener_has_closed() {
    let port = ReservedPort::new();
    let refusal = std::net::TcpStream::connect(port.address).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::ConnectionRefused);
    for _ in 0..2 {
        drop(port.listen());
        let taken = TcpSocket::new_v4().unwrap().bind(port.address).unwrap_err();
        assert_eq!(taken.kind(), ErrorKind::AddrInUse);
    }
}
