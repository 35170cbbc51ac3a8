//! `ebla table`: create, list, describe, change, drop.

use super::{agrees, confirm, connect, consent, context, note, output, reconfigure, watched};
use crate::cli::{DestroyKey, Global, Table};
use crate::cmd::dry_run;
use crate::exit::Failure;
use crate::operations::dry_run::Checked;
use crate::operations::table::{self, DescribedTable, DropTable, TableKey, TableName};
use crate::operations::table_create::CreateTable;
use crate::operations::table_set::SetTable;
use crate::operations::{table_create, table_set};
use crate::output::Output;
use crate::parse::duration_text;
use ebla_client::v1;
use ebla_kernel::limits::REPLICAS_DEFAULT;
use serde_json::json;
use std::process::ExitCode;

/// Runs one of the commands about tables.
pub async fn run(global: &Global, command: Table) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Table::Create(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), table_create::create, &args).await?
        }
        Table::Create(Checked { args, .. }) => create(global, args, &mut out).await?,
        Table::List(args) if args.dropped => {
            let tables = table::list(&context(global, args.wait).await?, &args).await?;
            out.list(
                &["name", "id", "retired", "kept_until", "rows_estimate", "bytes", "shape", "superseded"],
                &tables,
            )?;
        }
        Table::List(args) => {
            let tables = table::list(&context(global, args.wait).await?, &args).await?;
            let columns = [
                "name",
                "id",
                "state",
                "kind",
                "replicas",
                "ack",
                "tablets",
                "rows_estimate",
                "bytes",
                "shape",
            ];
            out.list(&columns, &tables)?;
        }
        Table::Describe(args) => {
            let described = table::describe(&context(global, args.wait).await?, &args).await?;
            warn_of_two_copies(&described);
            out.describe(&described)?;
        }
        Table::Usage(args) => {
            let prefixes =
                crate::operations::tenants::usage(&context(global, args.wait).await?, &args).await?;
            out.list(super::quota::COLUMNS, &prefixes)?;
        }
        Table::Set(args) => set(global, args, &mut out).await?,
        Table::RotateKey(args) => rotate_key(global, args, &mut out).await?,
        Table::DestroyKey(args) => destroy_key(global, args, &mut out).await?,
        Table::Protect(args) => protect(global, args, true, &mut out).await?,
        Table::Unprotect(args) => protect(global, args, false, &mut out).await?,
        Table::Rename(args) => {
            let described = table::rename(&context(global, args.wait).await?, &args).await?;
            out.one(&described, || format!("renamed table {:?} to {:?}", args.name, args.to))?;
        }
        Table::Drop(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), table::drop, &args).await?
        }
        Table::Drop(Checked { args, .. }) => drop_table(global, args, &mut out).await?,
        Table::Undrop(args) => {
            let back = table::undrop(&context(global, args.wait).await?, &args).await?;
            back.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
            let others = back.others.iter().map(|name| format!("\ntable {name:?} is back too"));
            out.one(&back, || {
                others.fold(format!("table {:?} is back", back.table.table.name), |all, line| all + &line)
            })?;
        }
        Table::Purge(args) => {
            confirm(args.yes, &format!("deleting the dropped and rewritten rows of table {:?}", args.name))?;
            let purged = table::purge(&context(global, args.wait).await?, &args).await?;
            out.one(&purged, || format!("purged the dropped and rewritten rows of table {:?}", args.name))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(global: &Global, args: CreateTable, out: &mut Output) -> anyhow::Result<()> {
    table_create::check(&args)?;
    let context = context(global, args.wait).await?;
    let described = match table_create::create_new(&context, &args).await {
        Ok(described) => described,
        Err(error) => {
            let described = table_create::existing(&context, &args, error).await?;
            return out.one(&described, || format!("table {:?} exists", args.name));
        }
    };
    let (table, replicas) = (&described.table, described.table.replicas);
    if args.replicas.is_none() {
        let servers = context.admin().list_servers().await?;
        let is_up = |summary: &v1::ServerSummary| {
            summary.server.as_ref().is_some_and(|server| server.state() == v1::ServerState::Up)
        };
        let up = servers.iter().filter(|summary| is_up(summary)).count();
        let (are, copies) = (if up == 1 { "server is" } else { "servers are" }, copies(replicas));
        let later = if up < replicas as usize {
            ", and an offline server catches up when it returns"
        } else if replicas < REPLICAS_DEFAULT.into() && args.min_in_sync.is_none() {
            ", and up to 3 when more servers arrive"
        } else {
            ""
        };
        note(&format!("{up} {are} up: the table gets {copies} of each tablet{later}"));
    }
    warn_of_two_copies(&described);
    let line = format!(
        "created table {:?} (id {}): {} of each tablet, {}",
        table.name,
        table.id,
        copies(replicas),
        if table.shape == "crdt" {
            "each serves reads and writes independently".to_owned()
        } else {
            tolerates(described.failures_tolerated)
        }
    );
    out.one(&described, || line)
}

pub(super) fn copies(replicas: u32) -> String {
    if replicas == 1 { "1 copy".to_owned() } else { format!("{replicas} copies") }
}

pub(super) fn tolerates(failures: u32) -> String {
    match failures {
        0 => "tolerates no failed server".to_owned(),
        1 => "tolerates 1 failed server with failover".to_owned(),
        more => format!("tolerates {more} failed servers with failover"),
    }
}

fn warn_of_two_copies(described: &DescribedTable) {
    if described.table.shape != "crdt" && described.table.replicas == 2 {
        note(
            "warning: with 2 copies no failed server is tolerated: a tablet waits until it has both again; three copies on three servers tolerate one",
        );
    }
}

async fn set(global: &Global, mut args: SetTable, out: &mut Output) -> anyhow::Result<()> {
    let context = context(global, args.patience.of_an_answer()).await?;
    args.consent = consent(args.consent, table_set::loss(&context, &args)).await?;
    let mut changed = table_set::set(&context, &args).await?;
    let (name, flags) = (&args.name, &args.guarantees);
    let job = changed.change.as_ref().and_then(|change| change.job);
    if let Some(id) = job.filter(|_| !flags.no_wait) {
        watched::wait(&context.admin(), id, args.patience).await?;
        changed.described = context.admin().describe_table(name).await?.into();
    }
    let (described, mut lines) = (&changed.described, Vec::new());
    if flags.dry_run && changed.change.is_none() {
        lines.push(format!("dry run: table {name:?} could change now"));
    } else if table_set::changes_at_once(&args) && !flags.dry_run {
        lines.push(settings_line(&args, &described.table));
    }
    if args.ttl.is_some() {
        let ttl = described
            .table
            .ttl_ms
            .map_or("no time to live".to_owned(), |ms| format!("a time to live of {}", duration_text(ms)));
        lines.push(format!("new rows of table {name:?} have {ttl} by default"));
    }
    if let Some(change) = &changed.change {
        let id = job.unwrap_or_default();
        let head = match (flags.dry_run, flags.no_wait) {
            (true, _) => format!("dry run: table {name:?} could change now"),
            (false, true) => format!(
                "job {id} changes table {name:?}: follow `ebla job show {id}{}`",
                crate::hints::flags()
            ),
            (false, false) => format!("job {id} has changed table {name:?}"),
        };
        lines.push(head + &reconfigure::plan_text(&change.plan, &described.table));
        if flags.replicas.is_some() && !flags.dry_run {
            warn_of_two_copies(described);
        }
    }
    out.one(&changed, || lines.join("\n"))
}

/// The settings that need no job, as far as the flags name them.
fn settings_line(args: &SetTable, table: &table::Table) -> String {
    let mut line = format!(
        "table {:?} is split above {} bytes and {} requests per second in a tablet, auto-merge is {}",
        table.name,
        table.split_bytes,
        table.split_load.unwrap_or_default(),
        table.auto_merge
    );
    if args.publish_changes.is_some() {
        let told = if table.publish_changes { "are" } else { "are not" };
        line.push_str(&format!(", its changes {told} published in rooms"));
    }
    if let (Some(bytes), Some(eviction)) = (table.max_memory, table.eviction) {
        line.push_str(&format!(
            ", it uses up to {bytes} bytes of memory on a server, eviction is {eviction}"
        ));
    }
    if args.keep.is_some() {
        let kept =
            table.keep_ms.map_or("for ever".to_owned(), |keep_ms| format!("for {}", duration_text(keep_ms)));
        let what = match &table.shape[..] {
            "log" => "new messages",
            "series" => "points",
            _ => "rows",
        };
        line.push_str(&format!(", it keeps {what} {kept}"));
    }
    if args.place.keep_lane.is_some() {
        line.push_str(&match table.keep_lane_bytes {
            Some(bytes) => format!(", it keeps up to {bytes} bytes of messages in each lane"),
            None => ", its lanes have no size limit".to_owned(),
        });
    }
    if args.place.leader_zone.is_some() {
        line.push_str(&match table.leader_zone.as_deref().unwrap_or_default() {
            "" => ", its leaders may be in any zone".to_owned(),
            zone => format!(", its leaders go to the zone {zone:?}"),
        });
    }
    line
}

async fn rotate_key(global: &Global, args: TableName, out: &mut Output) -> anyhow::Result<()> {
    let admin = connect(global, args.wait).await?.admin();
    let key = admin.change_table_key(&args.name, v1::KeyAction::Rotate).await?.key.unwrap_or_default();
    let line = format!("key {} encrypts new writes to table {:?}", key.number, args.name);
    out.one(&json!({ "name": args.name, "key": TableKey::from(key) }), || line)
}

async fn destroy_key(global: &Global, args: DestroyKey, out: &mut Output) -> anyhow::Result<()> {
    confirm(args.yes, &format!("destroying the keys of table {:?} and so all its values", args.name))?;
    let admin = connect(global, args.wait).await?.admin();
    let destroyed = admin.change_table_key(&args.name, v1::KeyAction::Destroy).await?;
    if !destroyed.targets_left.is_empty() {
        let hint = format!(
            "the keys of table {:?} are destroyed in the cluster, but they may still be beside the backups \
             at {}: these targets do not answer or show no backups; give the command again when they do",
            args.name,
            destroyed.targets_left.join(", ")
        );
        return Err(Failure::refused(hint).into());
    }
    let line = format!("destroyed the keys of table {:?}", args.name);
    out.one(&json!({ "name": args.name, "key": null }), || line)
}

async fn protect(
    global: &Global,
    args: TableName,
    is_protected: bool,
    out: &mut Output,
) -> anyhow::Result<()> {
    connect(global, args.wait).await?.admin().protect_table(&args.name, is_protected).await?;
    let line = format!("table {:?} {} be dropped", args.name, if is_protected { "cannot" } else { "can" });
    out.one(&json!({ "name": args.name, "protected": is_protected }), || line)
}

async fn drop_table(global: &Global, mut args: DropTable, out: &mut Output) -> anyhow::Result<()> {
    let what = format!("dropping table {:?} with all its rows", args.name);
    if args.purge {
        confirm(args.yes, &what)?;
    } else if !args.yes {
        args.keep = agrees(&format!("{what}? `ebla table undrop` can undo this within its retention."))?;
        if !args.keep {
            return Err(Failure::usage(format!("{what} needs a confirmation: give --yes to do it")).into());
        }
    }
    let dropped = table::drop(&context(global, args.wait).await?, &args).await?;
    out.one(&dropped, || format!("dropped table {:?}", args.name))
}
