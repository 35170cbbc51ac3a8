//! `ebla replica sync`.

use super::word;
use crate::cli::{Global, SyncReplica};
use crate::cmd::{note, output};
use crate::credential;
use crate::exit::FAILED;
use crate::output::counted;
use crate::signals::Signals;
use ebla_replica::{Replica, Report, SyncOptions};
use futures::future::ready;
use serde_json::json;
use std::fmt::Write as _;
use std::process::ExitCode;

pub async fn run(global: &Global, replica: &Replica, args: &SyncReplica) -> anyhow::Result<ExitCode> {
    let options = options(global, args)?;
    if args.follow {
        follow(global, replica, &options, args).await?;
    } else {
        print(global, &replica.sync(&options).await?, args)?;
    }
    Ok(if replica.status()?.conflicts > 0 { ExitCode::from(FAILED) } else { ExitCode::SUCCESS })
}

fn options(global: &Global, args: &SyncReplica) -> anyhow::Result<SyncOptions> {
    let mut options = args.url.iter().fold(SyncOptions::new(), SyncOptions::url).timeout(args.wait.timeout);
    if let Some(path) = global.tls.tls_ca.as_ref().filter(|path| !path.is_empty()) {
        options = options.ca_file(path);
    }
    let Some(token) = credential::token(global)? else { return Ok(options) };
    if global.token_file.is_none() {
        return Ok(options.token(token));
    }
    // Each connection reads the file again, so another program can renew the token.
    let global = global.clone();
    Ok(options.token_from(move || ready(credential::token(&global).map(Option::unwrap_or_default))))
}

async fn follow(
    global: &Global,
    replica: &Replica,
    options: &SyncOptions,
    args: &SyncReplica,
) -> anyhow::Result<()> {
    let mut signals = Signals::listen()?;
    let (mut is_connected, mut last_error) = (false, None);
    let following = replica.follow(options, |event| match event {
        Ok(report) => {
            let has_news = report.pushed + report.pulled > 0 || report.went_back || report.new_id;
            if !std::mem::replace(&mut is_connected, true) || has_news {
                // The sync continues without a reader.
                let _ = print(global, &report, args);
            }
            last_error = None;
        }
        Err(error) => {
            if last_error.as_ref() != Some(&error) {
                note(&format!("{}; reconnecting", error.to_string().trim_end_matches(": sync again later")));
            }
            (is_connected, last_error) = (false, Some(error));
        }
    });
    tokio::select! {
        Err(error) = following => Err(error.into()),
        () = signals.next() => Ok(()),
    }
}

fn print(global: &Global, report: &Report, args: &SyncReplica) -> anyhow::Result<()> {
    let Report { pushed, pulled, pending, conflicts, resynced, went_back, new_id, ts, .. } = *report;
    let mut object = json!({
        "pushed": pushed, "pulled": pulled, "pending": pending, "conflicts": conflicts,
        "resynced": resynced, "ts": ts.to_string(),
    });
    let mut text =
        format!("pushed {}, pulled {}", counted(pushed, "write", "writes"), counted(pulled, "row", "rows"));
    if resynced {
        text.push_str(" in a resync");
    }
    if went_back {
        object["went_back"] = true.into();
        text.push_str(
            "\nthe table went back, as after a restore: synced writes that it lacks are `lost` conflicts",
        );
    }
    if new_id {
        object["new_id"] = true.into();
        text.push_str(
            "\nthe replica took a new id: its directory was copied, or the table no longer knew it",
        );
    }
    if conflicts > 0 {
        let count = counted(conflicts, "conflict remains", "conflicts remain");
        write!(text, "\n{count}: see `ebla replica conflicts {}`", word(&args.replica))?;
    }
    output(global).one(&object, || text)
}
