//! `CLIENT`. It knows the connections of its own port.

use super::about::verbatim;
use super::{Answer, Replies, Session};
use crate::peer::Peer;
use ebla_redis::protocol::{Args, Refusal, Reply, err, integer, is, text};
use std::sync::Arc;

/// Keeps the peers that pass a filter of `CLIENT KILL` or `CLIENT LIST`.
fn filter(peers: &mut Vec<Arc<Peer>>, name: &[u8], value: &[u8]) -> Result<(), Refusal> {
    match (&*text(name).to_lowercase(), &*text(value).to_lowercase()) {
        ("id", _) => {
            let id = integer(value)
                .ok()
                .filter(|id| *id > 0)
                .ok_or_else(|| err("client-id should be greater than 0"))?;
            peers.retain(|peer| peer.id == id.cast_unsigned());
        }
        ("addr", address) => peers.retain(|peer| peer.address.to_string() == address),
        ("laddr", address) => peers.retain(|peer| peer.own_address.to_string() == address),
        ("type", kind @ ("normal" | "pubsub")) => {
            peers.retain(|peer| peer.state().is_subscriber() == (kind == "pubsub"))
        }
        ("type", "master" | "replica" | "slave") => peers.clear(),
        ("type", _) => return Err(err(format!("Unknown client type '{}'", text(value)))),
        ("user", "default") | ("skipme", "yes" | "no") => {}
        ("user", _) => return Err(err(format!("No such user '{}'", text(value)))),
        _ => return Err(Refusal::SYNTAX),
    }
    Ok(())
}

impl Session {
    pub(super) async fn client(&mut self, action: &str, args: Args<'_>) -> Answer {
        match (action, &args[2..]) {
            ("getname", _) => Ok(Some(self.peer.state().name.clone()).filter(|name| !name.is_empty()).into()),
            ("getredir", _) => Ok(Reply::Integer(-1)),
            ("id", _) => Ok(self.peer.id.into()),
            ("info", _) => Ok(verbatim(&self.peer.line())),
            ("kill", [address]) => match self.kill(&[b"addr", address, b"skipme", b"no"]).await? {
                Reply::Integer(0) => Err(err("No such client")),
                _ => Ok(Reply::OK),
            },
            ("kill", filters) => self.kill(filters).await,
            ("list", filters) => self.list(filters).await,
            ("reply", [mode]) => {
                let skipped = if self.replies == Replies::Off { Replies::Off } else { Replies::Skipped(2) };
                let modes = [("on", Replies::On), ("off", Replies::Off), ("skip", skipped)];
                self.replies = modes.into_iter().find(|(word, _)| is(mode, word)).ok_or(Refusal::SYNTAX)?.1;
                Ok(Reply::OK)
            }
            ("setname", [name]) => self.set_name(name),
            ("unblock", [id]) => self.unblock(integer(id)?, false).await,
            ("unblock", [id, how]) if is(how, "timeout") || is(how, "error") => {
                self.unblock(integer(id)?, is(how, "error")).await
            }
            ("unblock", [_, _]) => Err(err("CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
            _ => Err(Refusal::SYNTAX),
        }
    }

    pub(super) fn set_name(&self, name: &[u8]) -> Answer {
        if !name.iter().all(u8::is_ascii_graphic) {
            return Err(err("Client names cannot contain spaces, newlines or special characters."));
        }
        self.peer.state().name = text(name).into_owned();
        Ok(Reply::OK)
    }

    /// The connections of its token, or all with the right `operate`.
    async fn peers(&mut self) -> Vec<Arc<Peer>> {
        let (mut peers, token) = (self.gateway.peers(), self.peer.state().token.clone());
        let is_own = |peer: &Arc<Peer>| peer.state().token == token;
        if !peers.iter().all(is_own) && self.ask(0, &[b"operate"]).await.is_err() {
            peers.retain(is_own);
        }
        peers
    }

    async fn list(&mut self, filters: Args<'_>) -> Answer {
        let mut peers = self.peers().await;
        match filters {
            [] => {}
            [word, kind] if is(word, "type") => filter(&mut peers, word, kind)?,
            [word, ids @ ..] if is(word, "id") && !ids.is_empty() => {
                let ids = ids
                    .iter()
                    .copied()
                    .map(integer)
                    .collect::<Result<Vec<_>, _>>()
                    .map_err(|_| err("Invalid client ID"))?;
                peers.retain(|peer| ids.contains(&peer.id.cast_signed()));
            }
            _ => return Err(Refusal::SYNTAX),
        }
        Ok(verbatim(&peers.iter().map(|peer| peer.line()).collect::<String>()))
    }

    async fn kill(&mut self, filters: Args<'_>) -> Answer {
        let ((filters, []), mut peers) = (filters.as_chunks(), self.peers().await) else {
            return Err(Refusal::SYNTAX);
        };
        filters.iter().try_for_each(|[name, value]| filter(&mut peers, name, value))?;
        peers.retain(|peer| {
            peer.id != self.peer.id
                || filters.iter().any(|[name, value]| is(name, "skipme") && is(value, "no"))
        });
        for peer in &peers {
            self.gateway.forget(peer);
            if peer.id == self.peer.id { self.is_closing = true } else { peer.killed.notify_one() }
        }
        // Until then, a blocked one could take what the caller adds next.
        for peer in peers.iter().filter(|peer| peer.id != self.peer.id) {
            peer.until(|state| state.has_ended).await;
        }
        Ok(peers.len().into())
    }

    async fn unblock(&mut self, id: i64, with_error: bool) -> Answer {
        let Some(peer) = self.peers().await.into_iter().find(|peer| peer.id.cast_signed() == id) else {
            return Ok(false.into());
        };
        let is_blocked = {
            let mut state = peer.state();
            state.unblocked = state.is_blocked.then_some(with_error);
            state.is_blocked
        };
        peer.news.notify_one();
        peer.until(|state| state.unblocked.is_none()).await;
        Ok(is_blocked.into())
    }
}
