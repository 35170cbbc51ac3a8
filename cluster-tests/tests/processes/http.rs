//! The cluster by HTTP, as `curl`, browsers and other programs use it: rows, events, rooms, operations,
//! tokens, and what is refused.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Dev, eventually, free_addresses};
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};
use std::fs;
use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Requests that one connection sends at once.
const PIPELINED: usize = 4_000;

/// A client that opens a connection for each request.
struct Web {
    address: String,
    /// A line of the head of each request; empty for none.
    header: String,
}

struct Answer {
    head: String,
    body: Vec<u8>,
}

impl Web {
    fn new(address: &str) -> Self {
        Self { address: address.to_owned(), header: String::new() }
    }

    /// The same with a header.
    fn with(&self, header: &str) -> Self {
        Self { address: self.address.clone(), header: format!("{}{header}\r\n", self.header) }
    }

    /// Sends a request, such as `GET /v1/tables`.
    fn open(&self, request: &str, body: &[u8]) -> Result<TcpStream> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        write!(stream, "{request} HTTP/1.0\r\n{}content-length: {}\r\n\r\n", self.header, body.len())?;
        stream.write_all(body)?;
        Ok(stream)
    }

    fn ask(&self, request: &str, body: impl AsRef<[u8]>) -> Result<Answer> {
        read(self.open(request, body.as_ref())?)
    }

    fn json(&self, request: &str, body: &Json) -> Result<Json> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.ask(request, body)?.expect(200)?.json()
    }

    fn lines(&self, path: &str) -> Result<Vec<Json>> {
        let text = String::from_utf8(self.ask(&format!("GET {path}"), "")?.expect(200)?.body)?;
        Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
    }

    /// One field of each row, from this page to the last one.
    fn pages(&self, path: &str, field: &str) -> Result<Vec<Json>> {
        let (mut page, mut fields) = (path.to_owned(), Vec::new());
        loop {
            let lines = self.lines(&page)?;
            let (last, rows) = lines.split_last().context("there is a last line")?;
            fields.extend(rows.iter().map(|row| row[field].clone()));
            match last["next"].as_str() {
                Some(next) => next.clone_into(&mut page),
                None => return Ok(fields),
            }
        }
    }
}

fn read(mut stream: TcpStream) -> Result<Answer> {
    let mut text = Vec::new();
    stream.read_to_end(&mut text)?;
    let end = text.windows(4).position(|four| four == b"\r\n\r\n").context("an answer has a head")?;
    let body = text.split_off(end + 4);
    Ok(Answer { head: String::from_utf8(text)?, body })
}

impl Answer {
    fn status(&self) -> u16 {
        self.head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0)
    }

    fn expect(self, status: u16) -> Result<Self> {
        ensure!(
            self.status() == status,
            "not {status}: {}{}",
            self.head,
            String::from_utf8_lossy(&self.body)
        );
        Ok(self)
    }

    fn header(&self, name: &str) -> Result<&str> {
        let lines = self.head.lines().filter_map(|line| line.split_once(": "));
        let mut values = lines.filter(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value);
        values.next().with_context(|| format!("there is no {name} in {}", self.head))
    }

    fn json(&self) -> Result<Json> {
        serde_json::from_slice(&self.body).with_context(|| String::from_utf8_lossy(&self.body).into_owned())
    }
}

#[test]
fn a_cluster_is_used_by_http() -> Result<()> {
    let address = free_addresses(1).remove(0);
    let dev = Dev::start(&["--servers", "1", "--http", &address])?;
    let web = Web::new(&address);
    the_session_of_the_manual_runs(&address)?;
    rows_have_versions_and_ranges_have_pages(&web)?;
    an_empty_range_has_no_rows(&web)?;
    the_pages_of_a_crdt_table_show_whole_batches(&web)?;
    wide_rows_have_cells(&web)?;
    events_go_on_where_a_browser_was(&web)?;
    sockets_share_their_rooms(&dev, &web)?;
    a_consumer_acknowledges_by_socket(&web)?;
    many_requests_wait_for_each_other(&web)?;
    what_is_wrong_is_refused(&web)?;
    people_see_which_keys_are_busy(&web)?;
    operators_split_a_tablet(&dev, &web)
}

/// Everything that docs/http.md and its reference show for a shell.
fn the_session_of_the_manual_runs(address: &str) -> Result<()> {
    let read = |page: &str| fs::read_to_string(ebla_tiers::crate_dir().join("../docs").join(page));
    let manual = [read("http.md")?, read("reference/http-api.md")?].concat();
    let shown = manual.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let shown = shown.collect::<String>().replace("127.0.0.1:7480", address);
    let script = format!("set -eu\ncurl() {{ command curl --fail --silent --show-error \"$@\"; }}\n{shown}");
    let ran = Command::new("sh").args(["-c", &script]).output()?;
    let (out, errors) = (String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
    ensure!(ran.status.success(), "{script}\n{out}\n{errors}");
    ensure!(out.contains(r#"{"key":"greeting","value":"hello","#), "{out}");
    Ok(())
}

fn wide_rows_have_cells(web: &Web) -> Result<()> {
    web.json("POST /v1/tables", &json!({ "name": "wide", "shape": "wide" }))?;
    web.json("POST /v1/tables/wide/families", &json!({ "name": "f", "keep": "versions=2" }))?;
    web.json("POST /v1/tables/wide/families", &json!({ "name": "sum", "aggregate": "sum" }))?;
    let ask = |web: &Web, method: &str, rest: &str, body: &str| {
        web.ask(&format!("{method} /v1/tables/wide/rows{rest}"), body)
    };
    for (row, time_us, value) in [("a", 1_000, "old"), ("a", 2_000, "new"), ("b", 0, "other")] {
        ask(web, "PUT", &format!("/{row}?column=f:%ff&time_us={time_us}"), value)?.expect(200)?;
    }
    assert_eq!(ask(web, "GET", "/a?column=f:%ff", "")?.body, b"new");
    let cell = json!({ "column": r"f:\xff", "time_us": "2000", "value": "new", "escaped": true, "encoded": ["column"] });
    assert_eq!(ask(web, "GET", "/a?versions=1", "")?.json()?, json!({ "key": "a", "cells": [cell] }));

    let page = |path: &str| -> Result<Vec<Json>> {
        let body = String::from_utf8(web.ask(&format!("GET {path}"), "")?.expect(200)?.body)?;
        Ok(body
            .lines()
            .filter(|line| line.starts_with('{'))
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()?)
    };
    let first = page("/v1/tables/wide/rows?limit=1&versions=1&column=f")?;
    assert_eq!(first[0]["cells"], json!([cell]));
    ask(web, "DELETE", "/b?column=f", "")?.expect(200)?;
    assert_eq!(page(first[1]["next"].as_str().context("a second page follows")?)?[0]["key"], "b");
    ask(web, "GET", "/b", "")?.expect(404)?;

    let named = web.with("idempotency-key: once");
    for _ in 0..2 {
        ask(&named, "POST", "/c:add?column=sum:n&time_us=0", "5")?.expect(200)?;
    }
    assert_eq!(ask(web, "GET", "/c?column=sum:n", "")?.body, 5_i64.to_be_bytes());
    assert_eq!(ask(web, "POST", "/c:add?column=f:n", "-2")?.json()?["value"], -2);
    ask(&named, "POST", "/c:add?column=f:n", "1")?.expect(400)?;
    ask(&web.with("if-none-match: *"), "PUT", "/c?column=f:n", "v")?.expect(400)?;
    ask(web, "PUT", "/c", "v")?.expect(400)?;

    let line = r#"{"key":"d","cells":[{"column":"f:x","value":"loaded"}]}"#;
    let load =
        |format: &str, body: &str| web.ask(&format!("POST /v1/tables/wide:load?format={format}"), body);
    let report = load("jsonl", &format!("\u{feff}{line}\r\n\r\n{{}}"))?.expect(422)?.json()?;
    assert_eq!((&report["loaded"], &report["rejected_lines"]), (&json!(1), &json!([3])));
    assert_eq!(ask(web, "GET", "/d?column=f:x", "")?.body, b"loaded");
    load("csv", "key,value\nd,1")?.expect(400)?;
    load("json", &format!("[{line}]"))?.expect(400)?;
    web.json("DELETE /v1/tables/wide", &Json::Null).map(drop)
}

fn rows_have_versions_and_ranges_have_pages(web: &Web) -> Result<()> {
    let (row, value) = ("/v1/tables/demo/rows/%ff%00/a", b"\x00\xfe");
    let first = web.ask(&format!("PUT {row}"), value)?.expect(200)?;
    let tag = first.header("etag")?;
    let read = web.ask(&format!("GET {row}"), "")?.expect(200)?;
    assert_eq!((read.header("etag")?, &read.body[..]), (tag, &value[..]));
    // Another client is faster.
    let _ = web.ask(&format!("PUT {row}"), "theirs")?.expect(200)?;
    let stale = web.with(&format!("if-match: {tag}")).ask(&format!("PUT {row}"), "ours")?.expect(412)?;
    assert_eq!(stale.json()?["reason"], "CONDITION_FAILED");
    assert_eq!(web.ask(&format!("GET {row}"), "")?.body, b"theirs");
    let existing = web.with("if-match: *");
    let _ = existing.ask(&format!("PUT {row}"), "ours")?.expect(200)?;
    let _ = existing.ask("PUT /v1/tables/demo/rows/missing", "ours")?.expect(412)?;

    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
    let dated = format!("{:08x}-{:04x}-7000-8000-000000000001", now_ms >> 16, now_ms & 0xffff);
    for (key, name) in [("once", dated.as_str()), ("named", "order 12")] {
        let retry = web.with(&format!("idempotency-key: {name}"));
        for _ in 0..2 {
            let sum = retry.ask(&format!("POST /v1/tables/demo/rows/{key}:add"), "5")?.expect(200)?;
            assert_eq!(sum.json()?["value"], 5, "{name}");
        }
        assert_eq!(web.ask(&format!("GET /v1/tables/demo/rows/{key}"), "")?.body, b"5");
    }

    for key in ["p/1", "p/2", "p/3"] {
        let _ = web.ask(&format!("PUT /v1/tables/demo/rows/{key}"), "")?.expect(200)?;
    }
    assert_eq!(web.pages("/v1/tables/demo/rows?prefix=p/&limit=2", "key")?, ["p/1", "p/2", "p/3"]);
    assert_eq!(web.pages("/v1/tables/demo/rows?from=p/2&to=q&limit=2&reverse=true", "key")?, ["p/3", "p/2"]);
    Ok(())
}

fn an_empty_range_has_no_rows(web: &Web) -> Result<()> {
    assert!(web.pages("/v1/tables/demo/rows?from=p/2&to=p/2", "key")?.is_empty());
    let delete = json!({ "type": "delete_range", "from": "p/2", "to": "p/2" });
    web.json("POST /v1/tables/demo:write", &json!([delete]))?;
    web.json("POST /v1/tables/demo:write", &json!([delete, { "type": "delete", "key": "p/1" }]))?;
    let check =
        json!({ "type": "check", "table": "demo", "from": "p/2", "to": "p/2", "if": { "absent": true } });
    web.json("POST /v1/transactions", &json!([check]))?;
    assert_eq!(web.pages("/v1/tables/demo/rows?prefix=p/", "key")?, ["p/2", "p/3"]);
    web.ask("GET /v1/tables/demo/rows?from=p/3&to=p/2", "")?.expect(400).map(drop)
}

fn the_pages_of_a_crdt_table_show_whole_batches(web: &Web) -> Result<()> {
    web.json("POST /v1/tables", &json!({ "name": "carts", "shape": "crdt" }))?;
    let set_all = |value: &str| {
        let sets = ["a", "b", "c"].map(|key| json!({ "type": "set", "key": key, "value": value }));
        web.json("POST /v1/tables/carts:write", &json!(sets))
    };
    set_all("old")?;
    let first = web.lines("/v1/tables/carts/rows?limit=1")?;
    let next = first[1]["next"].as_str().context("a second page follows")?;
    // The first time from the open scan, and then from a new one.
    for _ in 0..2 {
        assert_eq!(web.pages(next, "key")?, ["b", "c"]);
    }
    assert_eq!(web.lines("/v1/tables/carts/rows?limit=1")?, first);
    set_all("new")?;
    assert_eq!(web.pages(next, "value")?, ["old", "old"]);
    assert_eq!(web.ask(&format!("GET {next}"), "")?.expect(409)?.json()?["reason"], "CONFLICT");
    web.json("DELETE /v1/tables/carts", &Json::Null).map(drop)
}

/// The next event with a key, and its id.
fn next_event(events: &mut impl BufRead) -> Result<(String, Json)> {
    let mut id = String::new();
    loop {
        let mut line = String::new();
        ensure!(events.read_line(&mut line)? > 0, "the events ended");
        if let Some(told) = line.strip_prefix("id: ") {
            told.trim().clone_into(&mut id);
        }
        let data: Option<Json> = line.strip_prefix("data: ").map(serde_json::from_str).transpose()?;
        if let Some(key) = data.as_ref().and_then(|data| data.get("key")) {
            return Ok((id, key.clone()));
        }
    }
}

fn events_go_on_where_a_browser_was(web: &Web) -> Result<()> {
    let watch = "GET /v1/tables/demo/watch?prefix=e/";
    let mut events = BufReader::new(web.open(watch, b"")?);
    // The head comes when the watch has begun.
    let _ = events.read_line(&mut String::new())?;
    let set = |key: &str| web.ask(&format!("PUT /v1/tables/demo/rows/{key}"), "v")?.expect(200);
    let _ = set("e/1")?;
    let (id, key) = next_event(&mut events)?;
    assert_eq!(key, "e/1");
    drop(events);
    let _ = set("e/2")?;
    let resumed = web.with(&format!("last-event-id: {id}"));
    assert_eq!(next_event(&mut BufReader::new(resumed.open(watch, b"")?))?.1, "e/2");
    let _ = web.json("POST /v1/tables", &json!({ "name": "other" }))?;
    let foreign = resumed.ask("GET /v1/tables/other/watch?prefix=e/", "")?.expect(400)?;
    assert_eq!(foreign.json()?["reason"], "BAD_REQUEST");
    Ok(())
}

/// A WebSocket that masks what it sends with zeros.
struct Socket(TcpStream);

impl Socket {
    fn open(web: &Web, path: &str) -> Result<Self> {
        let mut stream = TcpStream::connect(&web.address)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nhost: {}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
             sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
            web.address
        )?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte)?;
            head.extend(byte);
        }
        let head = String::from_utf8(head)?;
        ensure!(head.contains(" 101 ") && head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        Ok(Self(stream))
    }

    fn say(&mut self, text: &str) -> Result<()> {
        let length = u16::try_from(text.len())?.to_be_bytes();
        let frame = [&[0x81_u8, 0x80 | 126][..], &length, &[0; 4], text.as_bytes()].concat();
        Ok(self.0.write_all(&frame)?)
    }

    /// The next message.
    fn hear(&mut self) -> Result<Json> {
        let mut head = [0; 2];
        self.0.read_exact(&mut head)?;
        let mut length = u16::from(head[1]);
        if length == 126 {
            let mut long = [0; 2];
            self.0.read_exact(&mut long)?;
            length = u16::from_be_bytes(long);
        }
        let mut text = vec![0; usize::from(length)];
        self.0.read_exact(&mut text)?;
        ensure!(head[0] == 0x81, "a frame of type {:x}: {}", head[0], String::from_utf8_lossy(&text));
        Ok(serde_json::from_slice(&text)?)
    }

    /// The next message of a type; others may come before it.
    fn hear_of(&mut self, kind: &str) -> Result<Json> {
        loop {
            let told = self.hear()?;
            if told["type"] == kind {
                return Ok(told);
            }
            ensure!(told["type"] == "message" || told["type"] == "presence", "{told} comes before {kind}");
        }
    }
}

fn sockets_share_their_rooms(dev: &Dev, web: &Web) -> Result<()> {
    let cli = dev.node.cli();
    let mut sockets = [Socket::open(web, "/v1/rooms")?, Socket::open(web, "/v1/rooms")?];
    for socket in &mut sockets {
        socket.say(r#"{"type":"join","rooms":["news","others"]}"#)?;
        for _ in 0..2 {
            let _ = socket.hear_of("joined")?;
        }
    }
    let who = || cli.json(&["room", "who", "news"])["subscribers"].clone();
    eventually("the cluster counts both sockets", DEADLINE, || who() == 2)?;
    assert_eq!(cli.json(&["room", "publish", "news", "hello"])["delivered"], 2);
    let heard = sockets.iter_mut().map(|socket| socket.hear_of("message")).collect::<Result<Vec<_>>>()?;
    assert_eq!((&heard[0]["room"], &heard[0]["message"]), (&json!("news"), &json!("hello")));
    assert_eq!(heard[0], heard[1]);

    let [first, second] = &mut sockets;
    first.say("hello")?;
    assert_eq!(first.hear()?["reason"], "BAD_REQUEST");
    first.say(r#"{"type":"publish","room":"news","message":"more","id":7}"#)?;
    let published = first.hear_of("published")?;
    assert_eq!((&published["delivered"], &published["id"]), (&json!(2), &json!(7)));
    let heard = second.hear_of("message")?;
    assert_eq!((&heard["message"], &heard["seq"]), (&json!("more"), &published["seq"]));
    second.say(r#"{"type":"who","room":"news"}"#)?;
    assert_eq!(second.hear_of("who")?["subscribers"], 2);
    second.say(r#"{"type":"join","rooms":["news"],"state":"<b>away","presence":true}"#)?;
    for kind in ["missed", "joined", "missed"] {
        assert_eq!(second.hear_of(kind)?["room"], "news");
    }
    second.say(r#"{"type":"join","prefixes":["prices/"],"group":"g"}"#)?;
    assert_eq!(second.hear_of("joined")?["prefix"], "prices/");
    first.say(r#"{"type":"request","room":"prices/eur","message":"?","id":8}"#)?;
    let reply_to = second.hear_of("message")?["reply_to"].clone();
    second.say(&json!({ "type": "publish", "room": reply_to, "message": "1.1" }).to_string())?;
    assert_eq!(first.hear_of("reply")?, json!({ "type": "reply", "message": "1.1", "id": 8 }));
    assert_eq!(second.hear_of("published")?["delivered"], 1);
    first.say(r#"{"type":"leave","rooms":["news"]}"#)?;
    assert_eq!(second.hear_of("presence")?["event"], "left");
    let members =
        || web.ask("GET /v1/rooms/news?list=true", "").and_then(|answer| answer.expect(200)?.json()).ok();
    eventually("one member is left", DEADLINE, || {
        members().is_some_and(|it| it["subscribers"] == 1 && it["members"][0]["state"] == "<b>away")
    })?;
    assert_eq!(web.ask("POST /v1/rooms/prices/a:b:publish", "hello")?.expect(200)?.json()?["delivered"], 1);
    assert_eq!(second.hear_of("message")?["room"], "prices/a:b");
    assert_eq!(
        web.ask("POST /v1/rooms/nobody:request", "?")?.expect(404)?.json()?["reason"],
        "NO_SUBSCRIBERS"
    );
    drop(sockets);
    eventually("the sockets have left", DEADLINE, || who() == 0)?;
    Ok(())
}

fn a_consumer_acknowledges_by_socket(web: &Web) -> Result<()> {
    let _ = web.json("POST /v1/tables", &json!({ "name": "shop", "shape": "log" }))?;
    for order in ["first", "second"] {
        let _ = web.ask("POST /v1/tables/shop:append?topic=paid&key=ann", order)?.expect(200)?;
    }
    let mut socket = Socket::open(web, "/v1/tables/shop/consume?topic=paid&group=billing")?;
    let (first, second) = (socket.hear()?, socket.hear()?);
    assert_eq!((&first["value"], &second["value"]), (&json!("first"), &json!("second")));
    let orders = json!([{ "type": "add", "key": "orders", "delta": 2 }]);
    let ack = json!({ "type": "ack", "lane": second["lane"], "offset": second["offset"], "results": orders });
    // Both messages have the same routing key, so they lie in one lane.
    socket.say(&ack.to_string())?;
    let answer = socket.hear()?;
    assert_eq!((&answer["type"], &answer["offset"]), (&json!("acknowledged"), &second["offset"]));
    socket.say(&ack.to_string())?;
    assert_eq!(socket.hear()?["reason"], "BAD_REQUEST", "it is acknowledged already");
    drop(socket);
    let group = web.json("GET /v1/tables/shop/groups?topic=paid", &Json::Null)?[0].clone();
    assert_eq!((&group["group"], &group["behind"]), (&json!("billing"), &json!(0)));
    Ok(())
}

fn many_requests_wait_for_each_other(web: &Web) -> Result<()> {
    let request = format!("GET /v1/tables/demo/rows/once HTTP/1.1\r\nhost: {}\r\n\r\n", web.address);
    let mut stream = TcpStream::connect(&web.address)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let answers = BufReader::new(stream.try_clone()?);
    let sending = thread::spawn(move || stream.write_all(request.repeat(PIPELINED).as_bytes()));
    let mut answered = 0;
    for line in answers.lines() {
        // The value before it has no line end.
        let line = line?;
        answered += usize::from(line.ends_with("HTTP/1.1 200 OK"));
        ensure!(!line.contains("HTTP/1.1 ") || line.ends_with(" 200 OK"), "{line}");
        if answered == PIPELINED {
            break;
        }
    }
    assert_eq!(answered, PIPELINED);
    sending.join().expect("sending does not panic")?;
    Ok(())
}

fn what_is_wrong_is_refused(web: &Web) -> Result<()> {
    for (request, body, status, hint) in [
        ("GET /v1/tables/%ff", "", 400, "UTF-8"),
        ("GET /v1/tables/demo/rows/%zz", "", 400, "%25"),
        ("GET /v1/tables/demo/rows?limt=5", "", 400, "limt"),
        ("GET /v1/tables/demo/rows/%3Cb%3E", "", 404, "<b>"),
        ("GET /v1/tables/missing/rows/k", "", 404, "missing"),
        ("GET /v1/nothing", "", 404, "/v1/openapi.json"),
        ("GET /v1/rooms", "", 426, "WebSocket"),
        ("PATCH /v1/tables/demo/rows/k", "", 405, "PUT"),
        ("POST /v1/tables/demo:write", "{}", 400, "array"),
        ("POST /v1/tables", r#"{"name":"t","replics":3}"#, 400, "replics"),
    ] {
        let refused = web.ask(request, body)?.expect(status)?;
        let message = refused.json()?["message"].to_string();
        ensure!(message.contains(hint), "{request}: {message}");
        assert_eq!(refused.header("content-type")?, "application/json", "nothing is shown as markup");
        assert_eq!(refused.header("x-content-type-options")?, "nosniff");
    }
    let page = web.with("origin: https://example.net");
    let _ = page.ask("GET /v1/tables", "")?.expect(403)?;
    // A page of a stranger that has given its own name this address may send any header.
    let page = web.with("host: page.example.net").with("authorization: Bearer any");
    let _ = page.ask("GET /v1/tables", "")?.expect(421)?;
    // The server does not wait for a body that it will not take.
    let mut stream = TcpStream::connect(&web.address)?;
    // Shorter than the time for which the server reads a refused body.
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    write!(stream, "PUT /v1/tables/demo/rows/k HTTP/1.0\r\ncontent-length: 9000000\r\n\r\n")?;
    let _ = read(stream)?.expect(413)?;
    Ok(())
}

/// The files of the console, and what its heat map is drawn from. `scripts/browser-check.sh` uses the pages.
fn people_see_which_keys_are_busy(web: &Web) -> Result<()> {
    let frame = web.ask("GET /", "")?.expect(200)?;
    ensure!(frame.header("content-security-policy")?.contains("script-src 'self'"), "{}", frame.head);
    let module = web.ask("GET /console/main.js", "")?.expect(200)?;
    ensure!(module.header("content-type")?.starts_with("text/javascript"), "{}", module.head);
    let _ = web.ask("GET /console/missing.js", "")?.expect(404)?;
    let is_told = || {
        let history =
            web.json("GET /v1/heat/history?by_minute=true&table=demo", &Json::Null).unwrap_or_default();
        let ranges = history["ranges"].as_array().cloned().unwrap_or_default();
        // All these reads make it the busiest key by far.
        ranges.iter().any(|range| range["from"] == "once" && range["tablet"].is_u64())
    };
    eventually("the map has the key that was read most", DEADLINE, is_told)?;
    Ok(())
}

fn operators_split_a_tablet(dev: &Dev, web: &Web) -> Result<()> {
    let cli = dev.node.cli();
    let tablets = web.json("GET /v1/tablets?table=demo", &Json::Null)?;
    let printed = cli.json(&["tablet", "list", "demo"]);
    let names = |list: &Json| list[0].as_object().map(|tablet| tablet.keys().cloned().collect::<Vec<_>>());
    ensure!(names(&tablets).is_some() && names(&tablets) == names(&printed), "{tablets} {printed}");
    let split = format!("POST /v1/tablets/{}:split", tablets[0]["id"]);
    let asked = web.json(&split, &json!({ "at": ["m"], "dry_run": true }))?;
    assert_eq!(asked, json!({ "job": null, "children": [], "at": ["m"] }));
    let done = web.json(&split, &json!({ "at": ["m"] }))?;
    assert_eq!(done["children"].as_array().map(Vec::len), Some(2));
    let job = web.json(&format!("GET /v1/jobs/{}", done["job"]), &Json::Null)?;
    assert_eq!((&job["kind"], &job["tablet"]), (&json!("split"), &tablets[0]["id"]));
    assert_eq!(web.json("DELETE /v1/tables/other", &Json::Null)?["state"], "dropped");
    for (order, state) in [("pause", "paused"), ("resume", "running")] {
        let _ = web.json(&format!("POST /v1/balancer:{order}"), &Json::Null)?;
        assert_eq!(web.json("GET /v1/balancer", &Json::Null)?["state"], state);
    }
    let server = web.json("GET /v1/servers", &Json::Null)?[0]["id"].clone();
    assert_eq!(web.json(&format!("POST /v1/servers/s{server}:activate"), &Json::Null)?["duty"], "serves");
    Ok(())
}

#[test]
fn a_token_allows_the_same_by_http() -> Result<()> {
    let address = free_addresses(1).remove(0);
    let mut dev = Dev::start(&["--secure", "--servers", "1", "--http", &address])?;
    let lines = (0..3).map(|_| dev.node.process().stdout_line(DEADLINE)).collect::<Result<Vec<_>>>()?;
    let ca = lines[1].strip_prefix("export EBLA_TLS_CA=").context("the CA is named")?;
    let file = lines[2].strip_prefix("export EBLA_TOKEN=\"$(cat ").and_then(|rest| rest.strip_suffix(")\""));
    let secret = fs::read_to_string(file.context("the file of the secret is named")?)?;
    let operator = Web::new(&address).with(&format!("authorization: Bearer {}", secret.trim()));
    let admin = dev.node.cli().with_environment(&[("EBLA_TLS_CA", ca.to_owned()), ("EBLA_TOKEN", secret)]);
    let _ = admin.run(&["table", "create", "t"]).expect(exit::OK);
    let _ = admin.run(&["set", "t", "k", "v"]).expect(exit::OK);
    let created = operator.json("POST /v1/tokens", &json!({ "name": "reader", "allow": ["read t"] }))?;
    let shown = format!("authorization: Bearer {}", created["secret"].as_str().context("there is a secret")?);

    let (web, row) = (Web::new(&address), "/v1/tables/t/rows/k");
    let stranger = web.ask(&format!("GET {row}"), "")?.expect(401)?;
    assert_eq!(stranger.header("www-authenticate")?, "Bearer");
    let reader = web.with(&shown);
    assert_eq!(reader.ask(&format!("GET {row}"), "")?.expect(200)?.body, b"v");
    assert_eq!(reader.ask(&format!("PUT {row}"), "w")?.expect(403)?.json()?["reason"], "PERMISSION_DENIED");

    // A browser keeps it.
    let session = reader.ask("POST /v1/session", "")?.expect(204)?;
    let cookie = session.header("set-cookie")?.split(';').next().unwrap_or_default();
    let browser = web.with(&format!("cookie: {cookie}"));
    assert_eq!(browser.ask(&format!("GET {row}"), "")?.expect(200)?.body, b"v");

    let url = format!("https://{address}{row}");
    let curl =
        Command::new("curl").args(["--silent", "--fail", "--cacert", ca, "-H", &shown, &url]).output()?;
    ensure!(curl.status.success() && curl.stdout == b"v", "{curl:?}");

    assert_eq!(operator.json("DELETE /v1/tokens/reader", &Json::Null)?["name"], "reader");
    let _ = browser.ask(&format!("GET {row}"), "")?.expect(401)?;
    Ok(())
}
