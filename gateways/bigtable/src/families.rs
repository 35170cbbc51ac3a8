//! Families to and from the wire.

use crate::wire::admin::aggregate::Aggregator;
use crate::wire::admin::gc_rule::Rule as Wire;
use crate::wire::admin::modification::Change as WireChange;
use crate::wire::admin::{
    self, ColumnFamily, Empty, GcRule, GcRules, InputType, Int64, Int64Encoding, Modification, Type,
};
use ebla_client::{Error, Reason};
use ebla_wide::{Aggregate, Families, Family, Rule};
use tonic::Status;

/// A change of one family.
pub(crate) enum Change {
    Create(String, Rule, Option<Aggregate>),
    /// The rule, and the aggregate that the family must have.
    Update(String, Rule, Option<Aggregate>),
    Drop(String),
}

impl Change {
    pub(crate) fn create(name: String, family: ColumnFamily) -> Result<Self, Status> {
        Ok(Self::Create(name, rule(family.gc_rule.unwrap_or_default())?, aggregate(family.value_type)?))
    }

    pub(crate) fn of(Modification { id, change, update_mask }: Modification) -> Result<Self, Status> {
        let paths = update_mask.unwrap_or_default().paths;
        match change {
            Some(WireChange::Create(family)) => Self::create(id, family),
            Some(WireChange::Update(_)) if paths.iter().any(|path| path == "value_type") => {
                Err(Status::unimplemented("Ebla does not change the type of a family: create another family"))
            }
            Some(WireChange::Update(_)) if paths.iter().any(|path| path != "gc_rule") => Err(
                Status::invalid_argument("only the gc_rule of a family can change: leave other paths out"),
            ),
            Some(WireChange::Update(family)) => {
                Ok(Self::Update(id, rule(family.gc_rule.unwrap_or_default())?, aggregate(family.value_type)?))
            }
            Some(WireChange::Drop(true)) => Ok(Self::Drop(id)),
            Some(WireChange::Drop(false)) | None => {
                Err(Status::invalid_argument("a modification needs create, update or drop"))
            }
        }
    }

    pub(crate) fn apply(&self, families: &mut Families) -> Result<(), Error> {
        match self {
            Self::Create(name, rule, aggregate) => families.create(name, rule.clone(), *aggregate),
            Self::Update(name, _, wanted @ Some(_))
                if families.get(name).is_some_and(|family| family.aggregate != *wanted) =>
            {
                Err(Error::new(
                    Reason::BadRequest,
                    "the type of a family cannot change: create another family",
                ))
            }
            Self::Update(name, rule, _) => families.set_rule(name, rule.clone()),
            Self::Drop(name) => families.remove(name),
        }
    }
}

/// The decoder has bounded its depth.
fn rule(wire: GcRule) -> Result<Rule, Status> {
    let all = |GcRules { rules }| rules.into_iter().map(rule).collect::<Result<_, _>>();
    Ok(match wire.rule {
        None => Rule::Never,
        Some(Wire::MaxNumVersions(versions)) => Rule::Versions(versions.try_into().unwrap_or(0)),
        Some(Wire::MaxAge(age)) => {
            let age_us = age
                .seconds
                .checked_mul(1_000_000)
                .and_then(|age_us| age_us.checked_add(i64::from(age.nanos) / 1_000));
            Rule::AgeUs(
                age_us.ok_or_else(|| Status::invalid_argument("max_age is out of range: shorten it"))?,
            )
        }
        Some(Wire::Intersection(rules)) => Rule::Intersection(all(rules)?),
        Some(Wire::Union(rules)) => Rule::Union(all(rules)?),
    })
}

fn aggregate(value_type: Option<Type>) -> Result<Option<Aggregate>, Status> {
    let Some(value_type) = value_type else { return Ok(None) };
    let wire = value_type.aggregate_type.unwrap_or_default();
    let input = wire.input_type.and_then(|input| input.int64_type);
    let is_big_endian = input
        .is_some_and(|input| input.encoding.is_none_or(|encoding| encoding.ordered_code_bytes.is_none()));
    match wire.aggregator.filter(|_| is_big_endian) {
        Some(Aggregator::Sum(_)) => Ok(Some(Aggregate::Sum)),
        Some(Aggregator::Min(_)) => Ok(Some(Aggregate::Min)),
        Some(Aggregator::Max(_)) => Ok(Some(Aggregate::Max)),
        None => Err(Status::unimplemented(
            "Ebla has only the types sum, min and max of big-endian 64-bit integers: use one of them",
        )),
    }
}

pub(crate) fn family_to_wire(family: &Family) -> ColumnFamily {
    let encoding = Some(Int64Encoding { big_endian_bytes: Some(Empty {}), ordered_code_bytes: None });
    let integer = Some(InputType { int64_type: Some(Int64 { encoding }) });
    let value_type = family.aggregate.map(|aggregate| {
        let aggregator = match aggregate {
            Aggregate::Sum => Some(Aggregator::Sum(Empty {})),
            Aggregate::Min => Some(Aggregator::Min(Empty {})),
            Aggregate::Max => Some(Aggregator::Max(Empty {})),
            _ => None,
        };
        Type {
            aggregate_type: Some(admin::Aggregate { input_type: integer, state_type: integer, aggregator }),
        }
    });
    ColumnFamily { gc_rule: Some(rule_to_wire(&family.rule)), value_type }
}

fn rule_to_wire(rule: &Rule) -> GcRule {
    let all = |rules: &[Rule]| GcRules { rules: rules.iter().map(rule_to_wire).collect() };
    let rule = match rule {
        Rule::Versions(versions) => Some(Wire::MaxNumVersions((*versions).try_into().unwrap_or(i32::MAX))),
        Rule::AgeUs(age_us) => {
            let nanos = (age_us % 1_000_000 * 1_000).try_into().unwrap_or(0);
            Some(Wire::MaxAge(admin::Duration { seconds: age_us / 1_000_000, nanos }))
        }
        Rule::Intersection(rules) => Some(Wire::Intersection(all(rules))),
        Rule::Union(rules) => Some(Wire::Union(all(rules))),
        _ => None,
    };
    GcRule { rule }
}
