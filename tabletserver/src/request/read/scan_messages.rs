//! Pages of a scan in messages that their client takes.

use bytes::Bytes;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_proto::message::{Filling, ReaderLimit};
use ebla_proto::v1;
use prost::Message as _;

/// Bytes of a message beside its rows: most of them are the key in its token.
const BESIDE_BYTES: usize = KEY_BYTES_MAX + 208;

/// A page in as many messages as it needs. `resume_at` makes the token that continues with a row, from
/// the row and the number of rows that the page has before it.
pub(super) fn messages(
    mut page: v1::ScanResponse,
    limit: ReaderLimit,
    resume_at: impl Fn(&v1::Row, u64) -> Bytes,
) -> Vec<v1::ScanResponse> {
    if page.encoded_len() <= limit.together {
        return vec![page];
    }
    let (rows, resume) = (std::mem::take(&mut page.rows), std::mem::take(&mut page.resume));
    let empty = || v1::ScanResponse { count: 0, tablet_done: false, ..page.clone() };
    let bytes_max = limit.together - BESIDE_BYTES;
    let (mut message, mut filling) = (empty(), Filling::new(bytes_max));
    let mut messages = Vec::new();
    for (before, row) in (0..).zip(rows) {
        for part in limit.cut(row, BESIDE_BYTES) {
            let bytes = part.encoded_len();
            if !filling.takes(bytes) {
                message.resume = resume_at(&part, before);
                messages.push(std::mem::replace(&mut message, empty()));
                filling = Filling::new(bytes_max);
                filling.takes(bytes);
            }
            message.rows.push(part);
        }
        message.count += 1;
    }
    messages.push(v1::ScanResponse { resume, tablet_done: page.tablet_done, ..message });
    messages
}

/// The bytes of a page in the one message that an answer in a frame is. What does not fit is left to its
/// token, and so is a row that the client takes in parts only.
pub(super) fn first_message(
    page: Bytes,
    limit: ReaderLimit,
    resume_at: impl Fn(&v1::Row, u64) -> Bytes,
) -> Bytes {
    if page.len() <= limit.together {
        return page;
    }
    let page = v1::ScanResponse::decode(page).expect("this server has written the page");
    let mut message = messages(page, limit, resume_at).swap_remove(0);
    message.rows.retain(|row| row.value_bytes == 0);
    message.encode_to_vec().into()
}

/// The bytes of the answer to a call that has nothing left to read.
pub(super) fn nothing_left() -> Bytes {
    v1::ScanResponse { tablet_done: true, ..v1::ScanResponse::default() }.encode_to_vec().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::message::{MESSAGE_BYTES, MESSAGE_BYTES_MIN};

    fn page(values: &[usize]) -> v1::ScanResponse {
        let row = |(at, bytes): (usize, &usize)| v1::Row {
            key: vec![at as u8; KEY_BYTES_MAX].into(),
            value: vec![at as u8; *bytes].into(),
            ts: u64::MAX,
            ..v1::Row::default()
        };
        let rows: Vec<_> = values.iter().enumerate().map(row).collect();
        let count = rows.len() as u64;
        v1::ScanResponse {
            rows,
            resume: vec![9; KEY_BYTES_MAX + 30].into(),
            count,
            ts: 1 << 60,
            tablet_done: true,
            tablet_id: u64::MAX,
            epoch: u64::MAX,
            schema_version: u64::MAX,
            position: Some(v1::SessionToken {
                lineage: u64::MAX,
                epoch: u64::MAX,
                seq: u64::MAX,
                ts: u64::MAX,
            }),
        }
    }

    /// Says with which row a message continues; as long as a true token.
    fn resume_at(row: &v1::Row, before: u64) -> Bytes {
        assert_eq!(u64::from(row.key[0]), before);
        vec![before as u8; row.key.len() + 30].into()
    }

    #[test]
    fn a_stock_reader_gets_messages_that_it_takes_unless_one_row_is_longer() {
        let page = page(&[500_000, 4_000_000, 8 << 20, 1, 2]);
        let messages = messages(page.clone(), ReaderLimit::default(), resume_at);
        let rows: Vec<_> = messages.iter().map(|message| message.rows.len()).collect();
        assert_eq!(rows, [1, 1, 1, 2]);
        let resumes: Vec<_> = messages.iter().map(|message| message.resume[0]).collect();
        assert_eq!(resumes, [1, 2, 3, 9]);
        let done: Vec<_> = messages.iter().map(|message| message.tablet_done).collect();
        assert_eq!(done, [false, false, false, true]);
        assert!(
            messages
                .iter()
                .filter(|m| m.rows[0].value.len() < 4 << 20)
                .all(|m| m.encoded_len() <= MESSAGE_BYTES)
        );
        let all: Vec<_> = messages.into_iter().flat_map(|message| message.rows).collect();
        assert_eq!(all, page.rows);
    }

    fn first(page: &v1::ScanResponse, limit: ReaderLimit) -> v1::ScanResponse {
        let message = first_message(page.encode_to_vec().into(), limit, resume_at);
        v1::ScanResponse::decode(message).unwrap()
    }

    #[test]
    fn an_answer_has_whole_rows_only_and_goes_on_behind_them() {
        let answer = |values: &[usize], bytes_max: usize| {
            let reader = ReaderLimit::new(bytes_max as u64).unwrap().in_frame();
            let page = first(&page(values), reader);
            assert!(page.encoded_len() + 20 <= bytes_max);
            (page.rows.len(), page.count, page.resume[0], page.tablet_done)
        };
        assert_eq!(answer(&[10, 20], MESSAGE_BYTES), (2, 2, 9, true));
        assert_eq!(answer(&[10, 70_000, 20], MESSAGE_BYTES_MIN), (1, 1, 1, false));
        assert_eq!(answer(&[70_000, 10], MESSAGE_BYTES_MIN), (0, 0, 0, false));
        let whole = first(&page(&[8 << 20, 10]), ReaderLimit::default());
        assert_eq!((whole.rows.len(), whole.count, whole.resume[0]), (1, 1, 1));
    }

    #[test]
    fn with_message_bytes_max_every_message_fits() {
        let sizes = [10, 200_000, 30_000, 8 << 20, 0, 4_190_000];
        for bytes_max in [MESSAGE_BYTES_MIN, 1 << 20, MESSAGE_BYTES, 6 << 20] {
            let page = page(&sizes);
            let messages = messages(page, ReaderLimit::new(bytes_max as u64).unwrap(), resume_at);
            assert!(messages.iter().all(|message| message.encoded_len() <= bytes_max));
            assert_eq!(messages.iter().map(|message| message.count).sum::<u64>(), sizes.len() as u64);
            let mut values = vec![0; sizes.len()];
            for row in messages.iter().flat_map(|message| &message.rows) {
                values[usize::from(row.key[0])] += row.value.len();
                assert!(row.value.iter().all(|byte| *byte == row.key[0]));
            }
            assert_eq!(values, sizes);
        }
    }
}
