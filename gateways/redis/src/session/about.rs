//! What clients ask about the server: `CONFIG`, `COMMAND`, `CLUSTER` and `WAIT`.

use super::{Answer, Session};
use crate::limits::CLIENTS_MAX;
use crate::table::refusal;
use ebla_client::internal::AsInternal as _;
use ebla_client::{AckLevel, v1};
use ebla_proto::definition::definitions;
use ebla_redis::limits::{DATABASES, REDIS_VALUE_BYTES_MAX};
use ebla_redis::protocol::{Args, Refusal, Reply, err, is, matches, text};
use ebla_redis::{Command, Events, Settings, Slot};

/// The release of Redis whose replies it gives.
pub(super) const VERSION: &str = "7.0.15";

/// Parameters that only tune Redis's encodings, with their defaults. Setting them has no effect.
const ENCODINGS: [(&str, i32); 9] = [
    ("hash-max-listpack-entries", 128),
    ("hash-max-listpack-value", 64),
    ("list-compress-depth", 0),
    ("list-max-listpack-size", -2),
    ("set-max-intset-entries", 512),
    ("stream-node-max-bytes", 4_096),
    ("stream-node-max-entries", 100),
    ("zset-max-listpack-entries", 128),
    ("zset-max-listpack-value", 64),
];

pub(super) fn mode(has_slots: bool) -> &'static str {
    if has_slots { "cluster" } else { "standalone" }
}

pub(super) fn verbatim(text: &str) -> Reply {
    Reply::Verbatim(format!("txt:{text}").into())
}

/// Words such as `role:master` as lines.
pub(super) fn lines(fields: &str) -> String {
    fields.split_whitespace().flat_map(|field| [field, "\r\n"]).collect()
}

pub(super) fn policy(spec: &v1::TableSpec) -> &'static str {
    match spec.eviction() {
        v1::Eviction::Lru => "allkeys-lru",
        v1::Eviction::Lfu => "allkeys-lfu",
        v1::Eviction::None | v1::Eviction::Unspecified => "noeviction",
    }
}

/// Also under their former names.
fn encodings() -> impl Iterator<Item = (String, String)> {
    ENCODINGS.iter().flat_map(|(name, value)| {
        ["listpack", "ziplist"].map(|word| (name.replace("listpack", word), value.to_string()))
    })
}

pub(super) fn command(action: &str, args: Args<'_>) -> Answer {
    let (parents, names) = (
        Command::all().filter(|command| !command.name.contains('|')),
        Command::all().map(|command| command.name),
    );
    Ok(match (action, args.get(2..).unwrap_or_default()) {
        ("count", _) => parents.count().into(),
        ("" | "info", []) => Reply::array(parents.map(Command::info)),
        ("info", names) => Reply::array(
            names.iter().map(|name| Command::all().find(|command| is(name, command.name)).map(Command::info)),
        ),
        ("list", []) => Reply::array(names),
        ("list", [word, by, pattern]) if is(word, "filterby") && is(by, "pattern") => {
            Reply::array(names.filter(|name| matches(&pattern.to_ascii_lowercase(), name.as_bytes())))
        }
        ("getkeys", words) => match Command::called(words).ok_or_else(|| err("Invalid command specified"))? {
            command if !command.takes(words.len()) => {
                return Err(err("Invalid number of arguments specified for command"));
            }
            command if command.keys(words).next().is_some() || command.is_script() => {
                Reply::array(command.keys(words))
            }
            _ => return Err(err("The command has no key arguments")),
        },
        _ => return Err(Refusal::SYNTAX),
    })
}

impl Session {
    async fn spec(&mut self) -> Result<v1::TableSpec, Refusal> {
        let table = self.table().await?;
        Ok(table.client.internal().cached_table(&table.name).await.map_err(refusal)?.spec.unwrap_or_default())
    }

    /// Every acknowledged write already has the other copies that its level promises.
    pub(super) async fn wait(&mut self, timeout_ms: i64) -> Answer {
        let spec = self.spec().await?;
        let copies = match ebla_proto::convert::ack(spec.ack.as_ref()).ok().flatten() {
            _ if timeout_ms < 0 => return Err(err("timeout is negative")),
            Some(AckLevel::Copies(copies)) => copies.into(),
            Some(AckLevel::InSync) => spec.min_in_sync,
            Some(AckLevel::Leader | AckLevel::Local) | None => 1,
        };
        Ok((i64::from(copies) - 1).into())
    }

    pub(super) async fn config(&mut self, action: &str, args: Args<'_>) -> Answer {
        if action == "get" {
            return self.parameters(&args[2..]).await;
        }
        let ((pairs, []), table, mut events) = (args[2..].as_chunks(), self.table().await?, None) else {
            return Err(Refusal::SYNTAX);
        };
        self.ask(0, &[b"operate"]).await?;
        for [name, value] in pairs {
            let failed = |why| {
                err(format!("CONFIG SET failed (possibly related to argument '{}') - {why}", text(name)))
            };
            if is(name, Events::PARAMETER) && (!table.has_slots || value.is_empty()) {
                events = Some(
                    Events::parse(value)
                        .ok_or_else(|| failed("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."))?,
                );
            } else if !encodings().any(|(known, _)| is(name, &known)) {
                return Err(failed("not supported by Ebla for this table: see ebla table set"));
            }
        }
        if let Some(events) = events {
            table.set_events(events).await.map_err(refusal)?;
        }
        Ok(Reply::OK)
    }

    async fn parameters(&mut self, patterns: Args<'_>) -> Answer {
        let table = self.table().await?;
        let table = table.client.internal().current_table(&table.name).await.map_err(refusal)?;
        let (spec, events) = (
            table.spec.unwrap_or_default(),
            Settings::of(&definitions(&table)).map(|settings| settings.events),
        );
        let own = [
            ("appendonly", if spec.kind() == v1::TableKind::Memory { "no" } else { "yes" }.to_owned()),
            ("databases", DATABASES.to_string()),
            ("maxclients", CLIENTS_MAX.to_string()),
            ("maxmemory", spec.memory_bytes_max().to_string()),
            ("maxmemory-policy", policy(&spec).to_owned()),
            (Events::PARAMETER, events.unwrap_or_default().to_string()),
            ("proto-max-bulk-len", REDIS_VALUE_BYTES_MAX.to_string()),
            ("save", String::new()),
            ("timeout", "0".to_owned()),
        ];
        let mut all: Vec<_> =
            own.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(encodings()).collect();
        all.dedup();
        all.retain(|(name, _)| {
            patterns.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), name.as_bytes()))
        });
        Ok(Reply::fields(all.iter().map(|(name, value)| (&**name, value[..].into()))))
    }

    pub(super) async fn check_slots(&mut self) -> Result<(), Refusal> {
        self.table()
            .await?
            .has_slots
            .then_some(())
            .ok_or_else(|| err("This instance has cluster support disabled"))
    }

    /// The port that is asked has all slots, so no client sees `MOVED`.
    pub(super) async fn cluster(&mut self, action: &str, args: Args<'_>) -> Answer {
        self.check_slots().await?;
        let (id, address, count) = (&*self.gateway.id, self.peer.own_address, u64::from(Slot::COUNT));
        let own = (address.ip().to_canonical().to_string(), address.port());
        let (host, port) = self.gateway.settings.advertised.as_ref().unwrap_or(&own);
        // Redis writes an IPv6 address without brackets, even before a port.
        let (ip, port, last) = (host.trim_matches(['[', ']']), u64::from(*port), count - 1);
        Ok(match action {
            "keyslot" => u64::from(Slot::of(args[2]).0).into(),
            "myid" => id.into(),
            "nodes" => verbatim(&format!("{id} {ip}:{port}@0 myself,master - 0 0 1 connected 0-{last}\n")),
            "slots" => {
                let node = Reply::array([ip.into(), port.into(), id.into(), Reply::Map(Vec::new())]);
                Reply::array([Reply::array([Reply::Integer(0), last.into(), node])])
            }
            "shards" => {
                let place =
                    [("id", id.into()), ("port", port.into()), ("ip", ip.into()), ("endpoint", ip.into())];
                let state = [
                    ("role", "master".into()),
                    ("replication-offset", Reply::Integer(0)),
                    ("health", "online".into()),
                ];
                let nodes = Reply::array([Reply::fields(place.into_iter().chain(state))]);
                Reply::array([Reply::fields([("slots", Reply::array([0, last])), ("nodes", nodes)])])
            }
            _ => verbatim(&lines(&format!(
                "cluster_state:ok cluster_slots_assigned:{count} cluster_slots_ok:{count} cluster_slots_pfail:0 \
                 cluster_slots_fail:0 cluster_known_nodes:1 cluster_size:1 cluster_current_epoch:1 cluster_my_epoch:1"
            ))),
        })
    }
}
