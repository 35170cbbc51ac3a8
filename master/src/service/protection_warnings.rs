//! Warnings about what protects the cluster: certificates that end soon, and servers that ask less of their
//! callers than others do.

use super::Shared;
use super::warning::{Warning, WarningId};
use ebla_kernel::meta::State;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::time_text;
use ebla_proto::v1::Protection;
use ebla_tls::limits::ENDS_SOON;

/// Warnings that an operator can do something about.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let all = shared.roster.all();
    let masters = all.iter().filter_map(|(id, known)| {
        let own = (*id == shared.id).then(|| shared.transport.protection(shared.access.gate.mode()));
        Some((format!("master {id} at {}", known.address), own.or_else(|| shared.protection.of(*id))?))
    });
    let servers = state.servers().filter_map(|server| {
        let health = shared.liveness.health(server.id);
        let name = format!("tablet server {} at {}", server.id.0, server.address);
        // One that is offline may come back with other flags and another certificate.
        health.connected.then_some((name, health.protection))
    });
    let known: Vec<(String, Protection)> = masters.chain(servers).collect();
    let now_ms = shared.now_ms();
    let ends = known.iter().filter_map(|(name, it)| end_warning(name, it.certificate_ends_ms, now_ms));
    let ends = ends.map(|text| WarningId::CertificateEnds.says(text));
    ends.chain(gaps(&known)).collect()
}

fn end_warning(name: &str, ends_ms: u64, now_ms: u64) -> Option<String> {
    const DAY_MS: u64 = 24 * 3600 * 1_000;
    let soon_ms = whole_ms(ENDS_SOON);
    if ends_ms == 0 || ends_ms > now_ms.saturating_add(soon_ms) {
        return None;
    }
    let when = match ends_ms.saturating_sub(now_ms) {
        0 => "has expired".to_owned(),
        left_ms if left_ms < 2 * DAY_MS => format!("expires in {} hours", left_ms / (DAY_MS / 24)),
        left_ms => format!("expires in {} days", left_ms / DAY_MS),
    };
    let at = time_text(ends_ms);
    Some(format!(
        "the certificate of {name} or its CA {when}, at {at}: renew it, because connections fail with an \
         expired certificate"
    ))
}

/// Callers whom some servers refuse get in through the others.
fn gaps(known: &[(String, Protection)]) -> Vec<Warning> {
    let open = |asks: fn(&Protection) -> bool| {
        let open = known.iter().filter(|(_, protection)| !asks(protection));
        let open: Vec<&str> = open.map(|(name, _)| name.as_str()).collect();
        (!open.is_empty() && open.len() < known.len()).then(|| open.join(", "))
    };
    let plain = open(|protection| protection.requires_tls).map(|names| {
        WarningId::PlainConnections.says(format!(
            "some servers refuse plaintext connections, and others do not: start {names} with --tls required"
        ))
    });
    let free = open(|protection| protection.requires_tokens).map(|names| {
        WarningId::TokensNotAsked.says(format!(
            "some servers require access tokens, and others do not: start {names} with --auth required"
        ))
    });
    plain.into_iter().chain(free).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_told_two_weeks_ahead() {
        let hour_ms = 3_600_000;
        let told =
            |left_hours: u64| end_warning("s", 1_000 * hour_ms + left_hours * hour_ms, 1_000 * hour_ms);
        assert_eq!(told(15 * 24), None);
        assert!(told(13 * 24).is_some_and(|text| text.contains("in 13 days")));
        assert!(told(30).is_some_and(|text| text.contains("in 30 hours")));
        assert!(told(0).is_some_and(|text| text.contains("has expired")));
        assert_eq!(end_warning("s", 0, 1_000 * hour_ms), None, "without TLS nothing ends");
    }

    #[test]
    fn a_server_that_asks_less_than_others_is_named() {
        let told = |servers: &[(bool, bool)]| {
            let protection = |(requires_tls, requires_tokens): &(bool, bool)| Protection {
                certificate_ends_ms: 0,
                requires_tls: *requires_tls,
                requires_tokens: *requires_tokens,
            };
            let known =
                (1..).zip(servers).map(|(id, server): (u64, _)| (format!("s{id}"), protection(server)));
            gaps(&known.collect::<Vec<_>>())
        };
        assert!(told(&[(false, false), (false, false)]).is_empty());
        assert!(told(&[(true, true), (true, true)]).is_empty());
        let both = told(&[(true, true), (false, true), (false, false)]);
        assert_eq!(both.len(), 2, "{both:?}");
        assert!(both[0].text.contains("start s2, s3 with --tls required"), "{both:?}");
        assert!(both[1].text.contains("start s3 with --auth required"), "{both:?}");
    }
}
