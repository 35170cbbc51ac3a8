//! Which proxy a request uses: `https_proxy`, `http_proxy` and `no_proxy`, in lower or upper case.
//!
//! The rules are those of curl: the lower case wins, and loopback addresses are no exception. No message
//! shows the value of a variable, because it may hold a password.
//!
//! The matcher of hyper-util compares hosts with `no_proxy`. It does not read the proxy's URL, because it
//! ignores a wrong one and connects directly.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::Matcher;
use percent_encoding::percent_decode_str;

/// A proxy is set wrongly or refuses a request. Another try would not help.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct ProxyRefusal(pub String);

/// An HTTP proxy.
#[derive(Clone, Debug)]
pub(super) struct Proxy {
    /// Scheme, host and port; no credentials.
    pub uri: Uri,
    /// The header `Proxy-Authorization`.
    pub authorization: Option<HeaderValue>,
    /// The variable that names it.
    pub variable: &'static str,
}

impl Proxy {
    /// Reads `[http[s]://][USER[:PASSWORD]@]HOST[:PORT][/]`.
    fn parse(variable: &'static str, url: &str) -> Result<Self, ProxyRefusal> {
        let wrong = || {
            ProxyRefusal(format!(
                "{variable} is not the URL of an HTTP proxy: give http://[USER:PASSWORD@]HOST:PORT or https://..., or unset it"
            ))
        };
        let (scheme, rest) = url.trim().split_once("://").unwrap_or(("http", url.trim()));
        let scheme = ["http", "https"].into_iter().find(|known| known.eq_ignore_ascii_case(scheme));
        let (credentials, address) = match rest.rsplit_once('@') {
            Some((credentials, address)) => (Some(credentials), address),
            None => (None, rest),
        };
        let address = address.trim_end_matches('/');
        let uri: Uri = format!("{}://{address}", scheme.ok_or_else(wrong)?).parse().map_err(|_| wrong())?;
        let host = uri.host().unwrap_or_default();
        let understood = uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        if host.is_empty() || understood != address {
            return Err(wrong());
        }
        let authorization = credentials.map(basic).transpose().map_err(|_| wrong())?;
        Ok(Self { uri, authorization, variable })
    }

    /// The error for the status 407.
    pub(super) fn wants_credentials(&self) -> ProxyRefusal {
        ProxyRefusal(format!(
            "the proxy {} needs other credentials: give them in {} as http://USER:PASSWORD@HOST:PORT, for \
             every Ebla process",
            self.uri, self.variable
        ))
    }
}

/// The credentials of a URL in the scheme `Basic` of RFC 7617.
fn basic(credentials: &str) -> Result<HeaderValue, hyper::header::InvalidHeaderValue> {
    let mut pair: Vec<u8> = percent_decode_str(credentials).collect();
    if !credentials.contains(':') {
        pair.push(b':');
    }
    let mut value = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(pair)))?;
    value.set_sensitive(true);
    Ok(value)
}

/// The proxies of a process. A wrong variable fails only the requests that would use it.
#[derive(Clone, Debug)]
pub(super) struct Proxies {
    http: Option<Result<Proxy, ProxyRefusal>>,
    https: Option<Result<Proxy, ProxyRefusal>>,
    /// The list of `no_proxy`.
    exceptions: String,
}

impl Proxies {
    /// Reads the variables with `lookup`. An empty one counts as unset.
    pub(super) fn read(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: [&'static str; 2]| {
            names.into_iter().find_map(|name| Some((name, lookup(name).filter(|it| !it.trim().is_empty())?)))
        };
        let proxy = |names| first(names).map(|(name, url)| Proxy::parse(name, &url));
        Self {
            http: proxy(["http_proxy", "HTTP_PROXY"]),
            https: proxy(["https_proxy", "HTTPS_PROXY"]),
            exceptions: first(["no_proxy", "NO_PROXY"]).unwrap_or_default().1,
        }
    }

    /// The proxies for services that give credentials. Those of an instance or a container use plain HTTP and
    /// answer only their own machine, and a proxy must not see their answers.
    pub(super) fn for_credentials(&self) -> Self {
        Self { http: None, ..self.clone() }
    }

    /// Whether plain requests go to a proxy over TLS.
    pub(super) fn encrypts_plain_requests(&self) -> bool {
        matches!(&self.http, Some(Ok(proxy)) if is_tls(&proxy.uri))
    }

    /// The proxy for a request; none for a direct connection.
    pub(super) fn of(&self, to: &Uri) -> Result<Option<&Proxy>, ProxyRefusal> {
        let Some(proxy) = (if is_tls(to) { &self.https } else { &self.http }) else { return Ok(None) };
        if self.is_exception(to) {
            return Ok(None);
        }
        proxy.as_ref().map(Some).map_err(Clone::clone)
    }

    /// Whether `no_proxy` covers the host and the port of a request.
    fn is_exception(&self, to: &Uri) -> bool {
        let entries = self.exceptions.split(',').flat_map(str::split_whitespace);
        let hosts: Vec<String> = entries.filter_map(|entry| hosts_of(entry, port_of(to))).collect();
        let matcher = Matcher::builder().all("http://proxy").no(hosts.join(",")).build_lossy();
        let host = format!("http://{}", to.host().unwrap_or_default().trim_matches('.'));
        host.parse().is_ok_and(|host| matcher.intercept(&host).is_none())
    }
}

pub(super) fn is_tls(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

pub(super) fn port_of(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if is_tls(uri) { 443 } else { 80 })
}

/// An entry of `no_proxy` in the syntax of the matcher; none if it names another port. The matcher knows no
/// ports, brackets or `*.`, and its `*` covers no addresses.
fn hosts_of(entry: &str, port: u16) -> Option<String> {
    let name = match entry.rsplit_once(':') {
        // Without brackets, the last colon of an IPv6 address does not begin a port.
        Some((name, wanted)) if name.ends_with(']') || !name.contains(':') => {
            (wanted.parse() == Ok(port)).then_some(name)?
        }
        Some(_) | None => entry,
    };
    if name == "*" {
        return Some("*,0.0.0.0/0,::/0".to_owned());
    }
    Some(name.strip_prefix("*.").unwrap_or(name).trim_matches('.').replace(['[', ']'], ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn proxies(variables: &[(&str, &str)]) -> Proxies {
        Proxies::read(|name| Some(variables.iter().find(|(known, _)| *known == name)?.1.to_owned()))
    }

    fn chosen(proxies: &Proxies, url: &str) -> Option<String> {
        proxies.of(&url.parse().unwrap()).unwrap().map(|proxy| proxy.uri.to_string())
    }

    #[test]
    fn the_scheme_chooses_the_variable_and_lower_case_wins() {
        let all = proxies(&[
            ("https_proxy", "a:1"),
            ("HTTPS_PROXY", "b:2"),
            ("http_proxy", ""),
            ("HTTP_PROXY", "HTTPS://[::1]:3/"),
        ]);
        assert_eq!(chosen(&all, "https://s3.test").as_deref(), Some("http://a:1/"));
        assert_eq!(chosen(&all, "http://s3.test").as_deref(), Some("https://[::1]:3/"));
        assert_eq!(chosen(&all.for_credentials(), "http://instance.test"), None);
        assert_eq!(chosen(&all.for_credentials(), "https://sts.test").as_deref(), Some("http://a:1/"));
        assert_eq!(chosen(&proxies(&[("HTTP_PROXY", "a:1")]), "https://s3.test"), None);
    }

    #[test]
    fn no_proxy_names_domains_addresses_networks_and_ports() {
        let cases = [
            ("*", "10.1.2.3", true),
            ("*", "[::1]", true),
            ("*:9000", "minio", false),
            ("other, Corp.Test", "bucket.s3.corp.test", true),
            (".corp.test", "corp.test", true),
            ("*.corp.test", "S3.corp.test.", true),
            ("corp.test", "notcorp.test", false),
            ("minio:9000", "minio:9000", true),
            ("minio:9000", "minio", false),
            ("minio:443", "minio", true),
            ("10.0.0.0/8", "10.1.2.3:9000", true),
            ("10.0.0.0/16", "10.1.2.3", false),
            ("10.1.2.3/33", "10.1.2.3", false),
            ("2.3", "10.1.2.3", false),
            ("::1", "[::1]:9000", true),
            ("[0::1]:9000", "[::1]:9000", true),
            ("fd00::/8", "[fd12::1]", true),
            (", .", "s3.test", false),
        ];
        for (list, host, is_direct) in cases {
            let proxies = proxies(&[("HTTPS_PROXY", "a:1"), ("NO_PROXY", list)]);
            assert_eq!(chosen(&proxies, &format!("https://{host}")).is_none(), is_direct, "{list} {host}");
        }
    }

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        for (written, sent) in [("ann:p%40ss", "ann:p@ss"), ("ann:p@/#ss", "ann:p@/#ss"), ("ann", "ann:")] {
            let proxy = Proxy::parse("HTTPS_PROXY", &format!("http://{written}@a:1")).unwrap();
            assert!(!format!("{proxy:?} {}", proxy.wants_credentials()).contains("ann"));
            assert_eq!(proxy.authorization.unwrap(), format!("Basic {}", STANDARD.encode(sent)));
        }
        for wrong in ["socks5://ann:secret@a:1", "http://ann:secret", "http://a:99999", "http://", "a:1/b"] {
            let proxies = proxies(&[("HTTPS_PROXY", wrong), ("NO_PROXY", "near")]);
            let error = proxies.of(&Uri::from_static("https://far")).unwrap_err().to_string();
            assert!(error.contains("HTTPS_PROXY") && !error.contains("secret"), "{error}");
            assert_eq!(chosen(&proxies, "https://near"), None);
        }
    }

    proptest! {
        #[test]
        fn garbage_gives_a_proxy_without_credentials_in_its_address_or_an_error(
            url in "(https?://)?[a1:@/%.\\[\\] é#-]{0,16}",
            list in "[a1:/*,.\\[\\] é]{0,16}",
        ) {
            let proxies = proxies(&[("HTTPS_PROXY", &url), ("NO_PROXY", &list)]);
            for to in ["https://a.a", "https://1.1.1.1", "https://[::1]:1"] {
                if let Ok(Some(proxy)) = proxies.of(&Uri::from_static(to)) {
                    prop_assert!(proxy.uri.host().is_some() && !proxy.uri.to_string().contains('@'));
                }
            }
        }
    }
}
