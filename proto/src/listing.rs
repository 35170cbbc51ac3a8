//! Tablets in as many messages as they need: a large cluster has more of them than fit into one.
//!
//! A list continues at a *place*, bytes that sort as the list does. A change between two answers moves no
//! place, so the list misses no tablet that stays.

use crate::message::{Filling, MESSAGE_BYTES, packed};
use crate::v1;
use bytes::{BufMut as _, Bytes};
use prost::Message;

/// What an answer holds beside its list.
const FRAMING_BYTES: usize = 8 * 1024;

/// The place of a tablet among those of all tables: `table` sorts tables.
#[must_use]
pub fn place(table: &[u8], start: &[u8]) -> Bytes {
    let mut place = Vec::with_capacity(table.len() + 1 + start.len());
    place.put_slice(table);
    // No name of a table has this byte, and ids are equally long.
    place.put_u8(0);
    place.put_slice(start);
    place.into()
}

/// The things from the place `resume` on that fit into a message beside `bytes` others, as `to_wire`
/// makes them, and the place of the next one; empty when there is none.
pub fn page<T, M: Message>(
    sorted: impl Iterator<Item = (Bytes, T)>,
    resume: &[u8],
    bytes: usize,
    to_wire: impl Fn(T) -> M,
) -> (Vec<M>, Bytes) {
    let mut filling = Filling::new(MESSAGE_BYTES.saturating_sub(bytes + FRAMING_BYTES));
    let mut page = Vec::new();
    for (place, thing) in sorted.skip_while(|(place, _)| &place[..] < resume) {
        let thing = to_wire(thing);
        if !filling.takes(thing.encoded_len()) {
            return (page, place);
        }
        page.push(thing);
    }
    (page, Bytes::new())
}

/// The answer to a question for routes: the whole map, or what of it is asked for and fits.
#[must_use]
pub fn routes_answer(request: &v1::GetRoutesRequest, mut map: v1::RouteMap) -> v1::GetRoutesResponse {
    if !request.paged {
        return v1::GetRoutesResponse { routes: Some(map), ..Default::default() };
    }
    let mut placed: Vec<(Bytes, v1::Tablet)> = std::mem::take(&mut map.tablets)
        .into_iter()
        .map(|tablet| (place(&tablet.table_id.to_be_bytes(), &tablet.start), tablet))
        .collect();
    placed.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
    let (tablets, resume) = page(placed.into_iter(), &request.resume, map.encoded_len(), |tablet| tablet);
    v1::GetRoutesResponse { routes: Some(v1::RouteMap { tablets, ..map }), resume, ..Default::default() }
}

/// A change of the map in as many messages as its watcher wants. The first has everything but the
/// tablets that do not fit, and the others bring these.
#[must_use]
pub fn route_messages(
    request: &v1::WatchRoutesRequest,
    mut change: v1::WatchRoutesResponse,
) -> Vec<v1::WatchRoutesResponse> {
    let bytes = change.encoded_len();
    let is_long = bytes > MESSAGE_BYTES && !request.whole;
    let Some(map) = change.routes.as_mut().filter(|_| is_long) else { return vec![change] };
    let tablets_bytes: usize = map.tablets.iter().map(Message::encoded_len).sum();
    let beside = bytes.saturating_sub(tablets_bytes).min(MESSAGE_BYTES) + FRAMING_BYTES;
    let mut filling = Filling::new(MESSAGE_BYTES.saturating_sub(beside));
    let first = map.tablets.iter().take_while(|tablet| filling.takes(tablet.encoded_len())).count();
    let (version, safe_ts, holds) = (map.version, map.safe_ts, map.backup_holds.clone());
    let holds_bytes = prost::encoding::message::encoded_len_repeated(1, &holds);
    let rest = packed(map.tablets.split_off(first), FRAMING_BYTES + holds_bytes).into_iter().map(|tablets| {
        let routes = v1::RouteMap {
            version,
            safe_ts,
            backup_holds: holds.clone(),
            tablets,
            ..v1::RouteMap::default()
        };
        v1::WatchRoutesResponse { routes: Some(routes), ..v1::WatchRoutesResponse::default() }
    });
    std::iter::once(change).chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A map of two tables whose tablets take some 9 MB.
    fn map() -> v1::RouteMap {
        let tablet = |id: u64| v1::Tablet {
            id,
            table_id: u32::from(id.is_multiple_of(2)),
            start: format!("{:0>900}", 9_999 - id).into(),
            ..v1::Tablet::default()
        };
        let tables = vec![v1::Table { name: "t".to_owned(), ..v1::Table::default() }];
        v1::RouteMap {
            version: 7,
            tables,
            tablets: (0..10_000).map(tablet).collect(),
            ..v1::RouteMap::default()
        }
    }

    fn ids(map: &v1::RouteMap) -> Vec<u64> {
        let mut ids: Vec<_> = map.tablets.iter().map(|tablet| tablet.id).collect();
        ids.sort_unstable();
        ids
    }

    #[test]
    fn a_long_map_comes_in_answers_that_fit() {
        let map = map();
        let whole = routes_answer(&v1::GetRoutesRequest::default(), map.clone());
        assert_eq!(whole.routes.as_ref(), Some(&map), "whoever does not ask for pages gets everything");
        let mut request = v1::GetRoutesRequest { paged: true, ..Default::default() };
        let mut all = v1::RouteMap::default();
        let mut answers = 0;
        loop {
            let answer = routes_answer(&request, map.clone());
            assert!(answer.encoded_len() <= MESSAGE_BYTES);
            all.tablets.extend(answer.routes.unwrap().tablets);
            answers += 1;
            request.resume = answer.resume;
            if request.resume.is_empty() {
                break;
            }
        }
        assert_eq!(answers, 3);
        assert!(ids(&all) == ids(&map), "each tablet comes once");
    }

    #[test]
    fn a_long_change_comes_in_messages_that_fit() {
        let small = v1::WatchRoutesResponse { full: true, removed_tablet_ids: vec![1], ..Default::default() };
        let request = v1::WatchRoutesRequest::default();
        assert_eq!(route_messages(&request, small.clone()), [small]);
        let map = map();
        let change = v1::WatchRoutesResponse { full: true, routes: Some(map.clone()), ..Default::default() };
        let whole = v1::WatchRoutesRequest { whole: true, ..Default::default() };
        assert_eq!(route_messages(&whole, change.clone()).len(), 1);
        let messages = route_messages(&request, change);
        assert!(messages.iter().all(|message| message.encoded_len() <= MESSAGE_BYTES));
        assert_eq!(messages.iter().map(|message| message.full).collect::<Vec<_>>(), [true, false, false]);
        let all = messages.into_iter().filter_map(|message| message.routes);
        let all = all.reduce(|mut all, more| {
            assert_eq!(more.version, 7);
            all.tablets.extend(more.tablets);
            all
        });
        let all = all.unwrap();
        assert_eq!(all.tables, map.tables);
        assert!(ids(&all) == ids(&map), "each tablet comes once");
    }
}
