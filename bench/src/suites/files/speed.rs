//! Puts, gets and lists. The servers take turns, and each finishes its background work before the next turn.

use super::s3::Connection;
use super::server::{NAMES, Server};
use super::{Args, LARGE_BYTES, MIB, PAIRS, SMALL_BYTES, Section, print_head, print_row};
use crate::closed_loop::Measured;
use crate::suites::sql::median;
use anyhow::Result;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

struct Workload {
    count: usize,
    size: usize,
    clients: [usize; 2],
    /// What one file counts in the table.
    weight: f64,
}

pub async fn large(args: &Args) -> Result<()> {
    let (servers, count) = (Server::start_all(args).await?, args.large_files as usize);
    print_head(&format!("{count} files of 32 MiB, MiB/s"), NAMES);
    let weight = (LARGE_BYTES / MIB) as f64;
    let workload = Workload { count, size: LARGE_BYTES, clients: [1, 4], weight };
    workload.put(&servers)?;
    workload.get(&servers, args.turn())
}

/// The sections `small` and `list`, which share their files.
pub async fn small(args: &Args) -> Result<()> {
    let (servers, count) = (Server::start_all(args).await?, args.files as usize);
    print_head(&format!("{count} files of 4 KiB, files/s"), NAMES);
    let workload = Workload { count, size: SMALL_BYTES, clients: [1, 16], weight: 1.0 };
    if args.wants(Section::Small) {
        workload.put(&servers)?;
        workload.get(&servers, args.turn())?;
    } else {
        workload.prepare(&servers, Connection::put)?;
    }
    if args.wants(Section::List) {
        compare("list, pages of 1,000", servers.len(), count as f64, |side, _| {
            turn(&servers[side], 1, 0..usize::MAX, args.turn(), |s3, _| s3.list(count))
        })?;
    }
    Ok(())
}

impl Workload {
    /// Each turn puts an equal share of the files.
    fn put(&self, servers: &[Server]) -> Result<()> {
        let first = |share| self.count * share / (self.clients.len() * PAIRS);
        for (row, clients) in self.clients.into_iter().enumerate() {
            compare(&format!("put, {clients} at once"), servers.len(), self.weight, |side, pair| {
                let share = row * PAIRS + pair;
                let numbers = first(share)..first(share + 1);
                turn(&servers[side], clients, numbers, Duration::MAX, |s3, number| s3.put(number, self.size))
            })?;
        }
        Ok(())
    }

    /// Reads in a circle, so the next file is always the one that has been unused for longest.
    fn get(&self, servers: &[Server], time: Duration) -> Result<()> {
        self.prepare(servers, Connection::get)?;
        let get = |s3: &mut Connection, number| s3.get(number % self.count, self.size);
        let mut next = [0; 2];
        for clients in self.clients {
            compare(&format!("get, {clients} at once"), servers.len(), self.weight, |side, _| {
                let measured = turn(&servers[side], clients, next[side]..usize::MAX, time, get)?;
                next[side] += usize::try_from(measured.count)?;
                Ok(measured)
            })?;
        }
        Ok(())
    }

    /// One call for each file, which is not measured.
    fn prepare(
        &self,
        servers: &[Server],
        call: fn(&mut Connection, usize, usize) -> Result<()>,
    ) -> Result<()> {
        for server in servers {
            turn(server, self.clients[1], 0..self.count, Duration::MAX, |s3, number| {
                call(s3, number, self.size)
            })?;
        }
        Ok(())
    }
}

/// Prints the median pair of turns. `measure` gets the numbers of the server and of the pair.
fn compare(
    what: &str,
    sides: usize,
    weight: f64,
    mut measure: impl FnMut(usize, usize) -> Result<Measured>,
) -> Result<()> {
    // Without MinIO, the ratio is Ebla's own rate.
    let mut pairs = vec![[1.0; 2]; PAIRS];
    for (pair, rates) in pairs.iter_mut().enumerate() {
        for side in (0..sides).map(|side| (side + pair) % sides) {
            rates[side] = measure(side, pair)?.per_second() * weight;
        }
    }
    let mut rates = median(pairs);
    rates[sides..].fill(f64::NAN);
    print_row(what, rates, 0);
    Ok(())
}

/// A closed loop that ends with the numbers or the time. The last calls count in full, because a turn may have few.
fn turn(
    server: &Server,
    clients: usize,
    numbers: Range<usize>,
    time: Duration,
    call: impl Fn(&mut Connection, usize) -> Result<()> + Sync,
) -> Result<Measured> {
    let connections = (0..clients).map(|_| server.s3.connect()).collect::<Result<Vec<_>>>()?;
    let (next, began) = (AtomicUsize::new(numbers.start), Instant::now());
    let caller = |mut s3| {
        std::iter::from_fn(|| (began.elapsed() < time).then(|| next.fetch_add(1, Ordering::Relaxed)))
            .take_while(|number| numbers.contains(number))
            .try_fold(0, |count, number| call(&mut s3, number).map(|()| count + 1))
    };
    let count = thread::scope(|scope| {
        let threads: Vec<_> = connections.into_iter().map(|s3| scope.spawn(move || caller(s3))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a caller does not panic")).sum::<Result<u64>>()
    })?;
    let measured = Measured::whole(count, began.elapsed());
    server.settle()?;
    Ok(measured)
}
