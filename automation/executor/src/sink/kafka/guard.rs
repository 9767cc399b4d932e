//! Applies the address guard to every connection of a client, including those to brokers that a cluster advertises.
//!
//! librdkafka has a callback for this, for which the `rdkafka` crate has no safe interface.
#![expect(unsafe_code, reason = "rdkafka does not wrap librdkafka's connect callback")]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::net::IpAddr;

use rdkafka::bindings::{rd_kafka_brokers_add, rd_kafka_conf};
use rdkafka::client::{Client, ClientContext};
use rustix::io::Errno;

use super::callbacks::Callbacks;

type ConnectCallback = unsafe extern "C" fn(c_int, *const u8, c_int, *const c_char, *mut c_void) -> c_int;

// Declared here so that `struct sockaddr` can be plain bytes.
unsafe extern "C" {
    fn rd_kafka_conf_set_connect_cb(conf: *mut c_void, callback: ConnectCallback);
    fn connect(socket: c_int, address: *const u8, length: u32) -> c_int;
}

/// Installs the guard, and then tells `client` its bootstrap servers. It must have been created without any.
pub(crate) fn bootstrap<C: ClientContext + AsRef<Callbacks>>(client: &Client<C>, servers: &CStr) {
    // SAFETY: the pointer is valid while `client` is borrowed, and `rd_kafka_conf` returns the client's own mutable
    // configuration. Only a thread that connects to a broker reads the callback, and there is no broker yet.
    // librdkafka copies `servers`.
    unsafe {
        rd_kafka_conf_set_connect_cb(
            rd_kafka_conf(client.native_ptr()).cast_mut().cast(),
            guarded_connect::<C>,
        );
        rd_kafka_brokers_add(client.native_ptr(), servers.as_ptr());
    }
}

/// Starts connecting a non-blocking socket. Returns 0 or an error number.
unsafe extern "C" fn guarded_connect<C: AsRef<Callbacks>>(
    socket: c_int,
    address: *const u8,
    length: c_int,
    _broker: *const c_char,
    opaque: *mut c_void,
) -> c_int {
    let length = length.unsigned_abs();
    // SAFETY: librdkafka passes `length` initialized bytes. rdkafka sets `opaque` to the client's context, and drops
    // that only after librdkafka's threads have ended.
    let (bytes, context) =
        unsafe { (std::slice::from_raw_parts(address, length as usize), &*opaque.cast::<C>()) };
    if !ip_address(bytes).is_some_and(|ip| context.as_ref().permits(ip)) {
        return Errno::ACCESS.raw_os_error();
    }
    // SAFETY: these are the arguments with which librdkafka would call it.
    if unsafe { connect(socket, address, length) } == 0 {
        return 0;
    }
    let error = std::io::Error::last_os_error().raw_os_error();
    error.filter(|number| *number != Errno::INPROGRESS.raw_os_error()).unwrap_or(0)
}

/// The address in a `sockaddr_in` or a `sockaddr_in6`.
fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        16 => <[u8; 4]>::try_from(bytes.get(4..8)?).ok().map(IpAddr::from),
        28 => <[u8; 16]>::try_from(bytes.get(8..24)?).ok().map(IpAddr::from),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    #[test]
    fn both_address_families_are_read() {
        let v4 = [[2, 0, 0x23, 0x84], Ipv4Addr::LOCALHOST.octets(), [0; 4], [0; 4]].concat();
        assert_eq!(ip_address(&v4), Some(Ipv4Addr::LOCALHOST.into()));
        let v6 = [&[10, 0, 0x23, 0x84, 0, 0, 0, 0][..], &Ipv6Addr::LOCALHOST.octets(), &[0; 4]].concat();
        assert_eq!(ip_address(&v6), Some(Ipv6Addr::LOCALHOST.into()));
        assert_eq!(ip_address(&[0; 20]), None);
    }
}
