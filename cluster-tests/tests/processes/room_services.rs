//! What services build on rooms: prefixes, groups, requests, presence, senders and rights, and the order and gaps of
//! messages while leaders change.

use anyhow::{Context as _, Result, bail, ensure};
use ebla_client::{Client, Reason, RoomMessage, RoomSubscriber, RoomSubscription, RoomUpdate};
use ebla_cluster_tests::chat::{Chat, reshape};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::process::Signal;
use ebla_tiers::{DEADLINE, limit, size};
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// A client that subscribes at the first of these servers.
async fn client(endpoints: &[&str]) -> Result<Client> {
    Ok(Client::builder().endpoints(endpoints.iter().copied()).timeout(DEADLINE).connect().await?)
}

async fn at_dev(dev: &Dev, server: usize) -> Result<Client> {
    client(&[&dev.servers[server], &dev.node.address]).await
}

async fn at_each(cluster: &Cluster) -> Result<Vec<Client>> {
    let master = cluster.master_endpoints();
    try_join_all(cluster.servers.iter().map(async |server| client(&[&server.address, &master]).await)).await
}

async fn subscribed(client: &Client, subscription: RoomSubscription) -> Result<RoomSubscriber> {
    let mut subscriber = client.subscriber().await?;
    subscriber.subscribe([subscription]).await?;
    Ok(subscriber)
}

async fn update(subscriber: &mut RoomSubscriber) -> Result<RoomUpdate> {
    Ok(timeout(DEADLINE, subscriber.next_update()).await.context("nothing came")??)
}

async fn message(subscriber: &mut RoomSubscriber) -> Result<RoomMessage> {
    match update(subscriber).await? {
        RoomUpdate::Message(message) => Ok(message),
        other => bail!("{other:?} came instead of a message"),
    }
}

/// Returns the place of the leader among the servers.
fn wait_for_rooms(cluster: &Cluster) -> Result<usize> {
    let tablet = || cluster.cli().list(&["tablet", "list", "ebla.rooms"])?.into_iter().next();
    eventually("the rooms have three copies", DEADLINE, || {
        tablet().is_some_and(|it| it["in_sync"][2].is_u64())
    })?;
    let leader = tablet().context("there is a tablet")?["leader"].clone();
    cluster.ids()?.iter().position(|id| leader == *id).context("it has a leader")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_gets_its_rooms_and_the_changes_of_its_rows() -> Result<()> {
    let dev = Dev::shared()?;
    let (cli, client) = (dev.cli(), at_dev(&dev, 1).await?);
    let _ =
        cli.run(&["table", "create", "lamps", "--publish-changes", "--split-at", "eu/5"]).expect(exit::OK);
    let mut subscriber = subscribed(&client, RoomSubscription::prefix("p/acme/")).await?;
    for (room, delivered) in [("p/acme", 0), ("p/acmes/a", 0), ("p/acme/", 1), ("p/acme/a/b", 1)] {
        ensure!(client.publish(room, "m").await?.delivered == delivered, "{room}");
    }
    ensure!(
        message(&mut subscriber).await?.room == "p/acme/"
            && message(&mut subscriber).await?.room == "p/acme/a/b"
    );

    // Another task joins while this one waits.
    let handle = subscriber.handle();
    let writing = async {
        handle.subscribe([RoomSubscription::prefix("lamps/eu/")]).await?;
        handle.unsubscribe([RoomSubscription::prefix("p/acme/")]).await?;
        ensure!(client.publish("p/acme/a", "late").await?.delivered == 0);
        for key in ["us/1", "eu/1", "eu/9"] {
            let _ = client.set("lamps", key, "on").await?.committed()?;
        }
        Ok(())
    };
    let (first, ()) = tokio::try_join!(message(&mut subscriber), writing)?;
    let rooms = BTreeSet::from([first.room, message(&mut subscriber).await?.room]);
    ensure!(rooms == ["lamps/eu/1".into(), "lamps/eu/9".into()].into(), "{rooms:?}");
    let _ = cli
        .run(&["room", "publish", "lamps/eu/1", "forged"])
        .expect(exit::FAILED)
        .saying(&["only the cluster"]);
    let _ = cli.run(&["room", "subscribe", "--prefix", "lamps"]).expect(exit::USAGE).saying(&["ends with"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_members_of_a_group_share_its_messages_and_answer_requests() -> Result<()> {
    let dev = Dev::shared()?;
    let (client, mut workers) = (at_dev(&dev, 2).await?, Vec::new());
    ensure!(client.request("jobs/a", "?").await.is_err_and(|error| error.reason() == Reason::NoSubscribers));
    for server in [0, 0, 1] {
        workers.push(
            subscribed(&at_dev(&dev, server).await?, RoomSubscription::room("jobs/a").group("g")).await?,
        );
    }
    let mut audit = subscribed(&client, RoomSubscription::prefix("jobs/").group("audit")).await?;
    ensure!(client.who("jobs/a").await?.subscribers == 4);
    for number in 0..30 {
        ensure!(client.publish("jobs/a", number.to_string()).await?.delivered == 2, "one of each group");
        ensure!(message(&mut audit).await?.message == number.to_string());
    }
    let mut taken = BTreeSet::new();
    for worker in &mut workers {
        for _ in 0..10 {
            taken.insert(message(worker).await?.message);
        }
    }
    ensure!(taken.len() == 30);

    // The turns of those that have left go to the one that stays.
    audit.handle().unsubscribe([RoomSubscription::prefix("jobs/").group("audit")]).await?;
    for worker in workers.drain(..2) {
        worker.handle().unsubscribe([RoomSubscription::room("jobs/a").group("g")]).await?;
    }
    let publisher = client.publisher().await?;
    let answering = async {
        for _ in 0..2 {
            let asked = message(&mut workers[0]).await?;
            let room = asked.reply_to.context("it is a request")?;
            ensure!(
                client.publish(room.clone(), [&b"re "[..], &asked.message].concat()).await?.delivered == 1
            );
            ensure!(client.publish(room, "second").await?.delivered == 0);
        }
        Ok(())
    };
    let asking = async {
        Ok([client.request("jobs/a", "1").await?.message, publisher.request("jobs/a", "2").await?.message])
    };
    ensure!(tokio::try_join!(answering, asking)?.1 == ["re 1", "re 2"]);
    let _ =
        dev.cli().run(&["room", "request", "jobs/a", "?", "--timeout", "500ms"]).expect(exit::UNAVAILABLE);
    let _ = dev
        .cli()
        .run(&["room", "request", "jobs/b", "?"])
        .expect(exit::NOT_FOUND)
        .saying(&["no subscribers"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_join_change_and_leave_with_their_server_in_time() -> Result<()> {
    let (most, mut cluster) = (limit(Duration::from_secs(5)), Cluster::start(1, 3)?);
    let (leader, clients) = (wait_for_rooms(&cluster)?, at_each(&cluster).await?);
    let (own, other) = (&clients[leader], (leader + 1) % 3);
    let _early = subscribed(&clients[other], RoomSubscription::room("r").state("early")).await?;
    let mut watcher = subscribed(own, RoomSubscription::room("r").presence()).await?;
    let mut late = subscribed(&clients[(leader + 2) % 3], RoomSubscription::room("r")).await?;
    let RoomUpdate::Joined(joined) = update(&mut watcher).await? else { bail!("no join") };
    late.subscribe([RoomSubscription::room("r").state("away")]).await?;
    ensure!(
        matches!(update(&mut watcher).await?, RoomUpdate::Joined(it) if it.id == joined.id && it.state == "away")
    );
    let listed = cluster.cli().list(&["room", "who", "r", "--list"]).context("they are listed")?;
    ensure!(
        BTreeSet::from_iter(listed.iter().filter_map(|it| it["state"].as_str()))
            == ["", "away", "early"].into()
    );
    drop(late);
    ensure!(matches!(update(&mut watcher).await?, RoomUpdate::Left(it) if it.id == joined.id));

    cluster.servers[other].process().signal(Signal::Stop)?;
    let left = timeout(most, update(&mut watcher)).await??;
    ensure!(matches!(&left, RoomUpdate::Left(it) if it.state == "early"), "{left:?}");
    cluster.servers[other].process().signal(Signal::Cont)?;
    ensure!(matches!(update(&mut watcher).await?, RoomUpdate::Joined(it) if it.state == "early"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_list_of_members_comes_in_pages() -> Result<()> {
    let dev = Dev::shared()?;
    let (client, mut relays) = (at_dev(&dev, 0).await?, tokio::task::JoinSet::new());
    for (server, listeners) in [(0, 1_500), (1, 600), (1, 1)] {
        let (mut relay, rooms) = at_dev(&dev, server).await?.relay();
        rooms.set("crowd".into(), listeners);
        relay.next().await?;
        relays.spawn(async move { while relay.next().await.is_ok() {} });
    }
    ensure!(client.member_page("crowd", None).await?.members.len() == 1_000);
    let ids = Vec::from_iter(client.members("crowd").await?.into_iter().map(|member| member.id));
    ensure!(ids.len() == 2_101 && BTreeSet::from_iter(&ids).len() == ids.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listener_cannot_publish_and_every_message_names_its_sender() -> Result<()> {
    let dev = Dev::start_asking()?;
    let (listener, speaker) = (
        dev.connect_as("ann", &["subscribe acme/a/"]).await?,
        dev.connect_as("bob", &["publish acme/"]).await?,
    );
    let is_denied = |error: anyhow::Error| error.to_string().contains("lacks the right");
    let mut subscriber = subscribed(&listener, RoomSubscription::prefix("acme/a/")).await?;
    ensure!(subscribed(&listener, RoomSubscription::prefix("acme/")).await.is_err_and(is_denied));
    ensure!(subscribed(&speaker, RoomSubscription::room("acme/a/1")).await.is_err_and(is_denied));
    ensure!(speaker.members("acme/a/1").await.is_err_and(|error| is_denied(error.into())));
    ensure!(listener.publish("acme/a/1", "x").await.is_err_and(|error| is_denied(error.into())));
    let answering = async {
        let asked = message(&mut subscriber).await?;
        listener.publish(asked.reply_to.context("it is a request")?, "yes").await?;
        anyhow::Ok(asked.from)
    };
    let (asker, reply) = tokio::try_join!(answering, async { Ok(speaker.request("acme/a/1", "?").await?) })?;
    ensure!((&asker[..], &reply.from[..]) == ("bob", "ann"));
    let long = RoomSubscription::room("acme/a/1").state(vec![0; 1_025]);
    ensure!(subscriber.subscribe([long]).await.is_err_and(|error| error.reason() == Reason::BadRequest));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn splits_and_handovers_keep_all_messages_in_order_and_a_crash_is_told() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let (_, clients) = (wait_for_rooms(&cluster)?, at_each(&cluster).await?);
    let chat = Chat::start(clients.clone(), Duration::from_millis(2)).await?;
    for step in 0..size(4, 20) {
        block_in_place(|| eventually("the rooms are reshaped", DEADLINE, || reshape(&cluster.cli(), step)))?;
    }
    let calm = chat.check().await?;
    ensure!(calm.published > 0 && calm.failed == 0, "{calm:?}");

    let (chat, began) = (Chat::start(clients.clone(), Duration::from_millis(2)).await?, Instant::now());
    let leader = wait_for_rooms(&cluster)?;
    let mut inbox = subscribed(&clients[(leader + 1) % 3], RoomSubscription::room("a")).await?;
    ensure!(
        clients[0].publish("a", "before").await?.delivered == 1
            && message(&mut inbox).await?.message == "before"
    );
    cluster.servers[leader].process().kill()?;
    while clients[(leader + 2) % 3].publish("a", "after").await.is_err() {
        ensure!(began.elapsed() < DEADLINE, "the room has no leader");
    }
    ensure!(matches!(update(&mut inbox).await?, RoomUpdate::Missed { rooms, .. } if rooms == ["a"]));
    ensure!(chat.check().await?.gaps > 0);
    Ok(())
}
