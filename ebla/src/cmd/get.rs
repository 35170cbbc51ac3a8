//! `ebla get`: one row.

use super::{connect, output, wide};
use crate::cli::{Get, Global};
use crate::exit::Failure;
use crate::operations::rows::{consistency, timestamp};
use crate::operations::schema::Typed;
use crate::output::{Field, argument_bytes};
use anyhow::Context as _;
use bytes::Bytes;
use ebla_client::{Consistency, Value};
use std::process::ExitCode;

/// Prints the row, or says that there is none.
pub async fn run(global: &Global, args: Get) -> anyhow::Result<ExitCode> {
    let client = connect(global, args.wait).await?;
    if let Some(table) =
        wide::table(&client, &args.row.table, !args.cells.column.is_empty() || args.cells.versions.is_some())
            .await?
    {
        return wide::get(global, &client, &table, &args).await;
    }
    let key = argument_bytes(&args.row.key, global.hex);
    let consistency = consistency(args.bounded, args.session).unwrap_or(Consistency::Linearizable);
    let cell = match (timestamp(&client, &args.row.table, args.at).await?, args.merged) {
        (Some(at), _) => client.get_at(&args.row.table, key.clone(), at).await?,
        (None, Some(copies)) => {
            client.get_with(&args.row.table, key.clone(), Consistency::Merged(copies.into())).await?
        }
        (None, None) => client.get_with(&args.row.table, key.clone(), consistency).await?,
    };
    let mut out = output(global);
    let Some(cell) = cell else {
        let message = format!("there is no key {:?} in table {:?}", out.text(&key), args.row.table);
        return Err(Failure::key_not_found(message).into());
    };
    if args.prints_bytes() {
        out.bytes(&exact(&cell.value))?;
    } else if let Some(path) = &args.out {
        let value = exact(&cell.value);
        std::fs::write(path, &value).with_context(|| format!("cannot write {}", path.display()))?;
        let (bytes, ts) = (Field::Other(value.len().into()), Field::Other(cell.ts.0.to_string().into()));
        out.one_of_programs(&out.object(vec![("key", Field::Bytes(&key)), ("bytes", bytes), ("ts", ts)]))?;
    } else {
        let typed = Typed::cached(&client, &args.row.table).await?;
        let object = typed.show(out.cell(&key, &cell), &key, &cell.value);
        let line = typed.readable(&object).unwrap_or_else(|| out.value_text(&cell.value));
        out.one(&object, || line)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The bytes that were put in; of a counter its digits.
fn exact(value: &Value) -> Bytes {
    match value {
        Value::Bytes(bytes) => bytes.clone(),
        Value::Counter(count) => count.to_string().into(),
    }
}
