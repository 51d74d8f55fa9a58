//! Membership and events of the default stack.

use crate::nodes::{join, named, on_reserved_port, start};
use crate::ports;
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, next_event, restart};
use bruit::{
    CallError, Coverage, Event, Events, Filter, JoinError, Member, Node, StartError, Status,
};
use std::time::Duration;
use tokio::time::timeout;

fn if_named(name: &str, member: &Member) -> Option<Member> {
    (member.record.name() == name).then(|| member.clone())
}

async fn up(events: &mut Events<Event>, name: &str) -> Member {
    next_event(events, |e| if let Event::Up(m) = e { if_named(name, m) } else { None }).await
}

async fn down(events: &mut Events<Event>, name: &str) -> Member {
    next_event(events, |e| if let Event::Down(m) = e { if_named(name, m) } else { None }).await
}

async fn delivered(events: &mut Events<Event>) -> (String, Vec<u8>) {
    next_event(events, |e| {
        if let Event::Delivered(d) = e {
            Some((d.name.to_string(), d.payload.to_vec()))
        } else {
            None
        }
    })
    .await
}

/// Starts `a` and `b`, and joins them. Returns them with the events of `a` from before the join.
async fn pair() -> (Node, Node, Events<Event>) {
    let a = start("a").await;
    let b = start("b").await;
    let events = a.events();
    join(&b, &a).await;
    (a, b, events)
}

#[tokio::test]
async fn nodes_join_and_deliver_events() {
    let (a, b) = (start("a").await, start("b").await);
    let (mut at_a, mut at_b) = (a.events(), b.events());
    join(&b, &a).await;
    up(&mut at_a, "b").await;
    assert_eq!(b.members().await.unwrap().len(), 2);
    assert_eq!(b.member("a").await.unwrap().unwrap().record.addresses(), a.advertised());
    b.event("deploy", b"v2").await.unwrap();
    assert_eq!(delivered(&mut at_a).await, ("deploy".into(), b"v2".to_vec()));
    assert_eq!(delivered(&mut at_b).await, ("deploy".into(), b"v2".to_vec()));
}

#[test]
fn seeds_are_joined_in_the_background_and_may_include_the_node_itself() {
    in_simulation(async || {
        let a = start("a").await;
        let mut events = a.events();
        let at = a.local_addr().to_string();
        let b = named("b")
            .seeds([at.clone(), format!("{}:1", a.local_addr().ip())])
            .start()
            .await
            .unwrap();
        up(&mut events, "b").await;
        a.stop().await;
        let a = Node::bind(&at)
            .name("a")
            .seeds([at.clone(), b.local_addr().to_string()])
            .start()
            .await
            .unwrap();
        let mut events = b.events();
        next_event(&mut events, |e| {
            if let Event::Up(m) | Event::Changed(m) = e { if_named("a", m) } else { None }
        })
        .await;
        assert!(a.is_running());
    });
}

/// A join tries every given address and names each one that failed, even if the node already has
/// peers.
#[test]
fn join_result_covers_exactly_the_given_seeds() {
    in_simulation(async || {
        let (a, b) = (start("a").await, start("b").await);
        join(&b, &a).await;
        let unreachable: Vec<String> =
            (1..=8).map(|port| format!("{}:{port}", a.local_addr().ip())).collect();
        for _ in 0..4 {
            let failed = timeout(TIMEOUT, b.join(&unreachable))
                .await
                .expect("timed out")
                .expect_err("no seed is listening");
            assert!(
                unreachable
                    .iter()
                    .all(|at| failed.to_string().contains(&format!("{at} (refused)"))),
                "{failed}"
            );
            timeout(TIMEOUT, join(&b, &a)).await.expect("timed out");
        }
        let mixed =
            [unreachable[0].clone(), "no.such.host.invalid:1".into(), a.local_addr().to_string()];
        b.join(&mixed).await.expect("one seed is reachable");
        let failed = b.join(&mixed[..2]).await.expect_err("no seed is reachable").to_string();
        assert!(mixed[..2].iter().all(|seed| failed.contains(seed)), "{failed}");
    });
}

#[test]
fn join_fails_on_a_leaving_node() {
    in_simulation(async || {
        let (a, b) = (start("a").await, start("b").await);
        join(&b, &a).await;
        b.handle().command(|stack, cx| stack.leave(cx)).await.unwrap();
        assert!(
            timeout(TIMEOUT, b.join([a.local_addr().to_string()]))
                .await
                .expect("timed out")
                .is_err()
        );
    });
}

#[tokio::test]
async fn failed_seeds_are_reported_with_name_and_address() {
    let at = ports::address();
    let port = at.rsplit(':').next().unwrap();
    let (seed, lost) = (format!("localhost:{port}"), format!("no.such.host.invalid:{port}"));
    let (node, mut events) =
        named("a").seeds([&seed, &lost]).start_with(|node| node.events()).await.unwrap();
    let mut contact = None;
    let mut unresolved = false;
    while contact.is_none() || !unresolved {
        match timeout(TIMEOUT, events.next())
            .await
            .expect("timed out")
            .expect("the node is running")
        {
            Event::JoinFailed { contact: of, .. } => contact = Some(of),
            Event::SeedUnresolved { seed, why } => unresolved = *seed == *lost && !why.is_empty(),
            _ => {}
        }
    }
    let contact = node.contact(contact.unwrap()).await.unwrap().expect("known");
    assert_eq!(
        (contact.address.port().to_string().as_str(), contact.seed.as_deref()),
        (port, Some(&*seed))
    );
}

/// A ping returns the round-trip time of a live member, and `None` for a stopped one.
#[test]
fn a_member_can_be_pinged() {
    in_simulation(async || {
        let (a, b, mut events) = pair().await;
        up(&mut events, "b").await;
        assert!(a.ping("b").await.unwrap().is_some_and(|rtt| rtt < TIMEOUT));
        b.stop().await;
        assert_eq!(a.ping("b").await.unwrap(), None);
        assert!(a.ping("a").await.is_err() && a.ping("unknown").await.is_err());
    });
}

#[test]
fn filtered_event_reaches_only_matching_members() {
    in_simulation(async || {
        let (a, b, c) = (start("a").await, start("b").await, start("c").await);
        join(&b, &a).await;
        join(&c, &a).await;
        let (mut at_a, mut at_c) = (a.events(), c.events());
        c.set_tags([("role", "web")]).await.unwrap();
        next_event(&mut at_a, |e| if let Event::Changed(m) = e { if_named("c", m) } else { None })
            .await;
        assert_eq!(a.member("c").await.unwrap().unwrap().record.tags().get("role"), Some("web"));
        a.event_to(Filter::parse(["role=w*"]).unwrap(), "reload", b"").await.unwrap();
        a.event("all", b"").await.unwrap();
        assert_eq!(delivered(&mut at_c).await.0, "reload");
        assert_eq!(delivered(&mut at_a).await.0, "all", "the sender does not match the filter");
    });
}

#[tokio::test]
async fn crash_and_restart_are_detected() {
    let a = start("a").await;
    let b = on_reserved_port("b").start().await.unwrap();
    let mut events = a.events();
    join(&b, &a).await;
    let before = up(&mut events, "b").await;
    let at = b.local_addr().to_string();
    b.stop().await;
    down(&mut events, "b").await;
    let b = restart(|| Node::bind(&at).name("b")).await;
    join(&b, &a).await;
    let after = up(&mut events, "b").await;
    assert_ne!(before.record.session(), after.record.session());
    assert!(after.incarnation > before.incarnation);
}

#[test]
fn dropping_the_last_handle_stops_the_node() {
    in_simulation(async || {
        let (_a, b, mut events) = pair().await;
        up(&mut events, "b").await;
        drop(b.clone());
        assert!(b.is_running());
        drop(b);
        down(&mut events, "b").await;
    });
}

#[test]
fn graceful_leave_is_reported_as_left() {
    in_simulation(async || {
        let (_a, b, mut events) = pair().await;
        b.leave().await.unwrap();
        assert!(!b.is_running());
        let left = next_event(&mut events, |e| match e {
            Event::Left(m) => if_named("b", m),
            Event::Down(m) => panic!("{} is down", m.record.name()),
            _ => None,
        });
        assert_eq!(left.await.status, Status::Left);
        assert!(matches!(b.event("late", b"").await, Err(CallError::Stopped(_))));
    });
}

#[test]
fn force_leave_prunes_a_failed_member() {
    in_simulation(async || {
        let (a, b, mut events) = pair().await;
        b.stop().await;
        down(&mut events, "b").await;
        a.force_leave("b", true).await.unwrap();
        assert!(a.member("b").await.unwrap().is_none());
        let error = a.force_leave("unknown", false).await.unwrap_err();
        assert!(error.to_string().contains("\"unknown\""), "{error}");
    });
}

#[test]
fn duplicate_name_fails_the_join() {
    in_simulation(async || {
        let (a, b, duplicate) = (start("a").await, start("b").await, start("b").await);
        join(&b, &a).await;
        let error = duplicate.join([a.local_addr().to_string()]).await.unwrap_err();
        assert!(matches!(error, JoinError::NameTaken { .. }), "{error:?}");
        assert!(
            error.to_string().contains("\"b\"") && error.to_string().contains("another name"),
            "{error}"
        );
        assert_eq!(
            a.member("b").await.unwrap().unwrap().record.addresses(),
            b.advertised(),
            "the first node keeps the name"
        );
    });
}

#[tokio::test]
async fn an_unreachable_seed_is_named() {
    let a = start("a").await;
    let at = ports::address();
    let error = timeout(TIMEOUT, a.join([at.clone()])).await.expect("timed out").unwrap_err();
    assert!(error.to_string().contains(&at) && error.to_string().contains("check that"), "{error}");
    let error = a.join(["no.such.host.invalid:1"]).await.unwrap_err();
    assert!(error.to_string().contains("no.such.host.invalid:1"), "{error}");
}

#[tokio::test]
async fn errors_name_the_value_and_the_remedy() {
    let a = start("a").await;
    let error = a.set_tags([("k", "v".repeat(600))]).await.unwrap_err();
    assert!(error.to_string().contains("shorten them to at most 512"), "{error}");
    let error = a.event("big", [0; 10_000]).await.unwrap_err();
    assert!(error.to_string().contains("the limit is 512"), "{error}");
    let error = Node::bind(a.local_addr().to_string()).start().await.unwrap_err();
    assert!(matches!(error, StartError::InUse { .. }), "{error:?}");
    let error = Node::bind("127.0.0.1:0").name("x".repeat(200)).start().await.unwrap_err();
    assert!(error.to_string().contains("200 bytes"), "{error}");
}

#[test]
fn nodes_with_different_labels_cannot_join() {
    in_simulation(async || {
        let (a, b) = (start("a").await, start("b").await);
        let c = named("c").label("other").start().await.unwrap();
        join(&b, &a).await;
        assert!(
            timeout(TIMEOUT, c.join([a.local_addr().to_string()]))
                .await
                .expect("timed out")
                .is_err()
        );
        assert_eq!(a.members().await.unwrap().len(), 2);
        assert!(a.counters().await.unwrap().rejections() > 0);
    });
}

#[tokio::test]
#[ignore = "needs IPv6"]
async fn nodes_join_over_ipv6() {
    let a = Node::bind("[::1]:0").name("a").start().await.unwrap();
    let b = Node::bind("[::1]:0").name("b").start().await.unwrap();
    let mut events = a.events();
    join(&b, &a).await;
    up(&mut events, "b").await;
}

#[test]
fn event_wait_reports_covered_and_missing_members() {
    in_simulation(async || {
        let a = start("a").await;
        let mut at_a = a.events();
        let others = [start("b").await, start("c").await];
        for node in &others {
            join(node, &a).await;
            up(&mut at_a, node.name()).await;
        }
        let all = a.event_wait(Filter::all(), "leader", "a", Coverage::All, TIMEOUT).await.unwrap();
        assert!(
            all.met && (all.addressed, all.covered) == (3, 3) && all.missing == Some(vec![]),
            "{all:?}"
        );
        let tree = others[1].event_tree(all.id).await.unwrap();
        assert!(
            tree.branches.len() == 3 && &*tree.branches[0].node == "a" && tree.silent.is_empty(),
            "{tree:?}"
        );
        let faults = others[0].faults();
        let paused = faults.pause().await.unwrap();
        let some = a
            .event_wait(Filter::all(), "leader", "b", Coverage::All, Duration::from_millis(300))
            .await
            .unwrap();
        drop(paused);
        assert!(!some.met && some.missing == Some(vec!["b".into()]), "{some:?}");
        let none = a
            .event_wait(Filter::all().node("x").unwrap(), "leader", "", Coverage::All, TIMEOUT)
            .await
            .unwrap();
        assert!(!none.met && none.addressed == 0 && none.took < TIMEOUT, "{none:?}");
    });
}

#[test]
fn a_member_that_leaves_right_after_joining_has_both_entries() {
    in_simulation(async || {
        let (seed, member) = (start("seed").await, start("member").await);
        join(&member, &seed).await;
        member.leave().await.unwrap();
        let changes: Vec<_> =
            seed.history().await.unwrap().iter().map(|entry| entry.what).collect();
        assert_eq!(changes, [bruit::Operation::Join, bruit::Operation::Leave]);
    });
}
