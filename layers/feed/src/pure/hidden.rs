//! The settings of hidden tables. A sink has those of its source, so it serves whenever the source does.
//!
//! `ebla.feeds` is always strict: a view would count changes twice if its progress went back.

use super::chores::Chore;
use crate::limits::RETENTION_MS;
use ebla_client::v1;
use ebla_kernel::meta::TableSpec;
use ebla_kernel::op::AckLevel;
use ebla_proto::convert::ack_to_wire;

/// The settings of a sink. It seals the values of an encrypted source itself, and publishes nothing.
pub(crate) fn sink_spec(source: &v1::Table, policy: v1::Policy) -> v1::TableSpec {
    let mut spec = source.spec.unwrap_or_default();
    if policy != spec.policy() {
        // A strict table allows fewer values of D.
        let least = TableSpec::least_min_in_sync(spec.replicas.try_into().unwrap_or(u8::MAX));
        (spec.policy, spec.min_in_sync) = (policy.into(), spec.min_in_sync.max(least.into()));
        spec.ack = Some(ack_to_wire(AckLevel::Leader));
    }
    v1::TableSpec {
        retention_ms: spec.retention_ms.max(RETENTION_MS),
        encrypted: false,
        publish_changes: false,
        ..spec
    }
}

/// What gives a sink the present settings of its source. Another policy needs a new generation.
pub(super) fn follow_source<'a>(
    sink: &v1::Table,
    source: &v1::Table,
) -> impl Iterator<Item = Chore<'a>> + use<'a> {
    let present = sink.spec.unwrap_or_default();
    let wanted = sink_spec(source, present.policy());
    let guarantees = |spec: v1::TableSpec| v1::ReconfigureTableRequest {
        name: sink.name.clone(),
        replicas: Some(spec.replicas),
        min_in_sync: Some(spec.min_in_sync),
        ack: spec.ack,
        retention_ms: Some(spec.retention_ms),
        dry_run: false,
    };
    let unchanged = v1::ChangeTableRequest { name: sink.name.clone(), ..Default::default() };
    let splits = |spec: v1::TableSpec| v1::ChangeTableRequest {
        split_bytes: Some(spec.split_bytes),
        split_load: spec.split_load,
        auto_merge: spec.auto_merge,
        ..unchanged.clone()
    };
    let zone = v1::ChangeTableRequest { leader_zone: Some(source.leader_zone.clone()), ..unchanged.clone() };
    let chores = [
        (guarantees(present) != guarantees(wanted)).then(|| Chore::Reconfigure(guarantees(wanted))),
        (splits(present) != splits(wanted)).then(|| Chore::Change(splits(wanted))),
        (sink.leader_zone != source.leader_zone).then_some(Chore::Change(zone)),
    ];
    chores.into_iter().flatten()
}

/// What lets a strict table tolerate as many failures as any table with these `specs`.
pub(super) fn follow_all<'a>(table: &v1::Table, specs: &[v1::TableSpec]) -> Option<Chore<'a>> {
    let replicas = specs.iter().map(|spec| spec.replicas).max()?;
    // A higher D would tolerate fewer failures.
    let useful = specs.iter().map(|spec| spec.min_in_sync).max()?.min(replicas.div_ceil(2));
    let min_in_sync = useful.max(TableSpec::least_min_in_sync(replicas.try_into().ok()?).into());
    let request = v1::ReconfigureTableRequest {
        name: table.name.clone(),
        replicas: Some(replicas),
        min_in_sync: Some(min_in_sync),
        ..Default::default()
    };
    table
        .spec
        .filter(|spec| (spec.replicas, spec.min_in_sync) != (replicas, min_in_sync))
        .map(|_| Chore::Reconfigure(request))
}
