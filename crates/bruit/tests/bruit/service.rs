//! Service discovery on real sockets. The submodules test its guarantees in the simulator.
#![cfg(feature = "service")]

mod availability;
mod catalog;
mod descriptions;
mod instances;
mod simulated;

use crate::nodes::{named, on_reserved_port};
use crate::wait::TIMEOUT;
use bruit::service::{
    InvalidService, MAX_SERVICES_PER_NODE, Resolved, Service, ServiceError, ServiceWatch, Status,
};
use bruit::{Membership, Node, StartError, StateConfig};
use std::time::Duration;
use tokio::time::timeout;

fn web() -> Service {
    Service::new("web", 8080).unwrap()
}

async fn next(watch: &mut ServiceWatch) -> Option<Result<Resolved, ServiceError>> {
    timeout(TIMEOUT, watch.next()).await.expect("the watch reports a change")
}

/// Waits until the watch reports a current list with exactly these nodes.
async fn wait_for(watch: &mut ServiceWatch, nodes: &[&str]) {
    let matches = |list: Resolved| {
        !list.is_stale() && list.instances().iter().map(|it| it.node()).eq(nodes.iter().copied())
    };
    while !next(watch).await.expect("the node is running").is_ok_and(matches) {}
}

#[tokio::test]
async fn watch_follows_registrations_status_changes_and_leaves() {
    let one =
        on_reserved_port("one").service(web().with_tag("v", "2").unwrap()).start().await.unwrap();
    let seed = one.local_addr().to_string();
    let two = named("two").state(StateConfig::default()).seeds([seed]).start().await.unwrap();
    let (mut services, mut watch) = (two.services(), two.services().watch("WEB"));
    let first = next(&mut watch).await.unwrap().unwrap();
    let [instance] = first.instances() else { panic!("the first list is complete: {first:?}") };
    assert_eq!(
        (instance.address(), instance.port(), instance.tags().get("v")),
        (one.local_addr().ip(), 8080, Some("2"))
    );
    timeout(TIMEOUT, services.changed()).await.unwrap().unwrap();
    assert_eq!(services.catalog().unwrap().node_address("ONE"), Some(one.local_addr().ip()));

    services.register(web()).await.unwrap();
    assert_eq!(
        services.resolve("web").unwrap().instances().len(),
        2,
        "a node reads its own writes"
    );
    one.services()
        .register(web().with_status(Status::Failing).with_reason("HTTP 503"))
        .await
        .unwrap();
    wait_for(&mut watch, &["two"]).await;
    assert_eq!(services.catalog().unwrap().instances("web")[0].reason(), Some("HTTP 503"));
    one.services().register(web()).await.unwrap();
    assert_eq!(
        (services.deregister("Web").await, services.deregister("web").await),
        (Ok(true), Ok(false))
    );
    wait_for(&mut watch, &["one"]).await;
    one.leave().await.unwrap();
    wait_for(&mut watch, &[]).await;

    two.stop().await;
    assert_eq!(next(&mut watch).await, None);
    assert_eq!(
        (services.catalog().err(), services.register(web()).await),
        (Some(ServiceError::Stopped), Err(ServiceError::Stopped))
    );
}

#[tokio::test]
async fn node_is_not_synced_while_its_seed_is_silent() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let node = Node::bind("127.0.0.1:0")
        .service(web())
        .seeds([silent.local_addr().unwrap().to_string()])
        .start()
        .await
        .unwrap();
    node.services().register(web().with_status(Status::Draining)).await.unwrap();
    assert_eq!(node.services().resolve("web"), Err(ServiceError::NotSynced));
}

#[tokio::test]
async fn unsupported_nodes_refuse_with_the_reason() {
    let partial = || Node::bind("127.0.0.1:0").membership(Membership::Partial);
    assert!(matches!(partial().service(web()).start().await, Err(StartError::Partial(_))));
    for (builder, error) in [
        (partial().services_stale_for(Duration::ZERO), ServiceError::PartialMembership),
        (Node::bind("127.0.0.1:0"), ServiceError::Disabled),
    ] {
        let node = builder.start().await.unwrap();
        assert_eq!(node.services().register(web()).await, Err(error.clone()));
        let mut watch = node.services().watch("web");
        assert_eq!((next(&mut watch).await, next(&mut watch).await), (Some(Err(error)), None));
    }
    let services = (0..=MAX_SERVICES_PER_NODE).map(|i| Service::new(&format!("s{i}"), 80).unwrap());
    let crowded =
        services.fold(Node::bind("127.0.0.1:0"), |builder, service| builder.service(service));
    assert!(matches!(
        crowded.start().await,
        Err(StartError::Service(ServiceError::TooManyServices))
    ));
}

#[test]
fn invalid_services_are_refused() {
    for name in ["", ".a", "_a", "a/b", "-a", "a-", "wéb", " web", &"a".repeat(64)] {
        assert_eq!(Service::new(name, 80), Err(InvalidService::Name(name.into())));
    }
    assert_eq!(Service::new("web", 0), Err(InvalidService::Port));
    for (key, value) in [("", "v"), ("a=b", "v"), ("k", "a\nb")] {
        assert_eq!(web().with_tag(key, value), Err(InvalidService::Tag(key.into())));
    }
    assert_eq!(web().with_tag("k", "v".repeat(8192)), Err(InvalidService::TagsTooLarge(8193)));
    assert_eq!(Service::verbatim("a\n", "a", 0), Err(InvalidService::Text("a\n".into())));
}
