//! What the subscribers and requests of one token, or of one user of a JWT, may hold on this server.

use super::limits::{SERVER_USAGE_MAX, TOKEN_USAGE_MAX};
use super::lock;
use super::registry::RoomLimits;
use ebla_kernel::ids::AccessTokenId;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// Amounts of what is limited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Usage {
    /// Subscriptions to single rooms.
    pub(super) members: usize,
    /// Subscriptions with a prefix, a group or presence.
    pub(super) interests: usize,
    /// The bytes of their names, and of all states.
    pub(super) bytes: usize,
    /// Requests that wait for a reply.
    pub(super) requests: usize,
}

impl Usage {
    /// This total, after one of its parts has changed.
    fn replacing(self, old: Self, new: Self) -> Self {
        Self {
            members: self.members - old.members + new.members,
            interests: self.interests - old.interests + new.interests,
            bytes: self.bytes - old.bytes + new.bytes,
            requests: self.requests - old.requests + new.requests,
        }
    }

    fn check(self, most: Self, whose: &str) -> Result<(), ApiError> {
        let amounts = [
            (self.members, most.members, "subscriptions", "leave rooms, or subscribe at another server"),
            (
                self.interests,
                most.interests,
                "subscriptions with a prefix, a group or presence",
                "end some of them",
            ),
            (self.bytes, most.bytes, "bytes of states, prefixes and groups", "shorten them"),
            (self.requests, most.requests, "open requests", "wait for some replies"),
        ];
        let Some((_, most, what, step)) = amounts.into_iter().find(|(used, most, ..)| used > most) else {
            return Ok(());
        };
        Err(ApiError::new(Reason::LimitReached, format!("{whose} is at its limit of {most} {what}: {step}")))
    }
}

/// A token, and its name or the `sub` of its user.
type Owner = (AccessTokenId, String);

pub(super) struct Quotas(Arc<Mutex<Totals>>);

struct Totals {
    server: Usage,
    server_max: Usage,
    /// Only those that hold something.
    owners: HashMap<Owner, Usage>,
    owner_max: Usage,
}

/// What one stream or request holds. Dropping it gives that back.
pub(super) struct Share {
    totals: Arc<Mutex<Totals>>,
    /// None without a token. Only the limits of the server hold then.
    owner: Option<Owner>,
    usage: Usage,
}

impl Quotas {
    pub(super) fn new(limits: RoomLimits) -> Self {
        let server_max = Usage { members: limits.per_server, ..SERVER_USAGE_MAX };
        let owner_max = Usage { members: limits.per_server.div_ceil(2), ..TOKEN_USAGE_MAX };
        Self(Arc::new(Mutex::new(Totals {
            server: Usage::default(),
            server_max,
            owners: HashMap::new(),
            owner_max,
        })))
    }

    /// An empty share of a caller.
    pub(super) fn share(&self, caller: &Caller) -> Share {
        self.share_of(caller.token_id().map(|token| (token, caller.sender().to_owned())))
    }

    fn share_of(&self, owner: Option<Owner>) -> Share {
        Share { totals: Arc::clone(&self.0), owner, usage: Usage::default() }
    }
}

impl Share {
    pub(super) fn usage(&self) -> Usage {
        self.usage
    }

    /// Changes what it holds, unless that exceeds a limit. It can always shrink.
    pub(super) fn resize(&mut self, usage: Usage) -> Result<(), ApiError> {
        let mut totals = lock(&self.totals);
        let server = totals.server.replacing(self.usage, usage);
        server.check(totals.server_max, "this server")?;
        if let Some(owner) = &self.owner {
            let owned = totals.owners.get(owner).copied().unwrap_or_default().replacing(self.usage, usage);
            owned.check(totals.owner_max, "this token")?;
            if owned == Usage::default() {
                totals.owners.remove(owner);
            } else {
                totals.owners.insert(owner.clone(), owned);
            }
        }
        (totals.server, self.usage) = (server, usage);
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(Usage::default()).expect("no total is above its limit");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_at_its_limit_leaves_space_for_others() {
        let quotas = Quotas::new(RoomLimits { per_stream: 10, per_server: 10 });
        let share = |user: &str| quotas.share_of(Some((AccessTokenId(1), user.to_owned())));
        let members = |members| Usage { members, ..Usage::default() };
        let (mut first, mut second, mut other) = (share("ann"), share("ann"), share("bob"));
        assert!(first.resize(members(5)).is_ok() && other.resize(members(5)).is_ok());
        assert!(
            share("eve")
                .resize(members(1))
                .unwrap_err()
                .message
                .contains("this server is at its limit of 10")
        );
        drop(other);
        assert!(second.resize(members(1)).unwrap_err().message.contains("this token is at its limit of 5"));
        drop(first);
        assert!(second.resize(members(5)).is_ok());
    }
}
