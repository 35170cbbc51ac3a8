//! Shared by tests of this crate: a server with its files, and without threads and connections.

use crate::copies::recovery::{self, Opened};
use crate::host::config::Config;
use crate::request::Node;
use crate::server::make_node;
use crate::storage::clock::Clock;
use crate::tablet::pipeline::{
    Offer, Quota, Requests, Sequencer, SequencerHandle, SequencerParts, Sequencers,
};
use crate::tablet::routes::RouteCache;
use crate::tablet::tablets::{Directory, TabletHandle};
use crossbeam::channel::{self, Receiver};
use ebla_kernel::ids::AccessTokenId;
use ebla_kernel::meta::{AccessToken, AccessTokens, ClusterId, TokenLimits};
use ebla_proto::access::{Mode, Secret, wire};
use ebla_proto::v1;
use ebla_tls::Transport;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The settings of a server that has its files in `dir`.
pub(crate) fn settings(dir: &Path) -> Config {
    Config::new(Vec::new(), "127.0.0.1:0".to_owned(), dir.to_owned())
}

/// Opens a server. Nobody takes what it gives to its sequencer.
pub(crate) fn open_server(dir: &Path) -> (Opened, Node) {
    open_server_with(&settings(dir), SequencerHandle::new(channel::unbounded().0, channel::unbounded().0))
}

/// Opens a server whose sequencer the test takes the place of.
pub(crate) fn open_server_with(settings: &Config, sequencer: SequencerHandle) -> (Opened, Node) {
    let opened = recovery::open(settings).unwrap();
    let (clock, _) = Clock::new(Arc::clone(&opened.registry), opened.hlc_bound);
    let node =
        make_node(settings, &opened, Arc::new(clock), Transport::default(), Sequencers::new(vec![sequencer]));
    (opened, node)
}

/// Opens a server whose sequencer has no thread, and gives what that hands to the log on disk. Its other messages
/// have no receiver.
pub(crate) fn open_sequencing_server(settings: &Config) -> (Opened, Node, Sequencer, Receiver<Offer>) {
    let (requests, asked) = channel::unbounded();
    let (control, told) = channel::unbounded();
    let handle = SequencerHandle::new(requests, control);
    let sent = handle.sent.clone();
    let (opened, node) = open_server_with(settings, handle);
    let (log, groups) = channel::unbounded();
    let sequencer = Sequencer::new(SequencerParts {
        requests: asked,
        control: told,
        sent,
        log,
        memory_log: channel::unbounded().0,
        orders: channel::unbounded().0,
        cuts: channel::unbounded().0,
        outbox: Arc::default(),
        outward: mpsc::unbounded_channel().0,
        clock: Arc::clone(&node.clock),
        leases: Arc::clone(&node.leases),
        peers: Arc::clone(&node.peers),
        tokens: Quota::new(usize::MAX, 1),
        group_bytes_max: settings.memory.group_bytes(1),
    });
    (opened, node, sequencer, groups)
}

/// A server that asks for tokens and has heard of no table, the secret of a token with one right, and the
/// sequencer's end.
pub(crate) fn open_asking_server(
    dir: &Path,
    right: &str,
    limits: TokenLimits,
) -> (Arc<Node>, String, Receiver<Requests>) {
    let (requests, asked) = channel::unbounded();
    let sequencer = SequencerHandle::new(requests, channel::unbounded().0);
    let settings = Config { auth: Mode::Required, ..settings(dir) };
    let (_opened, node) = open_server_with(&settings, sequencer);
    node.clock.hear(None);
    let (cluster, id) = (ClusterId(1), AccessTokenId(1));
    let secret = Secret::new(cluster, id, [1; 32]);
    let token = AccessToken {
        id,
        name: "t".to_owned(),
        grants: wire::grants(&[right.to_owned()]).unwrap(),
        secret: Some(secret.hash()),
        former: None,
        expires_ms: None,
        created_ms: 1,
        limits,
        issuer: None,
    };
    node.access.gate.take(Some(cluster), &AccessTokens::from_parts(vec![token], id, 1), Vec::new());
    (Arc::new(node), secret.to_string(), asked)
}

/// Gives a server these copies.
pub(crate) fn set_copies(node: &Node, copies: &[&Arc<TabletHandle>]) {
    let mut directory = Directory::default();
    copies.iter().for_each(|copy| directory.insert(Arc::clone(copy)));
    node.directory.store(Arc::new(directory));
}

/// Gives a cache of routes a whole map, as version 1.
pub(crate) fn set_routes(cache: &RouteCache, map: v1::RouteMap) {
    let routes = Some(v1::RouteMap { version: 1, ..map });
    assert!(cache.take(v1::WatchRoutesResponse { full: true, routes, ..Default::default() }));
}
