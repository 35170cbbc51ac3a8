//! The addresses that a process listens on and advertises.

use rand::RngExt as _;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use tokio::net::TcpSocket;

/// The ports of [`FreePort`]: above most services, and below the ephemeral ports of Linux and macOS.
const STABLE_PORTS: Range<u16> = 10_240..32_000;

/// How many random ports [`FreePort::find`] tries.
const PORT_ATTEMPTS: usize = 1_000;

/// A free TCP port on loopback, for a process that needs it again after a restart.
///
/// Port 0 would give an ephemeral port. The kernel may assign that to any other socket while the process is down.
/// A UDP socket reserves the number: no other `FreePort`, in any process, gets it while this one lives.
#[derive(Debug)]
pub struct FreePort {
    address: SocketAddr,
    _reservation: UdpSocket,
}

impl FreePort {
    /// Chooses a port at random.
    ///
    /// # Errors
    /// When no port can be bound.
    pub fn find() -> io::Result<Self> {
        let attempt = || Self::at(rand::rng().random_range(STABLE_PORTS));
        (1..PORT_ATTEMPTS).find_map(|_| attempt().ok()).map_or_else(attempt, Ok)
    }

    /// Reserves this port.
    ///
    /// # Errors
    /// When it is reserved or has a listener.
    pub fn at(port: u16) -> io::Result<Self> {
        let port = Self::reserve((Ipv4Addr::LOCALHOST, port).into())?;
        // The probe does not listen: a child that another thread starts meanwhile would block the port until its exec.
        let probe = TcpSocket::new_v4()?;
        probe.set_reuseaddr(true)?;
        probe.bind(port.address)?;
        Ok(port)
    }

    /// Reserves a port that was chosen before, even if its owner listens on it.
    ///
    /// # Errors
    /// When it is reserved already.
    pub fn reserve(address: SocketAddr) -> io::Result<Self> {
        Ok(Self { address, _reservation: UdpSocket::bind(address)? })
    }

    /// The address to listen on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Keeps the reservation until the process ends, and returns the address.
    #[must_use]
    pub fn keep(self) -> SocketAddr {
        std::mem::ManuallyDrop::new(self).address
    }
}

/// Whether HOST:PORT stands for all interfaces, as `0.0.0.0:7400` does. Other machines cannot connect to it.
#[must_use]
pub fn is_wildcard(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    // Resolvers read `0` and `0.0` as 0.0.0.0.
    let is_zero = |part: &str| !part.is_empty() && part.bytes().all(|digit| digit == b'0');
    host.split('.').all(is_zero) || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_unspecified())
}

/// Whether only this machine reaches a port that listens at HOST:PORT. It blocks while a name resolves.
///
/// # Errors
/// When the name does not resolve.
pub fn is_loopback(address: &str) -> io::Result<bool> {
    Ok(std::net::ToSocketAddrs::to_socket_addrs(address)?.all(|it| it.ip().to_canonical().is_loopback()))
}

/// The address of a role inside an embedded database. `number` counts from 1.
#[must_use]
pub fn memory(number: usize) -> String {
    format!("memory:{number}")
}

/// Whether an address is that of a role inside an embedded database. A host may be called `memory`, too, but its
/// ports are higher.
#[must_use]
pub fn is_memory(address: &str) -> bool {
    address.strip_prefix("memory:").is_some_and(|number| matches!(number.parse(), Ok(1..1024_u16)))
}

/// The cause of a failed bind, and the next step. `flag` sets the address, and `advertise` the one for others.
#[must_use]
pub fn bind_advice(error: &io::Error, flag: &str, advertise: &str) -> String {
    let elsewhere = format!("listen on all interfaces with {flag} 0.0.0.0:PORT, and give {advertise}");
    match error.kind() {
        ErrorKind::AddrInUse => {
            format!("the port is in use: stop the process that uses it, or change {flag}")
        }
        ErrorKind::AddrNotAvailable => {
            format!("this machine does not have that address: correct it. Behind a port mapping, {elsewhere}")
        }
        ErrorKind::PermissionDenied => "this user may not use the port: choose one above 1023".to_owned(),
        // Errors of the resolver have no number.
        _ if error.raw_os_error().is_none() => {
            format!("the host name does not resolve: correct it, or start again when it does. Or {elsewhere}")
        }
        _ => format!("check {flag} and the network of this machine"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_all_interfaces_is_known() {
        assert!(["0.0.0.0:1", "[::]:1", "0:1", "[::0]:1", "[::ffff:0.0.0.0]:1"].into_iter().all(is_wildcard));
        assert!(!["10.0.0.0:1", "[::1]:1", "h0:1", ":1", ""].into_iter().any(is_wildcard));
    }

    #[test]
    fn a_free_port_is_reserved_and_can_be_bound() {
        let port = FreePort::find().unwrap();
        assert!(STABLE_PORTS.contains(&port.address().port()));
        assert_eq!(FreePort::reserve(port.address()).unwrap_err().kind(), ErrorKind::AddrInUse);
        let (address, _listener) = (port.address(), std::net::TcpListener::bind(port.address()).unwrap());
        assert_eq!(port.keep(), address);
        assert!(FreePort::reserve(address).is_err());
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(
            FreePort::at(listener.local_addr().unwrap().port()).unwrap_err().kind(),
            ErrorKind::AddrInUse
        );
    }

    #[test]
    fn only_a_taken_port_is_blamed_on_another_process() {
        for (error, words) in [
            (io::Error::from(ErrorKind::AddrInUse), "stop the process"),
            (ErrorKind::AddrNotAvailable.into(), "does not have that address"),
            (ErrorKind::PermissionDenied.into(), "above 1023"),
            (io::Error::other("failed to lookup address information"), "does not resolve"),
        ] {
            let advice = bind_advice(&error, "--listen", "--advertise");
            assert!(advice.contains(words), "{advice}");
            assert_eq!(advice.contains("process"), error.kind() == ErrorKind::AddrInUse);
        }
    }
}
