//! Orders of operators for tables, tablets, jobs, servers and the balancer. The fields of a request are the
//! flags of the command. No answer waits until a job has ended or a server is empty.

use super::answers::{Answer, one};
use super::api::Call;
use super::flags;
use super::limits::ORDER_BODY_BYTES_MAX;
use super::trouble::Trouble;
use crate::cli::{CreateTable, DeclareDead, MergeTablets, MoveTablet, SetTable, SplitTablet, TransferLeader};
use crate::cmd::{
    begin_table_change, begun_json, changed_table_json, checked_json, create_request, create_table, dead_ids,
    dead_json, described_json, dropped_json, forgotten_json, id_of, job_json, led_json, paused_json,
    server_json,
};
use crate::output::Notation;
use crate::parse;
use axum::body::Body;
use clap::Args;
use ebla_client::{Client, v1};

impl Call {
    /// The flags of an order, with those in its address.
    ///
    /// # Errors
    /// When one is wrong.
    pub async fn flags<A: Args>(&mut self, body: Body, path: &[&'static str]) -> Result<A, Trouble> {
        self.query.end()?;
        let mut fields = Vec::new();
        for name in path {
            fields.push((*name, self.parameters.next_text()?));
        }
        let body = self.site.bodies().take(body, ORDER_BODY_BYTES_MAX).await?;
        flags::read(&body.bytes, fields).map_err(Trouble::bad_request)
    }

    /// The tablet server that stands in the address, and a client to ask for it.
    async fn server(&mut self) -> Result<(Client, u64), Trouble> {
        let name = parse::server(&self.parameters.next_text()?).map_err(Trouble::bad_request)?;
        self.query.end()?;
        let client = self.client().await?;
        let id = id_of(&client, &name).await?;
        Ok((client, id))
    }
}

/// `ebla table create`.
pub async fn create(mut call: Call, body: Body) -> Answer {
    let wanted: CreateTable = call.flags(body, &[]).await?;
    let request = create_request(&wanted, false)?;
    let admin = call.admin().await?;
    one(described_json(&create_table(&admin, request, wanted.shape.leader_zone.as_deref()).await?))
}

/// `ebla table set`.
pub async fn change(mut call: Call, body: Body) -> Answer {
    let wanted: SetTable = call.flags(body, &["name"]).await?;
    let admin = call.admin().await?;
    let plan = begin_table_change(&admin, &wanted).await?;
    one(changed_table_json(&admin.describe_table(&wanted.name).await?, plan.as_ref()))
}

/// `ebla table drop`.
pub async fn drop_table(mut call: Call) -> Answer {
    let name = call.parameters.next_text()?;
    call.query.end()?;
    call.admin().await?.drop_table(&name).await?;
    one(dropped_json(&name))
}

/// `ebla tablet split`.
pub async fn split(mut call: Call, body: Body) -> Answer {
    let wanted: SplitTablet = call.flags(body, &["id"]).await?;
    let (admin, notation) = (call.admin().await?, Notation::default());
    one(crate::cmd::split(&admin, &wanted, &notation, false).await?.to_json(&notation))
}

/// `ebla tablet merge`.
pub async fn merge(mut call: Call, body: Body) -> Answer {
    let wanted: MergeTablets = call.flags(body, &["id"]).await?;
    let admin = call.admin().await?;
    if wanted.dry_run {
        admin.check_merge(wanted.id, wanted.other).await?;
        return one(checked_json());
    }
    let merge = admin.merge_tablets(wanted.id, wanted.other).await?;
    one(begun_json(merge.job_id, merge.child_tablet_id))
}

/// `ebla tablet move`.
pub async fn move_copy(mut call: Call, body: Body) -> Answer {
    let wanted: MoveTablet = call.flags(body, &["id"]).await?;
    let client = call.client().await?;
    let (from, to) = (id_of(&client, &wanted.from).await?, id_of(&client, &wanted.to).await?);
    if wanted.dry_run {
        client.admin().check_move(wanted.id, from, to).await?;
        return one(checked_json());
    }
    one(begun_json(client.admin().move_tablet(wanted.id, from, to).await?, wanted.id))
}

/// `ebla tablet transfer-leader`.
pub async fn transfer(mut call: Call, body: Body) -> Answer {
    let wanted: TransferLeader = call.flags(body, &["id"]).await?;
    let client = call.client().await?;
    let to = id_of(&client, &wanted.to).await?;
    one(led_json(&client.admin().transfer_leader(wanted.id, to).await?))
}

/// `ebla job cancel`.
pub async fn cancel(mut call: Call) -> Answer {
    let id = call.parameters.next_id()?;
    call.query.end()?;
    one(job_json(&call.admin().await?.cancel_job(id).await?))
}

/// `ebla server drain`, `decommission` and `activate`.
pub async fn set_duty(mut call: Call, duty: v1::ServerDuty) -> Answer {
    let (client, id) = call.server().await?;
    one(server_json(&client.admin().set_server_duty(id, duty).await?))
}

/// `ebla server forget`.
pub async fn forget(mut call: Call) -> Answer {
    let (client, id) = call.server().await?;
    one(forgotten_json(id, &client.admin().forget_server_with_costs(id).await?))
}

/// `ebla server declare-dead`.
pub async fn declare_dead(mut call: Call, body: Body) -> Answer {
    let wanted: DeclareDead = call.flags(body, &["server"]).await?;
    let client = call.client().await?;
    let ids = dead_ids(&client, &wanted).await?;
    let response = match wanted.dry_run {
        true => client.admin().plan_declare_dead(ids.clone()).await?,
        false => client.admin().declare_dead(ids.clone()).await?,
    };
    one(dead_json(&ids, &response, &wanted))
}

/// `ebla balancer pause` and `resume`.
pub async fn pause(call: Call, paused: bool) -> Answer {
    call.query.end()?;
    one(paused_json(call.admin().await?.pause_balancer(paused).await?))
}
