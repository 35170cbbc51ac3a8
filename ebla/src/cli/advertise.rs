//! The value of `--advertise` and `--http-advertise`: where others reach this process.

use ebla_proto::address::is_wildcard;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// Longest host name (RFC 1035).
const HOST_BYTES_MAX: usize = 253;

/// HOST or HOST:PORT.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Advertised {
    /// An IPv6 address has its brackets.
    pub host: String,
    /// None: the port that the process listens on.
    pub port: Option<u16>,
}

impl Advertised {
    /// The advertised HOST:PORT of a process that listens on `listen`.
    pub fn of(&self, listen: &str) -> String {
        format!("{}:{}", self.host, self.port.unwrap_or_else(|| port_of(listen)))
    }
}

/// The port in HOST:PORT.
pub fn port_of(address: &str) -> u16 {
    address.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or_default()
}

impl FromStr for Advertised {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "give HOST or HOST:PORT, such as s1.example.net, 10.0.0.5:7410 or [fd00::5]:7410";
        // Kubernetes gives the address of a pod without brackets.
        let (host, port) = match (text.parse::<Ipv6Addr>(), text.rsplit_once(':')) {
            (Ok(ip), _) => (format!("[{ip}]"), None),
            (Err(_), Some((host, port))) if !text.ends_with(']') => {
                (host.to_owned(), Some(port.parse::<u16>().map_err(|_| FORM)?))
            }
            (Err(_), _) => (text.to_owned(), None),
        };
        let is_name = (1..=HOST_BYTES_MAX).contains(&host.len())
            && host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
        let in_brackets = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        if !is_name && in_brackets.is_none_or(|ip| ip.parse::<Ipv6Addr>().is_err()) {
            return Err(FORM);
        }
        if port == Some(0) || is_wildcard(&format!("{host}:0")) {
            return Err("clients cannot connect to this address: give a host and a port that they can reach");
        }
        Ok(Self { host, port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_port_is_that_of_listen_unless_it_is_given() {
        let of = |text: &str| text.parse::<Advertised>().ok().map(|advertised| advertised.of("[::]:7"));
        for (text, address) in [
            ("h", "h:7"),
            ("s1.example.net:8", "s1.example.net:8"),
            ("fd00::5", "[fd00::5]:7"),
            ("[fd00::5]", "[fd00::5]:7"),
            ("[::1]:8", "[::1]:8"),
        ] {
            assert_eq!(of(text).as_deref(), Some(address));
        }
        for bad in ["", ":1", "h:", "h:0", "h:65536", "0.0.0.0", "::", "[::]:1", "http://h:1", "a,b", "[h]:1"]
        {
            assert_eq!(of(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn what_is_accepted_is_an_address(text in "[\\]\\[:.0-2a\u{e4} /]{0,12}") {
            if let Ok(advertised) = text.parse::<Advertised>() {
                prop_assert!(crate::parse::reachable_address(&advertised.of("h:1")).is_ok());
            }
        }
    }
}
