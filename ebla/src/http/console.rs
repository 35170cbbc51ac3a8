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

/// What a page may do: run the modules of this server and ask this server. No text can become markup or code,
/// not even by a mistake in a module.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

/// The page that the others are in.
const FRAME: &str = "index.html";

/// The files by name.
static FILES: &[(&str, &str)] = &[
    (FRAME, include_str!("../../console/index.html")),
    ("sql.js", include_str!("../../console/sql.js")),
    ("style.css", include_str!("../../console/style.css")),
    ("icon.svg", include_str!("../../console/icon.svg")),
    ("alarm.svg", include_str!("../../console/alarm.svg")),
    ("main.js", include_str!("../../console/main.js")),
    ("activity.js", include_str!("../../console/activity.js")),
    ("api.js", include_str!("../../console/api.js")),
    ("backups.js", include_str!("../../console/backups.js")),
    ("balancer.js", include_str!("../../console/balancer.js")),
    ("bytes.js", include_str!("../../console/bytes.js")),
    ("catalog.js", include_str!("../../console/catalog.js")),
    ("cell.js", include_str!("../../console/cell.js")),
    ("cells.js", include_str!("../../console/cells.js")),
    ("chart.js", include_str!("../../console/chart.js")),
    ("cluster.js", include_str!("../../console/cluster.js")),
    ("data.js", include_str!("../../console/data.js")),
    ("dialog.js", include_str!("../../console/dialog.js")),
    ("dom.js", include_str!("../../console/dom.js")),
    ("editor.js", include_str!("../../console/editor.js")),
    ("feeds.js", include_str!("../../console/feeds.js")),
    ("files.js", include_str!("../../console/files.js")),
    ("filters.js", include_str!("../../console/filters.js")),
    ("follow.js", include_str!("../../console/follow.js")),
    ("grid.js", include_str!("../../console/grid.js")),
    ("heatmap.js", include_str!("../../console/heatmap.js")),
    ("history.js", include_str!("../../console/history.js")),
    ("inputs.js", include_str!("../../console/inputs.js")),
    ("jobs.js", include_str!("../../console/jobs.js")),
    ("keys.js", include_str!("../../console/keys.js")),
    ("log.js", include_str!("../../console/log.js")),
    ("operations.js", include_str!("../../console/operations.js")),
    ("overview.js", include_str!("../../console/overview.js")),
    ("page.js", include_str!("../../console/page.js")),
    ("query.js", include_str!("../../console/query.js")),
    ("records.js", include_str!("../../console/records.js")),
    ("rooms.js", include_str!("../../console/rooms.js")),
    ("row.js", include_str!("../../console/row.js")),
    ("rows.js", include_str!("../../console/rows.js")),
    ("runbook.js", include_str!("../../console/runbook.js")),
    ("search.js", include_str!("../../console/search.js")),
    ("series.js", include_str!("../../console/series.js")),
    ("servers.js", include_str!("../../console/servers.js")),
    ("shapes.js", include_str!("../../console/shapes.js")),
    ("statements.js", include_str!("../../console/statements.js")),
    ("structure.js", include_str!("../../console/structure.js")),
    ("tables.js", include_str!("../../console/tables.js")),
    ("tablet.js", include_str!("../../console/tablet.js")),
    ("tokens.js", include_str!("../../console/tokens.js")),
    ("redis.js", include_str!("../../console/redis.js")),
    ("transactions.js", include_str!("../../console/transactions.js")),
    ("typed.js", include_str!("../../console/typed.js")),
    ("upload.js", include_str!("../../console/upload.js")),
    ("words.js", include_str!("../../console/words.js")),
];

/// Only its own page loads all of it. The overview loads the row of each warning that it shows.
const RUNBOOK: &str = include_str!("../../../docs/runbook.md");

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
    if let Some(id) = name.strip_prefix("warning-") {
        let start = format!("| `{id}` |");
        return RUNBOOK.lines().find(|line| line.starts_with(&start));
    }
    let file = FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text);
    file.or((name == "runbook.md").then_some(RUNBOOK))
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
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// What a browser loads at its first visit, whatever the page.
    const BYTES_MAX: usize = 300_000;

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
            for import in text.split("from '").skip(1).filter_map(|rest| rest.split('\'').next()) {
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
