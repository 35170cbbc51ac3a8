//! `EVAL` and `SCRIPT`. Scripts are rows of the table, so `EVALSHA` works after a failover.

use super::scans::{delete_all, is_flush_mode};
use crate::limits::{SCRIPT_MEMORY_MAX, SCRIPTS_MAX};
use crate::protocol::{Args, Refusal, Reply, err, integer, packed};
use crate::script::{Script, sha1_hex};
use crate::store::keys::SCRIPTS;
use crate::store::{Cx, Result};
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::range::KeyRange;

const NO_SCRIPT: Refusal = Refusal::of("NOSCRIPT No matching script. Please use EVAL.");

fn key(cx: Cx, sha: &[u8]) -> Result<Bytes> {
    let key = cx.has_shared_rows().then(|| [&SCRIPTS[..], &sha.to_ascii_lowercase()].concat().into());
    Ok(key.ok_or(Refusal::CROSS_SLOT)?)
}

fn stored(cx: Cx, sha: &[u8]) -> Result<Option<Bytes>> {
    let key = key(cx, sha)?;
    if sha.len() == 40 { cx.get(&key) } else { Ok(None) }
}

/// Tells whether the table has the script now.
fn store(cx: Cx, sha: &str, text: &[u8]) -> Result<bool> {
    let key = key(cx, sha.as_bytes())?;
    if cx.get(&key)?.is_some() {
        return Ok(true);
    }
    let [count, bytes] =
        cx.get(&SCRIPTS)?.and_then(|row| Some(packed::read_record(&row)?.0)).unwrap_or_default();
    let has_space = count < SCRIPTS_MAX && bytes < SCRIPT_MEMORY_MAX as u64 && !cx.rows.is_full();
    if has_space {
        cx.put(SCRIPTS, packed::record(&[count + 1, bytes + text.len() as u64], &[]))?;
        cx.put(key, text.to_vec())?;
    }
    Ok(has_space)
}

/// `KEYS` and `ARGV`.
fn inputs(args: Args<'_>) -> Result<(Args<'_>, Args<'_>)> {
    let count = usize::try_from(integer(args[2])?).map_err(|_| err("Number of keys can't be negative"))?;
    Ok(args[3..]
        .split_at_checked(count)
        .ok_or_else(|| err("Number of keys can't be greater than number of args"))?)
}

fn is_read_only(args: Args<'_>) -> bool {
    args[0].contains(&b'_')
}

pub(super) fn eval(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (inputs, sha) = (inputs(args)?, sha1_hex(args[1]));
    let script = Script::compile(cx, &sha, args[1])?;
    if cx.has_shared_rows() {
        store(cx, &sha, args[1])?;
    }
    script.run(cx, inputs, is_read_only(args))
}

pub(super) fn evalsha(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (text, sha) =
        (stored(cx, args[1])?.ok_or(NO_SCRIPT)?, String::from_utf8_lossy(args[1]).to_lowercase());
    Script::compile(cx, &sha, &text)?.run(cx, inputs(args)?, is_read_only(args))
}

pub(super) fn load(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let sha = sha1_hex(args[2]);
    Script::compile(cx, &sha, args[2])?;
    match store(cx, &sha, args[2])? {
        true => Ok(sha.into()),
        false if cx.rows.is_full() => Err(Refusal::FULL.into()),
        false => Err(err(format!(
            "a table keeps {SCRIPTS_MAX} scripts or {} MiB of them: use SCRIPT FLUSH",
            SCRIPT_MEMORY_MAX >> 20
        ))
        .into()),
    }
}

/// In a table with slots, the port fetches a script and sends it along.
pub(super) fn show(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(stored(cx, args[2])?.ok_or(NO_SCRIPT)?.into())
}

pub(super) fn exists(cx: Cx, args: Args<'_>) -> Result<Reply> {
    args[2..].iter().map(|sha| Ok(stored(cx, sha)?.is_some().into())).collect::<Result<_>>().map(Reply::Array)
}

pub(super) fn flush(cx: Cx, args: Args<'_>) -> Result<Reply> {
    if !is_flush_mode(&args[2..]) {
        return Err(err("SCRIPT FLUSH only support SYNC|ASYNC option").into());
    }
    cx.require(Action::Operate, Keys::All)?;
    let all = KeyRange::prefix(key(cx, &[])?);
    delete_all(cx, &all).map(|()| Reply::OK)
}
