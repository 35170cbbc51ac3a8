//! Saves a push whose token expires while it arrives. On a slow network, every attempt could end that way.
//!
//! The socket sends no rows meanwhile, and writes only with a token that is valid.

use super::limits::RENEWAL_MESSAGES_MAX;
use super::push::Pusher;
use super::socket::{End, Input, Output};
use super::table::Table;
use crate::http::api::Call;
use ebla_replica::limits::REQUEST_BYTES_MAX;
use ebla_replica::protocol::{Renewal, Request, Response};

pub async fn finish_push(
    input: &mut Input,
    output: &Output,
    call: &mut Call,
    mut table: Table,
) -> Result<(), End> {
    input.expire();
    let (mut pushes, mut is_first_token) = (Vec::new(), true);
    for _ in 0..RENEWAL_MESSAGES_MAX {
        match input.next(output, REQUEST_BYTES_MAX).await? {
            (Request::Push(push), memory) => {
                if pushes.is_empty() {
                    output.send(Response::Renew).await?;
                }
                pushes.push((push, memory));
            }
            _ if pushes.is_empty() => break,
            (Request::Token(Renewal { token }), _) => match call.let_in(token.as_deref()).await {
                Ok(()) => {
                    table.client = call.client().await?;
                    let pusher = Pusher { table: &table, output, memory: input.memory.clone() };
                    for (push, _memory) in pushes {
                        pusher.write(&push, None).await?;
                    }
                    break;
                }
                // It may have waited behind further pushes.
                Err(_) if std::mem::take(&mut is_first_token) => output.send(Response::Renew).await?,
                Err(_) => break,
            },
            (Request::Hello(_) | Request::Have(_) | Request::Held(_) | Request::Ack, _) => {}
        }
    }
    Ok(())
}
