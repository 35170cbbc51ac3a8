//! Creates, changes and drops sequences. New settings replace the table of a sequence, so they can be rolled back.

use super::constraints::needed_by;
use super::{check_name, exists, is_taken};
use crate::catalog::rules::Rules;
use crate::catalog::rules::expressions::next_value;
use crate::catalog::rules::sequence::{KEY, Position, Sequence};
use crate::catalog::table::no_column;
use crate::error::{Result, bad_query, changed, refuse_if};
use crate::parse::definitions::{OnCommit, SequenceOption};
use crate::run::Run;
use crate::run::effects::sequences::{position, settings};
use crate::write::draft::loader::Loader;
use ebla_client::v1;
use ebla_schema::Type;

/// That of a `temporary` table lives as long as the table.
pub(super) async fn create(
    run: &mut Run,
    name: &str,
    kind: Type,
    options: &[SequenceOption],
    temporary: Option<OnCommit>,
) -> Result<()> {
    check_name(name)?;
    let (sequence, position) = Sequence::new(kind, options)?;
    if is_taken(run, name).await? {
        return Err(exists(name));
    }
    let mut model = v1::Table {
        name: name.to_owned(),
        definitions: vec![Position::schema().definition()],
        ..Default::default()
    };
    OnCommit::store(
        temporary.map(|it| if it == OnCommit::Drop { it } else { OnCommit::PreserveRows }),
        &mut model,
    );
    stage(run, model, sequence, position).await
}

async fn stage(run: &mut Run, mut model: v1::Table, sequence: Sequence, position: Position) -> Result<()> {
    Rules { sequence: Some(sequence), ..Rules::of(&model)? }.store(&mut model);
    let table = run.stage(model, Vec::new()).await?;
    let mut loader = Loader::of_rows(run, &table, |_| false)?;
    loader.push(vec![v1::Row { key: KEY, value: position.encode(), ..Default::default() }]).await?;
    loader.finish(run).await.map(drop)
}

/// Checks the column of `OWNED BY`.
pub(super) async fn check_owner(run: &Run, name: &str, options: &[SequenceOption]) -> Result<()> {
    for option in options {
        if let SequenceOption::Owner(Some((table, column))) = option {
            run.table(table).await?.column(column).ok_or_else(|| no_column(column))?;
            let draft = &run.reading.uncommitted.draft;
            if draft.is_temporary(name) != draft.is_temporary(table) {
                return Err(bad_query(
                    "55000",
                    "only one of the sequence and its owner is temporary: name another owner",
                ));
            }
        }
    }
    Ok(())
}

pub(crate) async fn alter(run: &mut Run, name: &str, options: &[SequenceOption]) -> Result<()> {
    let mut sequence = settings(&*run.table(name).await?)?.clone();
    let restart = sequence.change(options, false)?;
    if options.iter().all(|option| matches!(option, SequenceOption::Owner(_))) {
        return run.edit_rules(name, |rules| rules.sequence = Some(sequence)).await;
    }
    run.freeze(name).await?;
    let table = run.table(name).await?;
    let position = match restart {
        Some(last_value) => Position { last_value, is_called: false },
        None => position(&run.reading.client, &table).await?.ok_or_else(changed)?.0,
    };
    sequence.check_bounds(position.last_value, "22023")?;
    run.discard(table.record(), true);
    stage(run, v1::Table::clone(table.record()), sequence, position).await
}

/// The sequences of a table, or of one of its columns.
pub(crate) async fn owned(run: &mut Run, table: &str, column: Option<&str>) -> Result<Vec<String>> {
    let is_owner = |(name, own): (String, String)| name == table && column.is_none_or(|column| own == column);
    let all = Rules::mentioning(run.listed_about(table).await?, table).into_iter();
    Ok(all
        .filter_map(|(stored, rules)| {
            is_owner(rules.for_name(&stored.name).sequence?.owner?).then_some(stored.name)
        })
        .collect())
}

/// Refuses defaults that would outlast their sequences.
pub(super) fn check_permanent(run: &Run, rules: &Rules) -> Result<()> {
    let temporary = run.reading.uncommitted.draft.tables().filter(|table| OnCommit::of(table).is_some());
    let mut calls = temporary.map(|table| next_value(&table.name));
    let draws = calls.any(|call| rules.defaults.values().any(|default| default.contains(&call)));
    refuse_if(draws, "a temporary sequence in a default of a permanent table")
}

/// Removes the defaults that draw from a sequence.
pub(super) fn release(rules: &mut Rules, sequence: &str, cascades: bool) -> Result<()> {
    let call = next_value(sequence);
    for (column, _) in rules.defaults.extract_if(.., |_, default| default.contains(&call)) {
        if !cascades || rules.identities.contains_key(&column) {
            return Err(needed_by(&format!("column {column:?}"), &rules.table));
        }
    }
    Ok(())
}

/// Drops a sequence. The caller looks after the defaults of the table that is being `altered`.
pub(super) async fn remove(run: &mut Run, name: &str, altered: Option<&str>, cascades: bool) -> Result<()> {
    for (table, mut rules) in Rules::mentioning(run.listed().await?, &next_value(name)) {
        if Some(&*table.name) != altered {
            release(&mut rules, name, cascades)?;
            run.edit(&table, |table| rules.store(table));
        }
    }
    let table = run.reading.stored(name).await?;
    run.discard(&table, false);
    Ok(())
}
