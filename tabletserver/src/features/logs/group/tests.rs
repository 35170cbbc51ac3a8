//! Tests of the task of a group, on a server without threads.

use super::*;
use crate::features::logs::tests::{Server, message};
use tokio::sync::mpsc::error::TryRecvError;

/// A group with one lane, and the way to it.
fn task(server: &Server) -> (mpsc::Sender<Call>, Task) {
    let groups = Arc::new(Groups::new(Arc::clone(&server.node), Arc::clone(&server.opened.oplog)));
    let id = GroupId { tablet: server.tablet.id, topic: "paid".into(), group: "billing".into() };
    let table = LogTable { table: Arc::clone(&server.table), lanes: 1, keep_ms: None, new_keep_ms: None };
    let (calls, waiting) = mpsc::channel(1);
    let mut task = Task::new(groups, id, (&table, &server.tablet), waiting, Arc::default());
    let place = Some(Place::default());
    task.step(Input::Lane { lane: 0, place, oldest: None, newest: Offset::FIRST });
    (calls, task)
}

/// Lets the log bring a message, and a consumer get it.
async fn give(task: &mut Task, ts: u64) {
    let offset = Offset { ts: Hlc(ts), place: 0 };
    assert_eq!(task.follow(&message(b"paid", 0, offset, b"order")).unwrap(), Some((0, offset)));
    task.followed = Hlc(ts);
    task.step(Input::Appended { lane: 0, offset });
    let read = task.work.next().await.unwrap();
    task.done(read).unwrap();
}

/// The place of the lane was written.
fn written() -> Done {
    let outcome = v1::WriteOutcome::Committed as i32;
    let result = Ok(v1::WriteResponse { outcome, ts: 6, ..v1::WriteResponse::default() });
    Done::Written { lanes: vec![0], dead: 0, result }
}

/// The log tells of messages and of deletions. What only the store says comes too late for them.
#[tokio::test]
async fn recent_messages_are_given_without_a_look_at_the_store() {
    let server = Server::new();
    let (_calls, mut task) = task(&server);
    let (out, mut heard) = mpsc::channel(9);
    task.call(Call::Join { consumer: ConsumerId(1), patience_ms: 1_000, messages_max: 9, out });
    let (key, upto) = (log::prefix(b"paid", 0, Part::Trimmed), Offset { ts: Hlc(8), place: 0 });
    let body = Body::Value(Bytes::copy_from_slice(&upto.to_bytes()));
    let deletion = Change::Put { key, body, expires_ms: None };
    server.put(Hlc(1), std::slice::from_ref(&deletion));
    for (ts, given) in [(5, 1), (7, 0)] {
        give(&mut task, ts).await;
        let response = heard.try_recv().unwrap().unwrap();
        assert_eq!((response.messages.len(), response.gaps.len()), (given, 1 - given));
        assert_eq!(task.follow(&deletion).unwrap(), None);
    }
}

/// If their place is refused, it is written later, and the group stays until then.
#[tokio::test]
async fn a_consumer_that_leaves_hears_of_its_acknowledgements() {
    let busy = Err(ApiError::new(Reason::Overloaded, "busy"));
    let refused = Done::Written { lanes: vec![0], dead: 0, result: busy };
    for (ended, is_written) in [(written(), true), (refused, false)] {
        let server = Server::new();
        let (_calls, mut task) = task(&server);
        let (out, mut heard) = mpsc::channel(9);
        task.call(Call::Join { consumer: ConsumerId(1), patience_ms: 1_000, messages_max: 9, out });
        give(&mut task, 5).await;
        let given = heard.try_recv().unwrap().unwrap();
        let (turn, offset) = (Turn(given.turn), Offset { ts: Hlc(5), place: 0 });
        let said = Said::Ack { id: 7, lane: 0, turn, offset, results: Vec::new(), bytes: 0 };
        task.call(Call::Said { consumer: ConsumerId(1), said });
        task.call(Call::Gone { consumer: ConsumerId(1), is_clean: true });
        assert_eq!(task.places.take(Instant::now(), false).len(), 1);
        task.done(ended).unwrap();
        let mut acks = Vec::new();
        while let Ok(Ok(response)) = heard.try_recv() {
            acks.extend(response.acks);
        }
        let answer = v1::AckAnswer { id: 7, error: None };
        assert_eq!(acks, if is_written { vec![answer] } else { Vec::new() });
        let is_over = matches!(heard.try_recv(), Err(TryRecvError::Disconnected));
        assert_eq!((is_over, task.is_idle()), (is_written, is_written));
    }
}

#[tokio::test]
async fn acknowledgements_that_are_written_together_are_answered_together() {
    let server = Server::new();
    let (_calls, mut task) = task(&server);
    let (out, mut heard) = mpsc::channel(9);
    task.call(Call::Join { consumer: ConsumerId(1), patience_ms: 1_000, messages_max: 9, out });
    give(&mut task, 5).await;
    let (turn, offset) = (Turn(heard.try_recv().unwrap().unwrap().turn), Offset { ts: Hlc(5), place: 0 });
    for id in 7..10 {
        let said = Said::Ack { id, lane: 0, turn, offset, results: Vec::new(), bytes: 0 };
        task.call(Call::Said { consumer: ConsumerId(1), said });
    }
    // The first one is written at once, and the others wait for it.
    for together in [&[7_u64][..], &[8, 9]] {
        task.done(written()).unwrap();
        let answered = heard.try_recv().unwrap().unwrap().acks;
        assert_eq!(answered.iter().map(|answer| answer.id).collect::<Vec<u64>>(), together);
    }
}

#[tokio::test]
async fn places_wait_only_while_nobody_waits_for_them() {
    // One that may have four messages soon gets no more.
    for (messages_max, begun) in [(99, 2), (4, 3)] {
        let (server, now) = (Server::new(), Instant::now());
        let (_calls, mut task) = task(&server);
        let (out, mut heard) = mpsc::channel(9);
        task.call(Call::Join { consumer: ConsumerId(1), patience_ms: 1_000, messages_max, out });
        for ts in 5..9 {
            give(&mut task, ts).await;
        }
        let turn = Turn(heard.try_recv().unwrap().unwrap().turn);
        let ack = |task: &mut Task, ts| {
            let offset = Offset { ts: Hlc(ts), place: 0 };
            let said = Said::Ack { id: ts, lane: 0, turn, offset, results: Vec::new(), bytes: 0 };
            task.call(Call::Said { consumer: ConsumerId(1), said });
            task.write_places(now);
        };
        ack(&mut task, 5);
        task.done(written()).unwrap();
        ack(&mut task, 6);
        assert_eq!(task.work.len(), 2, "a consumer that waits for each answer is not delayed");
        (7..9).for_each(|ts| ack(&mut task, ts));
        task.done(written()).unwrap();
        task.write_places(now);
        assert_eq!(task.work.len(), begun);
        task.write_places(now + limits::PLACES_APART);
        assert_eq!(task.work.len(), 3);
    }
}

#[tokio::test]
async fn a_consumer_that_is_not_understood_hears_why() {
    let server = Server::new();
    let (_calls, mut task) = task(&server);
    let (out, mut heard) = mpsc::channel(9);
    task.call(Call::Join { consumer: ConsumerId(1), patience_ms: 1_000, messages_max: 9, out });
    let error = ApiError::new(Reason::BadRequest, "no offset");
    task.call(Call::Odd { consumer: ConsumerId(1), error });
    assert_eq!(heard.try_recv().unwrap().unwrap_err().message, "no offset");
    assert!(matches!(heard.try_recv(), Err(TryRecvError::Disconnected)), "it is gone");
}
