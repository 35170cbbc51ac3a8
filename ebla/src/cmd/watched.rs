//! Waits for a job: prints its progress and its end.

use crate::cli::Patience;
use crate::exit::Failure;
use ebla_client::{Admin, Error, Reason, v1};
use indicatif::{ProgressBar, ProgressStyle};
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How long the masters may be unreachable meanwhile: they elect within seconds.
pub const MASTERS_AWAY_MAX: Duration = Duration::from_secs(60);

/// Waits until a job is done, and shows people how far it is.
///
/// # Errors
/// When it failed or was cancelled. It runs on when the patience or the masters are at an end.
pub async fn wait(admin: &Admin, id: u64, patience: Patience) -> anyhow::Result<v1::Job> {
    done(wait_until(admin, id, patience, |_| false).await?)
}

/// Waits until a job has ended, however it did, or `is_enough`.
///
/// # Errors
/// When the patience or the masters are at an end; the job runs on then.
pub async fn wait_until(
    admin: &Admin,
    id: u64,
    patience: Patience,
    is_enough: impl Fn(&v1::Job) -> bool,
) -> anyhow::Result<v1::Job> {
    unless_interrupted(&runs_on(id), look_until(admin, id, patience, is_enough)).await
}

/// Waits for work of the cluster, until the user presses Ctrl-C.
///
/// # Errors
/// Those of the work; on Ctrl-C what continues, and how to follow it.
pub async fn unless_interrupted<T>(
    continues: &str,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        // Listens before the work starts, so that no signal is missed.
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(Failure::interrupted(continues).into()),
        result = work => result,
    }
}

/// As [`wait_until`], for a caller that handles Ctrl-C.
pub async fn look_until(
    admin: &Admin,
    id: u64,
    patience: Patience,
    is_enough: impl Fn(&v1::Job) -> bool,
) -> anyhow::Result<v1::Job> {
    let bar = bar();
    let begun = Instant::now();
    let mut answered = begun;
    loop {
        match admin.describe_job(id).await {
            Ok(job) if job.state() != v1::JobState::Running || is_enough(&job) => {
                bar.finish_and_clear();
                return Ok(job);
            }
            Ok(job) => {
                answered = Instant::now();
                bar.set_position(u64::from(job.progress_per_mille));
                bar.set_message(crate::output::one_line(at_work(&job)));
            }
            Err(error) if may_pass(&error) && answered.elapsed() < MASTERS_AWAY_MAX => {}
            Err(error) => return Err(anyhow::Error::from(error).context(runs_on(id))),
        }
        if patience.timeout.is_some_and(|timeout| begun.elapsed() >= timeout) {
            return Err(Failure::timed_out(runs_on(id)).into());
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A job that is done.
///
/// # Errors
/// When it ended otherwise.
pub fn done(job: v1::Job) -> anyhow::Result<v1::Job> {
    match job.state() {
        v1::JobState::Done | v1::JobState::Running => Ok(job),
        v1::JobState::Failed => Err(Failure::job_not_done(job.id, "failed", &job.error).into()),
        v1::JobState::Cancelled | v1::JobState::Unspecified => {
            Err(Failure::job_not_done(job.id, "cancelled", &job.error).into())
        }
    }
}

fn runs_on(id: u64) -> String {
    format!(
        "job {id} has not failed, it still runs: `ebla job wait {id}` waits for it, `ebla job show {id}` shows its progress"
    )
}

fn at_work(job: &v1::Job) -> String {
    match (job.waits_for.as_str(), job.bytes_total) {
        ("", 0) => "done".to_owned(),
        ("", total) => format!("{} of {total} bytes", job.bytes),
        (what, _) => format!("waits: {what}"),
    }
}

/// Whether the same question may be answered later.
pub fn may_pass(error: &Error) -> bool {
    matches!(error.reason(), Reason::Unavailable | Reason::TimedOut | Reason::NotLeader | Reason::Draining)
}

fn bar() -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{bar:40} {percent}% {msg}, about {eta} left");
    ProgressBar::new(1_000).with_style(style.expect("the template is well-formed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use tokio::signal::unix::{SignalKind, signal};

    #[tokio::test]
    async fn an_interrupted_wait_says_what_continues() {
        // From here on the signal does not end this process.
        let _handled = signal(SignalKind::interrupt()).unwrap();
        let endless = async {
            let sent = Command::new("sh").args(["-c", "kill -INT $PPID"]).status().unwrap();
            assert!(sent.success());
            std::future::pending::<anyhow::Result<()>>().await
        };
        let said = unless_interrupted(&runs_on(7), endless).await.unwrap_err();
        assert!(said.downcast_ref::<Failure>().is_some());
        assert!(said.to_string().contains("`ebla job wait 7`"), "{said}");
    }
}
