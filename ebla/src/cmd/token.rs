//! `ebla token`: creates, lists, limits, revokes and renews access tokens.

use super::{context, note, output};
use crate::cli::{Global, Token};
use crate::cmd::dry_run;
use crate::credential::read_text;
use crate::operations::dry_run::Checked;
use crate::operations::token::{self, ChangedToken, CreateToken, SetKeys, TokenName};
use crate::output::Output;
use ebla_client::{Client, v1};
use ebla_kernel::access::Grant;
use ebla_kernel::meta::Issuer;
use ebla_schema::Schema;
use rustix::fs::{FileType, Mode, fchmod, fstat};
use std::collections::BTreeSet;
use std::process::ExitCode;

/// What people see of each token in a list.
const COLUMNS: [&str; 9] = [
    "id",
    "name",
    "rights",
    "created",
    "expires",
    "requests_per_second",
    "bytes_per_second",
    "connections",
    "issuer",
];

/// Runs one of the commands about access tokens.
pub async fn run(global: &Global, command: Token) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Token::Create(Checked { mut args, dry_run: true }) => {
            args.jwt_keys = args.jwt_keys.map(read_keys).transpose()?;
            dry_run::run((global, args.wait), token::create, &args).await?
        }
        Token::Create(Checked { args, .. }) => create(global, args, &mut out).await?,
        Token::List(wait) => {
            let tokens = token::list(&context(global, wait).await?, &wait).await?;
            let tokens: Vec<_> = tokens.into_iter().map(|token| shown(&out, token)).collect();
            out.list(&COLUMNS, &tokens)?;
        }
        Token::Describe(args) => {
            let token = shown(&out, token::describe(&context(global, args.wait).await?, &args).await?);
            out.describe(&token)?;
        }
        Token::Revoke(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), token::revoke, &args).await?
        }
        Token::Revoke(Checked { args, .. }) => revoke(global, args, &mut out).await?,
        Token::Rotate(Checked { args, dry_run: true }) => {
            dry_run::run((global, args.wait), token::rotate, &args).await?
        }
        Token::Rotate(Checked { args, .. }) => {
            print_secret(&mut out, &token::rotate(&context(global, args.wait).await?, &args).await?)?
        }
        Token::Limit(args) => {
            print_changed(&mut out, token::limit(&context(global, args.wait).await?, &args).await?)?
        }
        Token::SetKeys { name, file, jwt_keys, wait } => {
            let args = SetKeys { name, jwt_keys: read_keys(file.or(jwt_keys).unwrap_or_default())? };
            print_changed(&mut out, token::set_keys(&context(global, wait).await?, &args).await?)?
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(global: &Global, mut args: CreateToken, out: &mut Output) -> anyhow::Result<()> {
    args.jwt_keys = args.jwt_keys.map(read_keys).transpose()?;
    let context = context(global, args.wait).await?;
    let created = token::create(&context, &args).await?;
    print_secret(out, &created)?;
    note_missing_tables(&context.client, &created.token.rights).await;
    note_older_token(&context.client, &created.token).await;
    Ok(())
}

/// A command names a file, and an operation takes its text: a request must not read the server's files.
fn read_keys(path: String) -> anyhow::Result<String> {
    if Issuer::is_url(&path) { Ok(path) } else { read_text("--jwt-keys", path.as_ref()) }
}

/// Names an older token for the same JWTs.
async fn note_older_token(client: &Client, new: &token::Token) {
    let (Some(issuer), Some(audience)) = (&new.issuer, &new.audience) else { return };
    let tokens = client.admin().list_tokens().await.unwrap_or_default();
    let oldest = tokens.into_iter().find(|token| token.issuer == *issuer && token.audience == *audience);
    if let Some(name) = oldest.map(|token| token.name).filter(|name| *name != new.name) {
        note(&format!(
            "token {name} has the same issuer and audience, and takes precedence until it is revoked"
        ));
    }
}

/// Names tables of the rights that do not exist. The rights hold as soon as they do, but a misspelled name
/// looks the same.
async fn note_missing_tables(client: &Client, rights: &[String]) {
    let grants: Vec<Grant> = rights.iter().filter_map(|right| right.parse().ok()).collect();
    let is_about_rows = |grant: &&Grant| grant.actions().any(|action| !action.is_about_rooms());
    let tables = grants.iter().filter(is_about_rows).filter_map(Grant::table);
    let mut missing: BTreeSet<&str> = tables.map(|(name, _)| name).collect();
    if missing.is_empty() {
        return;
    }
    // The token is there, whether this question has an answer or not.
    let Ok(tables) = client.admin().list_tables(v1::ListTablesRequest::with_system()).await else { return };
    for table in tables.iter().filter_map(|summary| summary.table.as_ref()) {
        missing.remove(table.name.as_str());
        note_padding(table, rights);
    }
    for name in missing {
        note(&format!("there is no table {name} yet: create it, or check the name in the rights"));
    }
}

/// A placeholder with other digits than the first key column matches no row.
fn note_padding(table: &v1::Table, rights: &[String]) {
    let start = format!(" {}/{{", table.name);
    for (placeholder, _) in rights.iter().filter_map(|right| right.split_once(&start)?.1.split_once('}')) {
        if let Ok(Some(schema)) = Schema::of(table)
            && let Some((first, _)) = schema.key().and_then(|key| key.text.strip_prefix('{')?.split_once('}'))
            && let Some((_, digits)) = first.split_once(':')
            && digits != "escaped"
            && !placeholder.ends_with(&format!(":{digits}"))
        {
            note(&format!("the keys of {} begin with {digits} digits: write {{CLAIM:{digits}}}", table.name));
        }
    }
}

fn print_changed(out: &mut Output, mut changed: ChangedToken) -> anyhow::Result<()> {
    changed.token = shown(out, changed.token);
    out.describe(&changed)?;
    note_open(&changed.unconfirmed_servers);
    Ok(())
}

async fn revoke(global: &Global, args: TokenName, out: &mut Output) -> anyhow::Result<()> {
    let revoked = token::revoke(&context(global, args.wait).await?, &args).await?;
    let open = &revoked.unconfirmed_servers;
    if !open.is_empty() {
        note(&format!(
            "warning: servers that cannot reach the masters may still accept it: {}; see `ebla server list`",
            ids(open)
        ));
    }
    out.one(&revoked, || format!("token {} is revoked", args.name))
}

/// Prints a secret alone, so that it can go into a file. A token for a certificate or for JWTs has none.
/// The shell creates the file of a redirection with the user's umask, which often lets everyone read it.
fn make_stdout_private() {
    let out = std::io::stdout();
    if fstat(&out).is_ok_and(|file| FileType::from_raw_mode(file.st_mode).is_file()) {
        // The file may belong to another account, and the secret cannot be shown again.
        let _ = fchmod(&out, Mode::RUSR | Mode::WUSR);
    }
}

fn print_secret(out: &mut Output, changed: &ChangedToken) -> anyhow::Result<()> {
    let name = &changed.token.name;
    if out.is_table() && changed.secret.is_some() {
        note(&format!("this is the secret of token {name}; it is not shown again:"));
    }
    let holder = || match &changed.token.issuer {
        Some(issuer) => format!("token {name} accepts the JWTs of {issuer}"),
        None => format!("token {name} belongs to the client certificate with the name {name}"),
    };
    if changed.secret.is_some() {
        make_stdout_private();
    }
    out.one(changed, || changed.secret.clone().unwrap_or_else(holder))?;
    note_open(&changed.unconfirmed_servers);
    Ok(())
}

fn note_open(servers: &[u64]) {
    if !servers.is_empty() {
        note(&format!("servers {} learn of the change when they reach the masters", ids(servers)));
    }
}

fn ids(servers: &[u64]) -> String {
    servers.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

/// A token as people read it. Rights and keys contain blanks, so semicolons separate them.
fn shown(out: &Output, mut token: token::Token) -> token::Token {
    if out.is_table() {
        for list in [&mut token.rights, &mut token.jwt_keys].into_iter().filter(|list| !list.is_empty()) {
            *list = vec![list.join("; ")];
        }
    }
    token
}
