//! Keeps sinks out of the local network if `allow_local_network_hosts` is false.

use std::error::Error;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Decides which addresses a sink may connect to.
///
/// A sink applies it on each connect and uses the addresses that it returns. A second DNS lookup could give others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AddressGuard {
    pub allows_local: bool,
}

/// The guard refused this address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LocalAddress(IpAddr);

impl AddressGuard {
    pub(super) fn check(self, address: IpAddr) -> Result<(), LocalAddress> {
        if self.allows_local || !is_local(address) { Ok(()) } else { Err(LocalAddress(address)) }
    }

    /// Looks up `host` and returns its permitted addresses, with port 0.
    pub(crate) async fn resolve(self, host: &str) -> Result<Vec<SocketAddr>, Box<dyn Error + Send + Sync>> {
        Ok(self.filter(tokio::net::lookup_host((host, 0)).await?)?)
    }

    /// Fails if it refuses all addresses.
    fn filter(self, addresses: impl Iterator<Item = SocketAddr>) -> Result<Vec<SocketAddr>, LocalAddress> {
        let (permitted, refused): (Vec<_>, Vec<_>) =
            addresses.partition(|address| self.check(address.ip()).is_ok());
        match refused.first() {
            Some(address) if permitted.is_empty() => Err(LocalAddress(address.ip())),
            _ => Ok(permitted),
        }
    }
}

impl fmt::Display for LocalAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} is a local address, and executor.integrations.allow_local_network_hosts is false",
            self.0
        )
    }
}

impl Error for LocalAddress {}

/// Whether `address` is unspecified, loopback, link-local, private, or otherwise not a host on the internet.
fn is_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_local_v4(address),
        IpAddr::V6(address) => is_local_v6(address),
    }
}

fn is_local_v4(address: Ipv4Addr) -> bool {
    // "This network", carrier-grade NAT, protocol assignments, benchmarking, and multicast and above (RFC 6890).
    let is_special = matches!(
        address.octets(),
        [0, ..] | [100, 64..=127, ..] | [192, 0, 0, _] | [198, 18..=19, ..] | [224..=255, ..]
    );
    is_special || address.is_loopback() || address.is_private() || address.is_link_local()
}

fn is_local_v6(address: Ipv6Addr) -> bool {
    match address.segments() {
        // These contain an IPv4 address: compatible (which includes `::` and `::1`), mapped, NAT64 and 6to4.
        [0, 0, 0, 0, 0, 0 | 0xffff, high, low]
        | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
        | [0x2002, high, low, ..] => is_local_v4(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low))),
        // Global unicast is 2000::/3.
        [first, ..] => !(0x2000..=0x3fff).contains(&first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRICT: AddressGuard = AddressGuard { allows_local: false };

    #[test]
    fn local_ranges_are_refused_in_every_notation() {
        let local = "0.0.0.0 0.1.2.3 127.0.0.1 127.255.0.1 10.0.0.1 172.16.0.1 172.31.255.255 192.168.1.1 169.254.0.1 \
            100.64.0.1 192.0.0.1 198.19.0.1 224.0.0.1 255.255.255.255 :: ::1 fe80::1 fec0::1 fc00::1 fd12::1 ff02::1 \
            ::ffff:127.0.0.1 ::10.0.0.1 64:ff9b::10.0.0.1 64:ff9b:1::1 2002:7f00:1::";
        for text in local.split(' ') {
            let address = text.parse().unwrap();
            assert_eq!(STRICT.check(address), Err(LocalAddress(address)));
            assert_eq!(AddressGuard { allows_local: true }.check(address), Ok(()));
        }
        let public = "192.0.2.1 172.15.255.255 172.32.0.0 100.63.255.255 100.128.0.0 2001:db8::1 ::ffff:192.0.2.1 \
            64:ff9b::192.0.2.1 2002:c000:201::";
        for text in public.split(' ') {
            assert_eq!(STRICT.check(text.parse().unwrap()), Ok(()));
        }
    }

    #[test]
    fn only_the_permitted_addresses_of_a_name_remain() {
        let [local, public] = ["127.0.0.1:0", "192.0.2.1:0"].map(|text| text.parse::<SocketAddr>().unwrap());
        assert_eq!(STRICT.filter([local, public].into_iter()), Ok(vec![public]));
        assert_eq!(STRICT.filter([local].into_iter()), Err(LocalAddress(local.ip())));
    }
}
