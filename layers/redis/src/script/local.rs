//! The commands of the port that a script can call. The leader answers with what it knows.

use crate::protocol::{Args, Reply, err, is};
use crate::store::channels::Topic;
use crate::store::keys::Slot;
use crate::store::{Cx, Result, too_slow};
use ebla_kernel::access::{Action, Keys};

pub(super) fn call(cx: Cx, name: &str, args: Args<'_>) -> Result<Reply> {
    match name {
        "info" => Ok(info(cx.table.has_slots, &args[1..])),
        "pubsub|numsub" => subscribers(cx, Topic::Channel, &args[2..]),
        "pubsub|shardnumsub" => subscribers(cx, Topic::Shard, &args[2..]),
        "cluster|keyslot" if cx.table.has_slots => Ok(u64::from(Slot::of(args[2]).0).into()),
        _ if name.starts_with("cluster|") && !cx.table.has_slots => {
            Err(err("This instance has cluster support disabled").into())
        }
        _ => Err(err("This Redis command is not allowed from script").into()),
    }
}

/// The fields that do not depend on a port.
fn info(has_slots: bool, wanted: Args<'_>) -> Reply {
    let (version, mode) = (env!("CARGO_PKG_VERSION"), if has_slots { "cluster" } else { "standalone" });
    let sections = [
        ("Server", format!("redis_version:7.0.15 ebla_version:{version} redis_mode:{mode} arch_bits:64")),
        ("Persistence", "loading:0".to_owned()),
        ("Replication", "role:master connected_slaves:0".to_owned()),
        ("Cluster", format!("cluster_enabled:{}", u8::from(has_slots))),
    ];
    let is_named = |name: &str| wanted.iter().any(|word| is(word, name));
    let wants_all = wanted.is_empty() || ["all", "default", "everything"].into_iter().any(is_named);
    let shown: Vec<_> = sections
        .iter()
        .filter(|(name, _)| wants_all || is_named(name))
        .map(|(name, fields)| format!("# {name}\r\n{}\r\n", fields.replace(' ', "\r\n")))
        .collect();
    Reply::Verbatim(format!("txt:{}", shown.join("\r\n")).into())
}

fn subscribers(cx: Cx, topic: Topic, channels: Args<'_>) -> Result<Reply> {
    let mut counts = Vec::new();
    for channel in channels {
        let room = topic.room(channel)?;
        cx.require(Action::Subscribe, Keys::One(&room))?;
        counts.extend([Reply::from(*channel), cx.rows.subscribers(&room)?.into()]);
        ebla_lua::poll().map_err(|_| too_slow())?;
    }
    Ok(Reply::Array(counts))
}
