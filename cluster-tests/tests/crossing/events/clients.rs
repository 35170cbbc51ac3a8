//! Events that begin at a client.

use crate::matrix::Cell;
use crate::model::Write;
use crate::relay::Relay;
use crate::shell::{Refusal, ebla, eventually, patiently, text};
use crate::subject::Subject;
use crate::world::World;
use anyhow::{Context as _, Result, bail, ensure};
use std::thread;

/// A write commits, and its answer is lost. The client's retry neither repeats the write nor undoes a later one.
pub fn retry(world: &mut World) -> Result<()> {
    let relay = world.rig.relay.clone().context("the rig has no relay")?;
    world.each("lose the answers of a put, an add and a delete", |subject| {
        let key = format!("bob/{:016x}", subject.rng.draw());
        let put = Write::put(&key, &mut subject.rng);
        lose_answer(subject, &relay, &put, |other| other.put(&key))?;
        let add = Write::add(&format!("{key}-count"), &subject.model, &mut subject.rng);
        lose_answer(subject, &relay, &add, |_| Ok(()))?;
        lose_answer(subject, &relay, &Write::delete(&key), |other| other.put(&key))
    })
}

/// Withholds the answer to a write until another client has seen its effect and has acted on it.
fn lose_answer(
    subject: &mut Subject,
    relay: &Relay,
    write: &Write,
    other_client: impl FnOnce(&mut Subject) -> Result<()>,
) -> Result<()> {
    let (kind, table) = (subject.kind, subject.table.clone());
    let outcome = thread::scope(|scope| {
        let trap = relay.trap(&kind.marker(write));
        let writer = scope.spawn(|| kind.write(&table, write));
        eventually(|| trap.has_caught().then_some(()).context("the write did not pass the relay"))?;
        subject.model = subject.model_after(write);
        eventually(|| subject.compare(""))?;
        other_client(subject)?;
        drop(trap);
        anyhow::Ok(writer.join().expect("a write does not panic"))
    })?;
    if Refusal::of(&outcome).is_none_or(|refusal| refusal.is_definite) {
        outcome.context("a committed write is reported as failed")?;
    }
    if subject.cell == Cell::Repeats {
        subject.in_doubt = Some(subject.model_after(write));
    }
    subject.check().with_context(|| format!("after the retry of {write:?}"))
}

/// A token for Ann's prefix reads her data. It neither reads nor changes Bob's.
pub fn token(world: &mut World) -> Result<()> {
    let name = format!("ann-{}", world.rng.draw());
    let rights: String =
        world.snapshot().keys().map(|table| format!(" --allow 'read,write {table}/ann/'")).collect();
    let secret = text(&ebla!(world.rig, "token create {name} {rights}")?["secret"]);
    world.second_event()?;
    world.each("use Ann's token", |subject| {
        let mut ann = subject.clone();
        ann.table.shell.cli = ann.table.shell.cli.with_environment(&[("EBLA_TOKEN", secret.clone())]);
        ann.table.dir += &name;
        if ann.cell == Cell::NoPrefix {
            expect_denial(|| ann.compare("ann/"))?;
        } else {
            patiently(|| ann.compare("ann/"))?;
        }
        for prefix in ["bob/", ""] {
            expect_denial(|| ann.compare(prefix)).with_context(|| format!("read the prefix {prefix:?}"))?;
        }
        expect_denial(|| ann.kind.export(&ann.table).map(drop)).context("export")?;
        let (put, add) =
            (Write::put("bob/latest", &mut ann.rng), Write::add("bob/count", &ann.model, &mut ann.rng));
        for write in [put, add, Write::delete("bob/latest")] {
            expect_denial(|| ann.try_write(&write)).with_context(|| format!("{write:?}"))?;
        }
        subject.check()
    })
}

fn expect_denial(request: impl FnMut() -> Result<()>) -> Result<()> {
    let outcome = patiently(request);
    let Some(refusal) = Refusal::of(&outcome) else { bail!("it was allowed: {outcome:?}") };
    // A token cannot tell a view without a right from one that does not exist.
    ensure!(["PERMISSION_DENIED", "TABLE_NOT_FOUND"].contains(&refusal.reason.as_str()), "{refusal}");
    Ok(())
}
