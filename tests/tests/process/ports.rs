//! Ports for servers whose address must be known before they start.

use std::net::{SocketAddr, TcpListener, TcpStream};

/// Reserves a loopback address for a server that starts later. A closed connection leaves the port
/// in `TIME_WAIT` for a minute: Linux gives it to no other test, but `SO_REUSEADDR` can bind it.
pub(crate) fn free_address() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _client = TcpStream::connect(address).unwrap();
    drop(listener.accept().unwrap());
    address
}
