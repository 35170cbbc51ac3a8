//! The state of the cluster, as the commands for it print it.

use crate::operations::balancer::Balancer;
use crate::operations::cluster::{Master, Status};
use crate::operations::job::Job;
use crate::operations::table::Table;
use crate::operations::tablet::Tablet;
use crate::output::Output;
use ebla_client::{Client, Error, InspectOptions, v1};
use ebla_kernel::text::hide_keys;
use serde_json::{Map, Value as Json, json};

/// Fields that hold keys of rows.
const KEY_FIELDS: [&str; 3] = ["end", "key", "start"];

/// Documents by the names of their files.
pub struct State {
    pub files: Vec<(String, Vec<u8>)>,
    /// Documents that are missing, and why.
    pub missing: Vec<String>,
}

/// The state of the cluster, as the masters report it.
pub async fn documents(client: &Client, options: InspectOptions, out: &Output) -> State {
    let admin = client.admin();
    let (status, masters, tables, tablets, jobs, balancer) = tokio::join!(
        admin.status(),
        admin.list_masters(),
        admin.list_tables(v1::ListTablesRequest::with_system()),
        admin.list_tablets(""),
        admin.list_jobs(false),
        admin.balancer(false)
    );
    let masters = masters.map(|list| {
        json!({
            "masters": list.masters.iter().map(Master::from).collect::<Vec<_>>(),
            "change": list.change,
        })
    });
    let balancer = balancer.map(|balancer| {
        let mut object = json!(Balancer::new(**out, balancer));
        object.as_object_mut().and_then(|fields| fields.shift_remove("state"));
        object
    });
    let documents: [(&str, Result<Json, Error>); 6] = [
        ("status", status.map(|status| json!(Status::from(status)))),
        ("masters", masters),
        ("tables", tables.map(|tables| tables.iter().map(|table| json!(Table::from(table))).collect())),
        (
            "tablets",
            tablets.map(|listed| {
                listed.tablets.into_iter().map(|tablet| json!(Tablet::new(**out, tablet))).collect()
            }),
        ),
        ("jobs", jobs.map(|jobs| jobs.iter().map(|job| json!(Job::from(job))).collect())),
        ("balancer", balancer),
    ];
    let mut state = State { files: Vec::new(), missing: Vec::new() };
    for (name, document) in documents {
        match document {
            Ok(document) => {
                let shown = if options.keys { document } else { without_keys(document) };
                state.files.push((format!("cluster/{name}.json"), format!("{shown:#}\n").into_bytes()));
            }
            Err(error) => state.missing.push(format!("cluster/{name}.json: {error}")),
        }
    }
    state
}

/// A document without keys of rows: neither in fields of their own nor in messages.
fn without_keys(document: Json) -> Json {
    match document {
        Json::Object(fields) => {
            let others = fields.into_iter().filter(|(name, _)| !KEY_FIELDS.contains(&name.as_str()));
            others.map(|(name, value)| (name, without_keys(value))).collect::<Map<_, _>>().into()
        }
        Json::Array(items) => items.into_iter().map(without_keys).collect(),
        Json::String(text) => hide_keys(&text).into(),
        Json::Null | Json::Bool(_) | Json::Number(_) => document,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_go_out_of_fields_and_messages() {
        let document = json!([{
            "id": 7, "start": "zoe", "end": "bob", "hot_keys": [{ "key": "zoe", "percent": 60 }],
            "error": "tablet 7 cannot be split at the key \"zoe\": too few rows",
        }]);
        let shown = without_keys(document).to_string();
        assert!(!shown.contains("zoe") && !shown.contains("bob"), "{shown}");
        assert!(shown.contains("\"percent\":60") && shown.contains("too few rows"), "{shown}");
    }
}
