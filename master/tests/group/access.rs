//! Masters that ask for tokens: they know each other by a secret, and others by access tokens.

use super::{FakeServer, Group, eventually, reason};
use ebla_proto::access::{Credential, Mode};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::access_service_client::AccessServiceClient;
use ebla_proto::v1::admin_service_client::AdminServiceClient;

const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// How a master answers a call that needs `operate` everywhere. One that does not lead says so.
async fn asked(group: &Group, id: u64, token: &str) -> Option<Reason> {
    let mut admin = AdminServiceClient::new(group.line(id, &Credential::new(token).unwrap()).await);
    let answer = admin.get_status(v1::GetStatusRequest {}).await;
    answer.err().map(|status| ApiError::from_status(&status).reason)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_master_knows_the_tokens_of_the_group() {
    let mut group = Group::new(3);
    group.secret = Some(SECRET);
    group.start_all().await;
    let leader = group.leader().await;
    let admin = Credential::new(SECRET).unwrap();
    let mut tokens = AccessServiceClient::new(group.line(leader, &admin).await);
    let create = |name: &str, right: &str| v1::CreateTokenRequest {
        name: name.to_owned(),
        rights: vec![right.to_owned()],
        ttl_ms: 0,
        certificate: false,
        limits: None,
        provider: None,
    };
    let operator = tokens.create_token(create("operator", "operate")).await.unwrap().into_inner();
    assert!(operator.unconfirmed_server_ids.is_empty());
    let reader = tokens.create_token(create("reader", "read orders")).await.unwrap().into_inner().secret;
    assert_eq!(reason(tokens.create_token(create("reader", "read orders")).await), Reason::BadRequest);
    assert_eq!(reason(tokens.create_token(create("other", "reed orders")).await), Reason::BadRequest);

    for id in [1, 2, 3] {
        let expected = (id != leader).then_some(Reason::NotLeader);
        eventually("a known token", async || {
            (asked(&group, id, &operator.secret).await == expected).then_some(())
        })
        .await;
        assert_eq!(asked(&group, id, &reader).await, Some(Reason::PermissionDenied));
    }
    let name = "operator".to_owned();
    let rotate = v1::RotateTokenRequest { name: name.clone(), former_ttl_ms: 0 };
    let rotated = tokens.rotate_token(rotate).await.unwrap().into_inner().secret;
    assert_eq!(asked(&group, leader, &rotated).await, None);
    assert_eq!(asked(&group, leader, &operator.secret).await, Some(Reason::Unauthenticated));
    tokens.revoke_token(v1::RevokeTokenRequest { name }).await.unwrap();

    group.stop_all().await;
    group.start_all().await;
    let leader = group.leader().await;
    assert_eq!(asked(&group, leader, &rotated).await, Some(Reason::Unauthenticated));
    assert_eq!(asked(&group, leader, &reader).await, Some(Reason::PermissionDenied));
    let mut tokens = AccessServiceClient::new(group.line(leader, &admin).await);
    let left = tokens.list_tokens(v1::ListTokensRequest {}).await.unwrap().into_inner().tokens;
    assert_eq!(left.len(), 1);
    assert_eq!((left[0].name.as_str(), &left[0].rights[..]), ("reader", &["read orders".to_owned()][..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_change_of_tokens_waits_for_connected_servers() {
    let mut group = Group::new(1);
    group.auth = Mode::Optional;
    group.start_all().await;
    let server = FakeServer::new(&group.peers, 1);
    let id = server.registered().await;
    let mut tokens = AccessServiceClient::new(group.line(1, &Credential::default()).await);
    let (name, rights) = ("t".to_owned(), vec!["read".to_owned()]);
    let request = v1::CreateTokenRequest { name, rights, ..v1::CreateTokenRequest::default() };
    let created = tokens.create_token(request).await.unwrap().into_inner();
    assert!(created.unconfirmed_server_ids.is_empty());
    assert!(server.remembered().access_version > 0);
    drop(server);
    eventually("a session that ended", async || {
        let rotate = v1::RotateTokenRequest { name: "t".into(), former_ttl_ms: 0 };
        let rotated = tokens.rotate_token(rotate).await.unwrap().into_inner();
        (rotated.unconfirmed_server_ids == [id]).then_some(())
    })
    .await;
}
