//! `ebla watch`: changes as they are committed, until it is ended.

use super::{connect, key_bounds, note, output};
use crate::cli::{Global, Watch, WatchSince};
use crate::feed::{FeedEvent, News, OpenWatch, WatchOptions, open_watch};
use crate::output::{Output, argument_bytes, type_name};
use crate::parse::Begin;
use ebla_client::{Since, Value, WatchChange, WatchEvent};
use futures::{FutureExt as _, StreamExt as _};
use serde_json::Value as Json;
use std::fmt::Display;
use std::process::ExitCode;

/// Prints events as they come.
pub async fn run(global: &Global, args: Watch) -> anyhow::Result<ExitCode> {
    let (from, to, prefix) = key_bounds(&args.keys, global);
    let client = connect(global, args.wait).await?;
    let begin = if args.snapshot { Begin::Snapshot } else { Begin::Now };
    let begin = args.since.clone().unwrap_or(WatchSince::Other(begin));
    let key = args.key.as_ref().map(|key| argument_bytes(key, global.hex));
    let watch = ebla_client::Watch { key, from, to, prefix, since: Since::Now };
    let options = WatchOptions { name: args.name.as_deref(), old_values: args.old_values };
    let OpenWatch { feed, mut events, mut bookmark } =
        open_watch(&client, &args.table, (watch, begin), options).await?;
    let mut out = output(global);
    let mut has_begun = false;
    loop {
        // An event counts as dealt with once it has left this process.
        if let Some(bookmark) = bookmark.as_mut().filter(|bookmark| bookmark.is_due()) {
            out.finish()?;
            bookmark.save_if_due().await?;
        }
        // What is there goes out together, and at once when nothing else is.
        let next = match events.next().now_or_never() {
            Some(next) => next,
            None => {
                out.finish()?;
                events.next().await
            }
        };
        let (event, old) = match next.transpose()? {
            Some(FeedEvent::Live(event)) => (event, None),
            Some(FeedEvent::Replaced(event, old)) => (event, Some(old)),
            Some(FeedEvent::Stored(news, offset)) => {
                print(&mut out, &news, offset)?;
                continue;
            }
            Some(FeedEvent::Edited(news, token)) => {
                print(&mut out, &news, Some(token))?;
                continue;
            }
            None => break,
        };
        bookmark.iter_mut().for_each(|bookmark| bookmark.note(&event.change));
        let is_resolved = matches!(event.change, WatchChange::Resolved { .. });
        if let Some(news) = feed.as_ref().and_then(|feed| feed.news(&event.change)) {
            print(&mut out, &news, Some(&event.token))?;
            continue;
        }
        if !out.is_table() {
            out.stream(&out.event_json(&event, old.as_ref()), String::new)?;
        } else if !is_resolved {
            let line = line(&out, &event, old.as_ref());
            out.stream(&Json::Null, || line)?;
        } else if !has_begun {
            note(&format!("watching table {:?}; end it with Ctrl-C", args.table));
        }
        has_begun |= is_resolved;
    }
    out.end_stream()?;
    Ok(ExitCode::SUCCESS)
}

/// Prints what was just written. The last object has the token, so that no later watch misses any.
fn print(out: &mut Output, news: &News, token: Option<impl Display>) -> anyhow::Result<()> {
    if out.is_table() {
        for line in news.lines(out) {
            let line = out.fit(line);
            out.stream(&Json::Null, || line)?;
        }
        return Ok(());
    }
    let mut objects = news.objects(out);
    if let (Some(last), Some(token)) = (objects.last_mut(), token) {
        last["token"] = token.to_string().into();
    }
    objects.iter().try_for_each(|object| out.stream(object, String::new))
}

/// An event on one line: what, key, value, old value, with TABs between.
fn line(out: &Output, event: &WatchEvent, old: Option<&Value>) -> String {
    let what = type_name(&event.change);
    let range = |from: &[u8], to: &[u8]| {
        let to = if to.is_empty() { "the end".to_owned() } else { out.text(to) };
        format!("{} .. {to}", out.text(from))
    };
    let text = match &event.change {
        WatchChange::Set { key, value, .. } => format!("{}\t{}", out.text(key), out.value_text(value)),
        WatchChange::Delete { key, is_evicted: true, .. } => format!("{}\tevicted", out.text(key)),
        WatchChange::Delete { key, .. } | WatchChange::Expire { key, .. } => out.text(key),
        WatchChange::DeleteRange { from, to, .. } => range(from, to),
        WatchChange::Resolved { ts } => ts.0.to_string(),
        WatchChange::Break { from, to, reason } => format!("{}\t{reason}", range(from, to)),
    };
    let old = old.map(|old| format!("\twas {}", out.value_text(old))).unwrap_or_default();
    out.fit(format!("{what}\t{text}{old}"))
}
