//! `EVAL` and `SCRIPT`.

use super::scans::{delete_all, is_flush_mode};
use crate::protocol::{Args, Refusal, Reply, err, integer};
use crate::script::cache::{Pool, key, store, stored};
use crate::script::{Script, sha1_hex};
use crate::store::{Cx, Result};
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::range::KeyRange;

const NO_SCRIPT: Refusal = Refusal::of("NOSCRIPT No matching script. Please use EVAL.");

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
        store(cx, &sha, args[1], Pool::Evaluated)?;
    }
    script.run(cx, inputs, is_read_only(args))
}

pub(super) fn evalsha(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (text, sha) =
        (stored(cx, args[1])?.ok_or(NO_SCRIPT)?, String::from_utf8_lossy(args[1]).to_lowercase());
    Script::compile(cx, &sha, &text)?.run(cx, inputs(args)?, is_read_only(args))
}

pub(super) fn load(cx: Cx, args: Args<'_>) -> Result<Reply> {
    compile_and_store(cx, args[2], Pool::Loaded)
}

/// In a table with slots, the port stores the script of `EVAL` with this.
pub(super) fn keep(cx: Cx, args: Args<'_>) -> Result<Reply> {
    compile_and_store(cx, args[2], Pool::Evaluated)
}

fn compile_and_store(cx: Cx, text: &[u8], pool: Pool) -> Result<Reply> {
    let sha = sha1_hex(text);
    Script::compile(cx, &sha, text)?;
    if store(cx, &sha, text, pool)? { Ok(sha.into()) } else { Err(Refusal::FULL.into()) }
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
