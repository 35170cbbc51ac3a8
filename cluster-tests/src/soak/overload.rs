//! The load of a greedy token, beside a quiet one.

use super::driver::Driver;
use super::limits::OVERLOADS_PER_S;
use super::tables::shorten_retention;
use crate::tenants::Tenants;
use anyhow::Result;
use tokio::task::spawn_blocking;

/// Overloads the cluster for some seconds at a time. The quiet token and the other loads must not fail meanwhile.
pub async fn greedy(driver: Driver) -> Result<()> {
    let cli = driver.cli.clone();
    let create = move || -> Result<Tenants> {
        let tenants = Tenants::create(&cli)?;
        tenants.tables().into_iter().try_for_each(|table| shorten_retention(&cli, table))?;
        Ok(tenants)
    };
    let tenants = spawn_blocking(create).await??;
    let step = async |_: usize| -> Result<usize> {
        let tenants = tenants.clone();
        Ok(usize::try_from(spawn_blocking(move || tenants.contend()).await??)?)
    };
    driver.repeat(OVERLOADS_PER_S, step).await;
    Ok(())
}
