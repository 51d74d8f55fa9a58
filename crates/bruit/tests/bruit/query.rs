//! Queries between nodes.

use crate::nodes::named;
use crate::simulation::in_simulation;
use bruit::query::{
    Answer, Handler, InvalidQuery, MAX_PAYLOAD, MAX_TIMEOUT, Outcome, Query, QueryError, Replies,
};
use bruit::{Membership, Node};
use std::collections::BTreeMap;
use std::time::Duration;

/// A timeout that no test reaches.
const LONG: Duration = Duration::from_secs(120);

/// Starts the nodes `n0`, `n1` and so on, of which `n0` knows all. Those with an odd number have
/// the tag `role=web`.
async fn cluster(n: usize) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for i in 0..n {
        let role = if i % 2 == 1 { "web" } else { "db" };
        let node = named(&format!("n{i}")).tag("role", role).start().await.unwrap();
        if let Some(first) = nodes.first() {
            first.join([node.local_addr().to_string()]).await.unwrap();
        }
        nodes.push(node);
    }
    nodes
}

fn serve(mut handler: Handler, answer: impl Fn(&[u8]) -> Answer + Send + 'static) {
    tokio::spawn(async move {
        while let Some(query) = handler.next().await {
            let answer = answer(query.payload());
            query.answer(answer);
        }
    });
}

async fn outcomes(mut replies: Replies) -> Vec<Outcome> {
    let mut outcomes = BTreeMap::new();
    while let Some(reply) = replies.next().await {
        assert_eq!(outcomes.insert(reply.node, reply.outcome), None);
    }
    assert!(outcomes.keys().eq(replies.addressed()));
    outcomes.into_values().collect()
}

fn query(name: &str) -> Query {
    Query::new(name).timeout(LONG)
}

#[test]
fn each_selected_member_has_an_outcome() {
    in_simulation(async || {
        let nodes = cluster(4).await;
        serve(nodes[0].handle_queries(["echo"]).unwrap(), |payload| Answer::ok(payload));
        serve(nodes[1].handle_queries(["echo"]).unwrap(), |payload| Answer::ok(payload));
        serve(nodes[2].handle_queries(["echo"]).unwrap(), |_| Answer::failed(3, "no"));
        let mut inbox = nodes[3].inbox();
        let all = outcomes(nodes[0].query(query("echo").payload("hi")).await.unwrap()).await;
        let ok = Outcome::Ok(Answer::ok("hi"));
        assert_eq!(
            all,
            [ok.clone(), ok, Outcome::Failed(Answer::failed(3, "no")), Outcome::NoHandler]
        );
        assert_eq!(inbox.try_next(), None);
        let counters = nodes[0].query_counters().await.unwrap();
        assert_eq!(
            (counters.asked, counters.received, counters.outcomes().next()),
            (1, 1, Some(("ok", 2)))
        );

        assert_eq!(
            nodes[0].query(query("x").tag("role=w*")).await.unwrap().addressed(),
            ["n1", "n3"]
        );
        assert_eq!(
            nodes[0]
                .query(query("x").node("?3").node("n0").node("n1").tag("role=web"))
                .await
                .unwrap()
                .addressed(),
            ["n1", "n3"]
        );
    });
}

#[tokio::test]
async fn request_carries_the_largest_payload_and_fails_on_longer_output() {
    let nodes = cluster(2).await;
    serve(nodes[1].handle_queries(["twice"]).unwrap(), |payload| Answer::ok(payload.repeat(2)));
    assert_eq!(
        nodes[0].request("n1", "twice", vec![7; MAX_PAYLOAD / 2], LONG).await,
        Ok(Answer::ok(vec![7; MAX_PAYLOAD]))
    );
    let result = nodes[0].request("n1", "twice", vec![7; MAX_PAYLOAD], LONG).await;
    let Err(QueryError::Truncated(answer)) = result else {
        panic!("the answer is not reported as cut off")
    };
    assert_eq!((answer.output, answer.truncated), (vec![7; MAX_PAYLOAD], true));
    assert_eq!(
        nodes[0].request("n1", "other", "", LONG).await,
        Err(QueryError::Unsuccessful(Outcome::NoHandler))
    );
    assert_eq!(
        nodes[0].request("n*", "twice", "", LONG).await,
        Err(InvalidQuery::NoMatch { down: vec![] }.into())
    );
}

#[test]
fn named_handler_precedes_a_catch_all_and_older_precedes_newer() {
    in_simulation(async || {
        let node = cluster(1).await.remove(0);
        serve(node.handle_queries([""; 0]).unwrap(), |_| Answer::ok("any"));
        let mut older = node.handle_queries(["a", "b"]).unwrap();
        serve(node.handle_queries(["b"]).unwrap(), |_| Answer::ok("newer"));
        let replies = node.query(query("b").payload("p")).await.unwrap();
        let incoming = older.next().await.unwrap();
        assert_eq!(
            (incoming.id(), incoming.name(), incoming.from(), incoming.payload()),
            (replies.id(), "b", "n0", &b"p"[..])
        );
        assert!(incoming.remaining() <= LONG);
        drop((incoming, older));
        assert!(matches!(
            &outcomes(replies).await[..],
            [Outcome::Failed(Answer { error: Some(_), .. })]
        ));
        assert_eq!(node.request("n0", "b", "", LONG).await, Ok(Answer::ok("newer")));
        assert_eq!(node.request("n0", "a", "", LONG).await, Ok(Answer::ok("any")));
    });
}

#[test]
fn failure_stops_a_rolling_query() {
    in_simulation(async || {
        let nodes = cluster(3).await;
        for (node, code) in nodes.iter().zip([0, 1, 0]) {
            serve(node.handle_queries(["deploy"]).unwrap(), move |_| {
                if code == 0 { Answer::ok("") } else { Answer::failed(code, "") }
            });
        }
        let all =
            outcomes(nodes[0].query(query("deploy").parallel(1).stop_on_failure()).await.unwrap())
                .await;
        assert_eq!(all.iter().map(Outcome::name).collect::<Vec<_>>(), ["ok", "failed", "skipped"]);
        assert_eq!(nodes[2].query_counters().await.unwrap().received, 0);
    });
}

#[test]
fn dropping_the_replies_skips_the_waiting_members() {
    in_simulation(async || {
        let nodes = cluster(3).await;
        let mut handler = nodes[0].handle_queries(["deploy"]).unwrap();
        let replies = nodes[0].query(query("deploy").parallel(1)).await.unwrap();
        let _running = handler.next().await.unwrap();
        drop(replies);
        assert_eq!(
            nodes[0].query_counters().await.unwrap().outcomes().last(),
            Some(("skipped", 2))
        );
    });
}

#[test]
fn query_that_expired_in_the_queue_is_not_returned() {
    in_simulation(async || {
        let node = cluster(1).await.remove(0);
        let mut handler = node.handle_queries([""; 0]).unwrap();
        let late = node.request("n0", "late", "", Duration::from_millis(50)).await;
        assert_eq!(late, Err(QueryError::Unsuccessful(Outcome::Silent)));
        let _replies = node.query(query("in time")).await.unwrap();
        assert_eq!(handler.next().await.unwrap().name(), "in time");
    });
}

#[test]
fn full_handler_is_busy_and_fails_its_queries_when_dropped() {
    in_simulation(async || {
        let node = cluster(1).await.remove(0);
        let (handler, mut queued) = (node.handle_queries(["x"]).unwrap(), Vec::new());
        for _ in 0..256 {
            queued.push(node.query(query("x")).await.unwrap());
        }
        assert_eq!(
            node.request("n0", "x", "", LONG).await,
            Err(QueryError::Unsuccessful(Outcome::Busy))
        );
        drop(handler);
        for replies in queued {
            assert_eq!(outcomes(replies).await[0].name(), "failed");
        }
    });
}

#[tokio::test]
async fn invalid_queries_are_refused() {
    let node = cluster(1).await.remove(0);
    let too_long = MAX_TIMEOUT + Duration::from_secs(1);
    for (query, error) in [
        (query(""), InvalidQuery::Name(0)),
        (
            query("x").payload(vec![0; MAX_PAYLOAD + 1]),
            InvalidQuery::PayloadTooLarge(MAX_PAYLOAD + 1),
        ),
        (query("x").timeout(too_long), InvalidQuery::Timeout(too_long)),
        (query("x").parallel(0), InvalidQuery::ZeroParallelism),
        (query("x").tag("role=web"), InvalidQuery::NoMatch { down: vec![] }),
    ] {
        assert_eq!(node.query(query).await.unwrap_err(), error.into());
    }
    assert!(matches!(
        node.query(query("x").tag("role")).await,
        Err(QueryError::Invalid(InvalidQuery::Filter(_)))
    ));

    let partial = Node::bind("127.0.0.1:0").membership(Membership::Partial).start().await.unwrap();
    assert_eq!(
        partial.query(query("x")).await.unwrap_err(),
        InvalidQuery::PartialMembership.into()
    );
    assert_eq!(partial.handle_queries(["x"]).unwrap_err(), InvalidQuery::PartialMembership.into());
}

#[test]
fn stopping_the_node_ends_handlers_and_replies() {
    in_simulation(async || {
        let node = cluster(1).await.remove(0);
        let mut handler = node.handle_queries(["x"]).unwrap();
        let mut replies = node.query(query("x")).await.unwrap();
        let _running = handler.next().await.unwrap();
        drop(node);
        assert!(handler.next().await.is_none() && replies.next().await.is_none());
    });
}

#[test]
fn simulated_nodes_ask_and_answer() {
    use bruit::testkit::{Cluster, converged};

    let mut cluster = Cluster::new(4);
    cluster.run_until(converged).unwrap();
    cluster.kill(3);
    cluster.run_until(converged).unwrap();
    cluster.node(1).handle_queries(["echo"], |query| Some(Answer::ok(query.payload()))).unwrap();
    cluster.node(2).handle_queries(["echo"], |_| None).unwrap();
    assert_eq!(cluster.node(0).request("node-001", "echo", "hi", LONG), Ok(Answer::ok("hi")));
    assert_eq!(
        cluster.node(0).request("node-002", "echo", "hi", LONG),
        Err(QueryError::Unsuccessful(Outcome::Silent))
    );

    let mut replies = cluster.node(0).query(query("echo").parallel(1)).unwrap();
    assert_eq!(replies.down(), ["node-003"]);
    cluster.run(Duration::from_secs(5));
    cluster.node(2).answer_query(replies.id(), Answer::failed(1, "")).unwrap();
    let outcomes: Vec<_> = std::iter::from_fn(|| cluster.node(0).next_reply(&mut replies))
        .map(|it| it.outcome.name())
        .collect();
    assert_eq!(outcomes, ["no_handler", "ok", "failed"]);
}
