//! `--yes` for a setting that keeps less data than before. A request needs it as a field, too: unlike a `DELETE`, it
//! does not show by its form that it destroys something.

use crate::exit::Failure;
use clap::Args;

/// The id of the argument.
pub const CONSENT: &str = "consent";

#[derive(Args, Clone, Copy, Debug)]
pub struct Consent {
    /// Confirm a setting that keeps less data than before
    #[arg(id = CONSENT, long = "yes")]
    pub is_given: bool,
}

impl Consent {
    /// Refuses a change that has a `loss`, unless it is confirmed.
    pub async fn check(
        self,
        loss: impl Future<Output = anyhow::Result<Option<String>>>,
    ) -> anyhow::Result<()> {
        if !self.is_given
            && let Some(loss) = loss.await?
        {
            return Err(
                Failure::usage(format!("{loss}: give --yes to do it, or \"yes\":true over HTTP")).into()
            );
        }
        Ok(())
    }
}
