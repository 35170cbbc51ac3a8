//! The updates of the simulated server. Each message has one key, so an update can resume at any key.

use super::table::{Table, Version};
use crate::bug::Bug;
use crate::protocol::{
    Blob, CURSOR_WENT_BACK, Continuity, Decimal, Mode, Page, Request, Response, Rest, Row, Update,
};
use crate::session::Session;
use std::collections::BTreeMap;

/// The messages that answer the `hello` of a replica with an id.
pub(super) fn update(table: &Table, session: &mut Session) -> Vec<Update> {
    let Ok(Request::Hello(hello)) = session.hello(None) else { panic!("no hello") };
    let version = if Bug::FeedShowsUnsafe.is_seeded() { table.newest() } else { table.newest_safe() };
    let (id, since) = (hello.id.unwrap(), hello.cursor);
    let parts = Vec::from_iter(since.iter().flat_map(|cursor| cursor.split(' ')));
    let ts = parts.first().and_then(|ts| ts.parse().ok()).unwrap_or(0);
    let receipt = version.receipts.get(&id).cloned();
    let is_broken = since.as_deref() == Some(CURSOR_WENT_BACK)
        || table.breaks_at(ts)
        || (receipt.is_none() && !table.at(ts).receipts.contains_key(&id));
    let continuity = if is_broken || ts < table.floor {
        Continuity::Gap
    } else if ts < table.started {
        Continuity::Unverified
    } else {
        Continuity::Whole
    };
    let rest = match since {
        Some(_) => Rest::after_changes(parts.get(1).and_then(|rest| Rest::decode(rest)), continuity),
        None => Some(Rest::default()),
    };
    let went_back = is_broken || parts.get(2) == Some(&"true");
    let last = Update { since, receipt, went_back, ts: Decimal(version.ts), ..Update::default() };
    let mut pull = Pull { messages: Vec::new(), last };
    let (mut rows, mut deleted) = (version.rows_after(ts), version.deleted_after(ts));
    let is_sent = |key: &Blob| !rest.as_ref().is_some_and(|rest| rest.loads(&key.0));
    rows.retain(|row| is_sent(&row.0));
    deleted.retain(|key| is_sent(key) && continuity != Continuity::Gap);
    pull.send((rows, deleted), |next| Rest::within_changes(rest.as_ref(), next));
    if let Some(rest) = rest {
        pull.scan(version, rest, session);
    }
    pull.messages.push(Update { cursor: Some(version.ts.to_string()), ..pull.last });
    pull.messages
}

struct Pull {
    messages: Vec<Update>,
    last: Update,
}

impl Pull {
    fn scan(&mut self, version: &Version, Rest { from, mode }: Rest, session: &mut Session) {
        let rows = version.rows_after(0).into_iter().filter(|row| row.0 >= from).collect();
        let changes = if mode == Mode::Load {
            (rows, Vec::new())
        } else {
            self.messages.iter().for_each(|message| session.store.stage(message).unwrap());
            let page = Page { from, rows, end: None };
            let Ok(Some(Request::Have(have))) = session.receive(Response::Digests(page.digests())) else {
                panic!("no have")
            };
            page.corrections(have)
        };
        self.last.resynced = mode == Mode::Resync;
        self.send(changes, |next| Rest { from: next.clone(), mode });
    }

    fn send(&mut self, (rows, deleted): (Vec<Row>, Vec<Blob>), rest: impl Fn(&Blob) -> Rest) {
        let rows = rows.into_iter().map(|row| (row.0.clone(), Some(row)));
        for (key, row) in BTreeMap::from_iter(rows.chain(deleted.into_iter().map(|key| (key, None)))) {
            let rest = rest(&Blob([&key.0[..], b"\0"].concat())).encode();
            let resume = Some(format!("{} {rest} {}", self.last.ts.0, self.last.went_back));
            let deleted = Vec::from_iter(row.is_none().then_some(key));
            self.messages.push(Update {
                rows: Vec::from_iter(row),
                deleted,
                resume,
                more: true,
                ..self.last.clone()
            });
        }
    }
}
