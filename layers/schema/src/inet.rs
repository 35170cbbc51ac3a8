//! PostgreSQL's `inet`: a host, and the length of its network's prefix.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

/// A value of [`crate::Type::Inet`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Inet {
    /// The host.
    pub address: IpAddr,
    /// At most the bits of the address.
    pub prefix: u8,
}

fn number(digits: &str) -> Option<u8> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

impl Inet {
    /// From 4 or 16 bytes.
    #[must_use]
    pub fn new(octets: &[u8], prefix: u8) -> Option<Self> {
        let address = <[u8; 4]>::try_from(octets)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from));
        Some(Self { address: address.ok()?, prefix }).filter(|it| prefix <= it.bits())
    }

    /// An IPv4 address may leave out the bytes after its prefix, as in `10/8`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (host, prefix) = text.split_once('/').map_or((text, None), |(host, prefix)| (host, Some(prefix)));
        if let Ok(IpAddr::V6(address)) = host.parse() {
            return Self::new(&address.octets(), prefix.map_or(Some(128), number)?);
        }
        let mut octets = host.split_terminator('.').map(number).collect::<Option<Vec<_>>>()?;
        let prefix = prefix.map_or(Some(32), number)?;
        (usize::from(prefix / 8).max(1)..=4).contains(&octets.len()).then(|| octets.resize(4, 0))?;
        Self::new(&octets, prefix)
    }

    fn bits(self) -> u8 {
        if self.address.is_ipv4() { 32 } else { 128 }
    }

    /// The bytes of the address.
    #[must_use]
    pub fn octets(self) -> Vec<u8> {
        match self.address {
            IpAddr::V4(address) => address.octets().into(),
            IpAddr::V6(address) => address.octets().into(),
        }
    }

    /// The address without a prefix.
    #[must_use]
    pub fn host(self) -> String {
        match self.address {
            IpAddr::V6(address) if let Ok(low @ 0x1_0000..) = address.to_bits().try_into() => {
                format!("::{}", Ipv4Addr::from_bits(low))
            }
            address => address.to_string(),
        }
    }

    fn network(self, prefix: u8) -> Vec<u8> {
        let masked = |(octet, place): (u8, u8)| {
            octet & !u8::MAX.unbounded_shr(prefix.saturating_sub(8 * place).into())
        };
        self.octets().into_iter().zip(0..).map(masked).collect()
    }

    /// Whether its network includes that of `other`.
    #[must_use]
    pub fn contains(self, other: Self) -> bool {
        self.prefix <= other.prefix && self.network(self.prefix) == other.network(self.prefix)
    }

    /// Bytes that sort by family, network, prefix and host.
    #[must_use]
    pub fn ordered(self) -> Vec<u8> {
        [vec![self.bits()], self.network(self.prefix), vec![self.prefix], self.octets()].concat()
    }

    pub(crate) fn from_ordered(bytes: &[u8]) -> Option<Self> {
        bytes[bytes.len() / 2..].split_first().and_then(|(prefix, octets)| Self::new(octets, *prefix))
    }
}

impl fmt::Display for Inet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host())?;
        if self.prefix < self.bits() { write!(f, "/{}", self.prefix) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::Inet;
    use proptest::test_runner::{Config, RngSeed};

    proptest::proptest! {
        #![proptest_config(Config { cases: 2_000, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn text_and_order_keep_the_value(text in r"(::|:|\.|\.1|0|255|ffff){0,7}(/[0-9]{0,3})?") {
            if let Some(value) = Inet::parse(&text) {
                assert_eq!([Inet::parse(&value.to_string()), Inet::from_ordered(&value.ordered())], [Some(value); 2]);
            }
        }
    }
}
