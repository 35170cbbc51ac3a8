//! The console: pages for people, at `/`. Their files stand in `ebla/console` and are parts of the program.
//!
//! The pages hold nothing of the cluster. They ask below `/v1` like every other client, with the token of the
//! person in front of them.

use axum::Router;
use axum::extract::Path;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::LazyLock;

/// What a page may do: run the modules of this server and ask this server. No text can become markup or code,
/// not even by a mistake in a module.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// The page that the others are in.
const FRAME: &str = "index.html";

/// Pairs the names of files in `ebla/console` with their texts.
macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../console/", $name)))),*] };
}

/// The files by name.
static FILES: &[(&str, &str)] = files![
    "index.html" "activity.js" "alarm.svg" "api.js" "backups.js" "balancer.js" "bytes.js" "catalog.js"
    "cell.js" "cells.js" "chart.js" "cluster.js" "data.js" "dialog.js" "dom.js" "editor.js" "feeds.js"
    "files.js" "filters.js" "follow.js" "grid.js" "heatmap.js" "history.js" "icon.svg" "inputs.js" "jobs.js"
    "keys.js" "live.js" "locks.js" "log.js" "main.js" "operations.js" "overview.js" "page.js" "query.js"
    "records.js" "redis.js" "rooms.js" "row.js" "rows.js" "runbook.js" "search.js" "series.js" "servers.js"
    "session.js" "shapes.js" "sql.js" "statements.js" "structure.js" "style.css" "tables.js" "tablet.js"
    "tokens.js" "transactions.js" "typed.js" "upload.js" "usage.js" "value.js" "watches.js" "words.js"
    "write.js"
];

/// The runbook as a tree of elements.
static RUNBOOK: LazyLock<String> =
    LazyLock::new(|| super::markdown::tree(include_str!("../../../docs/runbook.md")).to_string());

/// The addresses of the console.
pub fn routes<S>() -> Router<S>
where
    S: Clone + Send + Sync + 'static,
{
    let frame = |headers: HeaderMap| async move { file(FRAME, &headers) };
    let part = |Path(name): Path<String>, headers: HeaderMap| async move { file(&name, &headers) };
    Router::new().route("/", get(frame)).route("/console/{name}", get(part))
}

fn text_of(name: &str) -> Option<&'static str> {
    let file = FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text);
    file.or_else(|| (name == "runbook.json").then(|| RUNBOOK.as_str()))
}

fn file(name: &str, headers: &HeaderMap) -> Response {
    let Some(text) = text_of(name) else {
        return (StatusCode::NOT_FOUND, "the console has no such file: open /\n").into_response();
    };
    let tag = tag(text);
    let guards: [(HeaderName, HeaderValue); 5] = [
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        // Behind a proxy that changes `Host`, only `Referer` finds the cookie of a GET.
        (REFERRER_POLICY, HeaderValue::from_static("same-origin")),
        // After an upgrade the browser must not mix old files with new ones.
        (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (ETAG, tag.clone()),
    ];
    if headers.get(IF_NONE_MATCH).is_some_and(|known| *known == tag) {
        return (StatusCode::NOT_MODIFIED, guards).into_response();
    }
    (guards, [(CONTENT_TYPE, HeaderValue::from_static(kind(name)))], text).into_response()
}

/// Another one for another text.
fn tag(text: &str) -> HeaderValue {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    HeaderValue::try_from(format!("\"{:x}\"", hasher.finish()))
        .expect("digits and quotes may stand in a header")
}

fn kind(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("json") => "application/json",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// What a browser loads at its first visit, whatever the page.
    const BYTES_MAX: usize = 350_000;

    #[test]
    fn every_file_is_served_and_all_are_small() {
        let folder = ebla_tiers::crate_dir().join("console");
        let names = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
        let there: BTreeSet<String> = names.map(|name| name.into_string().unwrap()).collect();
        let served = FILES.iter().map(|(name, _)| (*name).to_owned());
        assert_eq!(served.collect::<BTreeSet<String>>(), there);
        let bytes: usize = FILES.iter().map(|(_, text)| text.len()).sum();
        assert!(bytes < BYTES_MAX, "{bytes}");
    }

    /// The policy lets a browser refuse each of these. Then a part of a page would be missing.
    #[test]
    fn texts_become_no_markup_and_all_code_is_in_modules() {
        let forbidden = [
            "innerHTML",
            "outerHTML",
            "insertAdjacentHTML",
            "document.write",
            "eval(",
            "http://",
            "https://",
        ];
        for (name, text) in FILES.iter().filter(|(name, _)| name.ends_with(".js") || name.ends_with(".html"))
        {
            // The name of a notation, and no address.
            let text = text.replace("http://www.w3.org/2000/svg", "");
            let found = forbidden.iter().find(|word| text.contains(**word));
            assert_eq!(found, None, "{name}");
            let statements = text
                .lines()
                .filter(|line| ["import ", "export {", "} from "].iter().any(|it| line.starts_with(it)));
            for import in statements.filter_map(|line| line.split_once("from '")?.1.split('\'').next()) {
                let imported = import.strip_prefix("/console/").unwrap_or_else(|| panic!("{name}: {import}"));
                assert!(FILES.iter().any(|(known, _)| *known == imported), "{name}: {import}");
            }
        }
        let frame = FILES[0].1;
        assert!(!frame.contains("style=") && !frame.contains(" on") && frame.matches("<script").count() == 1);
    }

    #[test]
    fn a_browser_keeps_what_has_not_changed() {
        let first = file("main.js", &HeaderMap::new());
        assert_eq!(
            (first.status(), &first.headers()[CONTENT_TYPE]),
            (StatusCode::OK, &HeaderValue::from_static(kind("a.js")))
        );
        let known = HeaderMap::from_iter([(IF_NONE_MATCH, first.headers()[ETAG].clone())]);
        assert_eq!(file("main.js", &known).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(file("style.css", &known).status(), StatusCode::OK);
        assert_eq!(file("../main.js", &known).status(), StatusCode::NOT_FOUND);
    }
}
