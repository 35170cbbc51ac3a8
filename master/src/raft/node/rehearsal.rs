//! Dry runs: commands are applied to a copy of the state, and nothing is committed.

use super::Raft;
use crate::raft::pending::NoAnswer;
use ebla_kernel::meta::{Command, Reply, State, apply};
use tokio::sync::mpsc;

impl Raft {
    /// A handle for a dry run. It returns a rejection as usual. An accepted command never returns: the receiver gets
    /// the state that it would leave, and drops the caller.
    pub fn rehearsal(&self) -> (Self, mpsc::Receiver<State>) {
        let (accepted, states) = mpsc::channel(1);
        (Self { rehearsal: Some(accepted), ..self.clone() }, states)
    }

    pub(super) async fn rehearse(
        &self,
        command: Command,
        accepted: &mpsc::Sender<State>,
    ) -> Result<Reply, NoAnswer> {
        let mut state = State::clone(&self.view.state());
        let index = state.applied() + 1;
        if let (rejected @ Reply::Rejected(_), _) = apply(&mut state, index, command) {
            return Ok(rejected);
        }
        accepted.send(state).await.map_err(|_| NoAnswer::Stopped)?;
        std::future::pending().await
    }
}
