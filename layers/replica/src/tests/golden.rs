//! Runs the scripts in `tests/scripts`. In a script, `$N` stands for the random name of write N.

use crate::protocol::{Blob, Request};
use crate::session::{End, Session};
use crate::{Batch, Conflict, ConflictRow, Keep, Replica, Scan};
use serde_json::{Value as Json, from_value, json};
use std::collections::HashMap;
use std::path::Path;

struct Runner {
    replica: Replica,
    /// None while there is no connection.
    session: Option<Session>,
    /// A session whose connection has ended. The next one continues it.
    outdated: Option<Session>,
    names: HashMap<u64, String>,
}

impl Runner {
    fn run(path: &Path) {
        let (script, directory): (Json, _) =
            (serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap(), tempfile::tempdir().unwrap());
        let Blob(prefix) = from_value(script["prefix"].clone()).unwrap();
        let settings = crate::Settings::new("http://127.0.0.1:1", "todos", prefix);
        let settings = if script["read_only"] == true { settings.read_only() } else { settings };
        let mut runner = Self {
            replica: Replica::create(&directory, &settings).unwrap(),
            session: None,
            outdated: None,
            names: HashMap::new(),
        };
        for step in script["steps"].as_array().unwrap() {
            let place = format!("{}: {step}", path.display());
            if step["restart"] == true {
                (runner.session, runner.outdated, runner.replica) =
                    (None, None, Replica::open(&directory).unwrap());
                continue;
            }
            let mut sent = Vec::from_iter(runner.step(step, &place));
            sent.extend(runner.session.iter_mut().flat_map(|session| session.pushes().unwrap()));
            for request in &sent {
                if let Request::Push(push) = request {
                    for write in &push.writes {
                        runner.names.entry(write.number).or_insert_with(|| write.name.clone());
                    }
                }
            }
            assert_eq!(json!(sent), runner.named(step.get("sends").unwrap_or(&json!([]))), "{place}");
        }
    }

    fn step(&mut self, step: &Json, place: &str) -> Option<Request> {
        let (kind, argument) = step.as_object().unwrap().iter().next().unwrap();
        let expect_error = |error: Option<crate::Error>| {
            assert_eq!(json!(error.as_ref().map(crate::Error::reason)), step["error"], "{place}")
        };
        match kind.as_str() {
            "connect" => {
                let session = self
                    .outdated
                    .take()
                    .unwrap_or_else(|| Session::new(self.replica.another_store().unwrap()));
                return self.session.insert(session).hello(None).ok();
            }
            "receive" => {
                let answer = self.receive(argument);
                assert_eq!(self.session.is_none(), step["closes"] == true, "{place}");
                return answer;
            }
            "write" => expect_error(
                self.replica.write(argument.as_array().unwrap().iter().fold(Batch::new(), with_op)).err(),
            ),
            "resolve" => {
                let keep = if step["keep"] == "mine" { Keep::Mine } else { Keep::Theirs };
                expect_error(self.replica.resolve(argument.as_u64().unwrap(), keep).err());
            }
            "rows" => {
                let rows = self.replica.scan(&Scan::all()).unwrap().into_iter();
                assert_eq!(
                    Json::from_iter(rows.map(|(key, value)| json!([Blob(key), value]))),
                    *argument,
                    "{place}"
                );
            }
            "conflicts" => assert_eq!(
                Json::from_iter(self.replica.conflicts().unwrap().into_iter().map(conflict)),
                *argument,
                "{place}"
            ),
            "status" => {
                let status = self.replica.status().unwrap();
                let (state, ts) = (status.state.as_str(), status.ts.map(|ts| ts.to_string()));
                let status = json!({ "state": state, "pending": status.pending, "conflicts": status.conflicts, "ts": ts });
                argument
                    .as_object()
                    .unwrap()
                    .iter()
                    .for_each(|(name, value)| assert_eq!(status[name], *value, "{place}"));
            }
            _ => panic!("unknown step in {place}"),
        }
        None
    }

    fn receive(&mut self, message: &Json) -> Option<Request> {
        let mut session = self.session.take().unwrap();
        match session.receive(from_value(self.named(message)).unwrap()) {
            Ok(answer) => {
                self.session = Some(session);
                return answer;
            }
            Err(End::Failed(error)) => session.store.fail(error).unwrap(),
            Err(End::Outdated) => self.outdated = Some(session),
        }
        None
    }

    fn named(&self, json: &Json) -> Json {
        let replace =
            |text: String, (number, name)| text.replace(&format!("\"${number}\""), &format!("\"{name}\""));
        serde_json::from_str(&self.names.iter().fold(json.to_string(), replace)).unwrap()
    }
}

fn with_op(batch: Batch, op: &Json) -> Batch {
    let mut op = op.as_object().unwrap().clone();
    let overwrites = op.remove("overwrite").is_some();
    let batch = batch.op(from_value(op.into()).unwrap());
    if overwrites { batch.overwrite() } else { batch }
}

fn conflict(conflict: Conflict) -> Json {
    let row = |row: ConflictRow| json!({ "key": Blob(row.key), "mine": row.mine, "theirs": row.theirs });
    let rows = Json::from_iter(conflict.rows.into_iter().map(row));
    json!({ "conflict": conflict.number, "reason": conflict.reason, "rows": rows })
}

#[test]
fn the_golden_scripts_pass() {
    let scripts = std::fs::read_dir(ebla_tiers::crate_dir().join("tests/scripts")).unwrap();
    let scripts: Vec<_> = scripts.map(|entry| entry.unwrap().path()).collect();
    assert!(!scripts.is_empty());
    scripts.iter().for_each(|path| Runner::run(path));
}
