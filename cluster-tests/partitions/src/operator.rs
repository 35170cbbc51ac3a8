//! An operator who hands leaderships over, splits and merges while everything goes wrong.

use crate::clients::{BANK, LISTS, REGISTERS, TABLETS};
use crate::judge::{ACCOUNTS, rows};
use ebla_client::{Admin, v1};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::time::Duration;
use tokio::time::sleep;

/// Most tablets that a table is split into.
const TABLETS_MAX: usize = 9;

/// Works until it is cancelled; true is sent when tablets were merged, or may have been.
pub async fn work(admin: Admin, seed: u64, merges: tokio::sync::watch::Sender<bool>) {
    let mut rng = StdRng::seed_from_u64(seed);
    loop {
        sleep(Duration::from_secs_f64(rng.random_range(0.2..1.6))).await;
        let table = [REGISTERS, REGISTERS, BANK, LISTS[0], LISTS[1]][rng.random_range(0..5)];
        let Ok(listed) = admin.list_tablets(table).await.map(|listed| listed.tablets) else { continue };
        let mut tablets: Vec<v1::Tablet> = listed.into_iter().filter_map(|summary| summary.tablet).collect();
        tablets.sort_by(|a, b| a.start.cmp(&b.start));
        if tablets.is_empty() {
            continue;
        }
        let at = rng.random_range(0..tablets.len());
        let tablet = &tablets[at];
        // What the cluster refuses at such a time is no fault.
        match rng.random_range(0..4) {
            0 if tablets.len() < TABLETS_MAX => {
                let key = split_key(table, &mut rng);
                let holds_key = |tablet: &&v1::Tablet| {
                    tablet.start < key.as_bytes()
                        && (tablet.end.is_empty() || key.as_bytes() < &tablet.end[..])
                };
                if let Some(tablet) = tablets.iter().find(holds_key) {
                    let _ = admin.split_tablet(tablet.id, vec![key.into()]).await;
                }
            }
            0 | 1 if at + 1 < tablets.len() => {
                let _ = merges.send(true);
                let _ = admin.merge_tablets(tablet.id, tablets[at + 1].id).await;
            }
            _ => {
                let others = tablet.replicas.iter().filter(|copy| copy.server_id != tablet.leader_server_id);
                let others: Vec<u64> = others.map(|copy| copy.server_id).collect();
                let Some(to) = others.get(rng.random_range(0..others.len().max(1))) else { continue };
                let _ = admin.transfer_leader(tablet.id, *to).await;
            }
        }
    }
}

fn split_key(table: &str, rng: &mut StdRng) -> String {
    if table == BANK {
        return format!("z/{}", rng.random_range(0..ACCOUNTS));
    }
    let first = TABLETS[rng.random_range(0..TABLETS.len())];
    let row = [rows::WEAK, 'p', rows::STRONG, rows::ANY][rng.random_range(0..4)];
    format!("{first}/{row}")
}
