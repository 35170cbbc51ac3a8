//! The signals of a process that runs until it is stopped.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGINT and SIGTERM, both of which ask for a clean end. Signals that make other servers reload are ignored.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Takes the signals over from the system's default, which is to die.
    pub fn listen() -> anyhow::Result<Self> {
        for (name, kind) in [
            ("SIGHUP", SignalKind::hangup()),
            ("SIGUSR1", SignalKind::user_defined1()),
            ("SIGUSR2", SignalKind::user_defined2()),
        ] {
            let mut ignored = signal(kind)?;
            tokio::spawn(async move {
                while ignored.recv().await.is_some() {
                    tracing::warn!(
                        "ignored {name}: the process rereads certificates and keys by itself, and SIGTERM stops it"
                    );
                }
            });
        }
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Resolves at the next signal.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
