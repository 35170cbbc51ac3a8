//! Lines of the gateways and workers in this process. `ebla_proto::local_line` describes them.

use super::line::{Counted, Lines};
use super::pipe::{Pipe, decode};
use ebla_proto::access::{Caller, Visitor};
use ebla_proto::local_line::{self, Acceptor, Answers, Calls};
use futures::{Stream, StreamExt as _};
use prost::Message as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::watch;

impl Lines {
    /// Takes local lines until the result is dropped. They end then.
    pub(super) fn listen_locally(self: &Arc<Self>) -> Arc<Acceptor> {
        let (lines, runtime, listening) = (Arc::clone(self), Handle::current(), watch::Sender::new(()));
        let acceptor: Arc<Acceptor> = Arc::new(move |ticket| {
            let caller = lines.tickets.take(ticket.try_into().ok()?, Instant::now())?;
            let caller = caller.on_line(&Visitor::default()).ok()?;
            let (lines, runtime, listening) = (Arc::clone(&lines), runtime.clone(), listening.subscribe());
            Some(Box::new(move |calls| lines.answers(caller, calls, runtime, listening)))
        });
        local_line::listen(&acceptor);
        acceptor
    }

    fn answers(
        &self,
        caller: Caller,
        calls: Calls,
        runtime: Handle,
        mut listening: watch::Receiver<()>,
    ) -> Answers {
        let pipe = Pipe::local(
            Arc::clone(&self.node),
            caller.clone(),
            calls.map(|frame| Ok((decode(frame)?, None))),
        );
        let token_ended = caller.clone().line_ended();
        let ended = async move {
            let _counted = Counted::new();
            tokio::select! {
                _ = token_ended => {}
                _ = listening.changed() => {}
            }
        };
        LocalPipe { pipe, caller, runtime }.take_until(ended).boxed()
    }
}

/// A pipe that its client polls, perhaps in another runtime.
struct LocalPipe {
    pipe: Pipe,
    caller: Caller,
    /// That of the server. It gets the tasks and timers of calls.
    runtime: Handle,
}

impl Stream for LocalPipe {
    type Item = <Pipe as Stream>::Item;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { pipe, caller, runtime } = self.get_mut();
        let _entered = runtime.enter();
        let frame = ready!(pipe.poll_next_unpin(context));
        if let Some(Ok(frame)) = &frame {
            caller.count_admitted(|| frame.encoded_len());
        }
        Poll::Ready(frame)
    }
}

impl Drop for LocalPipe {
    fn drop(&mut self) {
        self.runtime.spawn(self.pipe.take_unfinished());
    }
}
