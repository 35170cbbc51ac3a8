//! Turns the statements of sqlparser's grammar into commands. No other file knows them.

use super::definitions::Ddl;
use super::writes::{Action, Write};
use super::{ChannelRequest, Command, Control, Setting, folded, string_of};
use datafusion::sql::sqlparser::ast::{
    CloseCursor, Delete, DropBehavior, FromTable, Set, Statement, Update, UpdateTableFromKind, UtilityOption,
};
use ebla_pgtypes::strings::parse_boolean;

const OTHER_FORM: &str = "this form of UPDATE or DELETE";

pub(super) fn classify(statement: Statement) -> Command {
    match statement {
        Statement::Query(query) => Command::Query(query),
        Statement::Update(statement) => update(statement),
        Statement::Delete(statement) => delete(statement),
        Statement::Explain { format: Some(_), .. } => Command::UnsupportedForm("this form of EXPLAIN".into()),
        Statement::Explain { analyze, statement, options, .. } => {
            explain(classify(*statement), analyze, &options.unwrap_or_default())
        }
        Statement::Truncate(truncate) => Command::Truncate(Box::new(truncate)),
        Statement::CreateIndex(index) => Ddl::CreateIndex(Box::new(index)).into(),
        Statement::CreateView(view) => Ddl::CreateView(Box::new(view)).into(),
        Statement::Drop { purge, temporary, table, .. } if purge || temporary || table.is_some() => {
            Command::Unsupported("this form of DROP".into())
        }
        Statement::Drop { object_type, if_exists, names, cascade, restrict, .. } => {
            let behavior =
                cascade.then_some(DropBehavior::Cascade).or(restrict.then_some(DropBehavior::Restrict));
            Ddl::Drop { object_type, names, if_exists, behavior }.into()
        }
        Statement::StartTransaction { modes, begin, .. } => Command::Transaction(Control::Begin {
            modes,
            tag: if begin { "BEGIN" } else { "START TRANSACTION" },
        }),
        Statement::Commit { chain, .. } => Command::Transaction(Control::Commit { chains: chain }),
        Statement::Rollback { savepoint: Some(name), .. } => Command::Transaction(Control::RollbackTo(name)),
        Statement::Rollback { chain, .. } => Command::Transaction(Control::Rollback { chains: chain }),
        Statement::Savepoint { name } => Command::Transaction(Control::Savepoint(name)),
        Statement::ReleaseSavepoint { name } => Command::Transaction(Control::Release(name)),
        Statement::Set(Set::SetTransaction { snapshot: Some(name), .. }) => {
            Command::Transaction(Control::ImportSnapshot(name.value.into_string().unwrap_or_default()))
        }
        Statement::Set(set) => Command::Setting(Setting::Set(Box::new(set))),
        Statement::Reset(reset) => Command::Setting(Setting::Reset(reset.reset)),
        Statement::ShowVariable { variable } => Command::Setting(Setting::Show(variable)),
        Statement::Discard { object_type } => Command::Setting(Setting::Discard(object_type)),
        Statement::Deallocate { name, .. } => {
            Command::Deallocate(Some(folded(&name)).filter(|it| it != "all"))
        }
        Statement::Close { cursor: CloseCursor::All } => Command::Close(None),
        Statement::LISTEN { channel } => Command::Channel(ChannelRequest::Listen(folded(&channel))),
        Statement::UNLISTEN { channel } => {
            Command::Channel(ChannelRequest::Unlisten((channel.to_string() != "*").then(|| folded(&channel))))
        }
        Statement::NOTIFY { channel, payload } => {
            Command::Channel(ChannelRequest::Notify(folded(&channel), payload.unwrap_or_default()))
        }
        other => {
            let (text, is_keyword) =
                (other.to_string(), |word: &&str| word.bytes().all(|it| it.is_ascii_uppercase()));
            Command::Unsupported(text.split(' ').take(3).take_while(is_keyword).collect::<Vec<_>>().join(" "))
        }
    }
}

fn update(update: Update) -> Command {
    if update.limit.is_some() || update.or.is_some() || update.output.is_some() || !update.order_by.is_empty()
    {
        return Command::UnsupportedForm(OTHER_FORM.into());
    }
    let mut from = vec![update.table];
    if let Some(UpdateTableFromKind::BeforeSet(joined) | UpdateTableFromKind::AfterSet(joined)) = update.from
    {
        from.extend(joined);
    }
    Write::of_rows(Action::Update(update.assignments), from, update.selection, update.returning)
}

fn delete(delete: Delete) -> Command {
    let (FromTable::WithFromKeyword(mut from) | FromTable::WithoutKeyword(mut from)) = delete.from;
    let has_clauses = delete.limit.is_some() || delete.output.is_some() || !delete.order_by.is_empty();
    if has_clauses || !delete.tables.is_empty() || from.len() != 1 {
        return Command::UnsupportedForm(OTHER_FORM.into());
    }
    from.extend(delete.using.unwrap_or_default());
    Write::of_rows(Action::Delete, from, delete.selection, delete.returning)
}

fn explain(command: Command, mut analyzes: bool, options: &[UtilityOption]) -> Command {
    for UtilityOption { name, arg } in options {
        let value =
            arg.as_ref().map_or("on".to_owned(), |it| string_of(it).unwrap_or_else(|| it.to_string()));
        match (&*folded(name), parse_boolean(&value)) {
            ("analyze", Some(is_on)) => analyzes = is_on,
            // They choose details of PostgreSQL's plans.
            ("buffers" | "costs" | "settings" | "summary" | "timing" | "verbose" | "wal", Some(_)) => {}
            ("format", _) if value.eq_ignore_ascii_case("text") => {}
            _ => return Command::UnsupportedForm(format!("the option {name} {value} of EXPLAIN")),
        }
    }
    match command {
        Command::Query(query) => Command::Explain { query, analyzes },
        Command::Write(_) if analyzes => Command::UnsupportedForm("EXPLAIN ANALYZE of a write".into()),
        Command::Write(write) => Command::ExplainWrite(write),
        Command::UnsupportedForm(_) => command,
        _ => Command::UnsupportedForm("EXPLAIN of anything but SELECT, UPDATE and DELETE".into()),
    }
}
