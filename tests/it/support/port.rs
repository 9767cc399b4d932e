//! Keeps a port for a server that starts later, or again.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// A port that the system gives to nobody else, also while nothing listens on it.
pub struct ReservedPort {
    /// Only Linux lets a server bind the port meanwhile.
    _socket: Option<TcpSocket>,
    pub address: SocketAddr,
}

impl ReservedPort {
    pub fn new() -> Self {
        Self::at((Ipv4Addr::LOCALHOST, 0).into())
    }

    /// Nothing may listen on `address` yet.
    pub fn at(address: SocketAddr) -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("SO_REUSEADDR");
        socket.bind(address).expect("a free port");
        let address = socket.local_addr().expect("an address");
        Self { address, _socket: cfg!(target_os = "linux").then_some(socket) }
    }
}
