use super::*;
use crate::check::builder::*;
use crate::history::ring::Owners;

/// Among n1, n2 and n3, its first owner is n3.
const KEY: &str = "user-17";

fn lookup(node: Node, owners: &[Node]) -> Lookup {
    Lookup {
        node,
        key: KEY.into(),
        answer: Ok(Owners {
            slot: 2233,
            nodes: owners.into(),
            held: NodeSet::EMPTY,
            renamed: NodeSet::EMPTY,
        }),
    }
}

impl Builder {
    fn ring(self, event: Event) -> Self {
        self.push(history::Event::Ring(event))
    }

    fn lookup(self, node: Node, owners: &[Node]) -> Self {
        self.ring(Event::Lookup(lookup(node, owners)))
    }

    fn arrival(self, upstream: Node, is_intact: bool) -> Self {
        self.ring(Event::Arrival { upstream, serial: 1, is_intact })
    }

    fn request(self, is_post: bool, reply: Reply) -> Self {
        self.ring(Event::Request(Request { node: N1, serial: 1, is_post, reply }))
    }
}

#[test]
fn ownership_matches_the_examples_of_the_manual() {
    for (key, expected_slot, owner) in
        [("user-17", 2233, 2), ("user-18", 13469, 2), ("room/42", 9732, 3), ("clé", 4750, 0)]
    {
        assert_eq!(
            (slot(key), first_owner(NodeSet::first(4), NodeSet::EMPTY, slot(key))),
            (expected_slot, Some(Node(owner))),
            "{key}"
        );
    }
}

#[test]
fn a_lookup_follows_from_the_members_that_it_lists() {
    assert_eq!(history().lookup(N1, &[N3, N2, N1]).lookup(N1, &[N1]).violations(), OK);
    assert_eq!(history().lookup(N1, &[N2, N3, N1]).violations(), [Rule::RingOwner]);
    assert_eq!(history().lookup(N1, &[N3, N3, N1]).violations(), [Rule::RingOwner]);
    let other_key = Lookup { key: "user-18".into(), ..lookup(N1, &[N1]) };
    assert_eq!(history().ring(Event::Lookup(other_key)).violations(), [Rule::RingOwner]);
}

#[test]
fn a_node_that_starts_cut_off_claims_no_key() {
    let alone = history().isolate(N1).restart(N1);
    assert_eq!(alone.clone().lookup(N1, &[N1]).violations(), [Rule::RingClaim]);
    assert_eq!(alone.clone().request(false, Reply::Served(N1)).violations(), [Rule::RingClaim]);
    assert_eq!(
        alone.clone().request(false, Reply::Problem(503, "no-owner".into())).violations(),
        OK
    );
    assert_eq!(alone.fault(Fault::Heal).lookup(N1, &[N1]).violations(), OK);
    assert_eq!(history().restart(N1).isolate(N1).lookup(N1, &[N1]).violations(), OK);
}

#[test]
fn only_a_request_without_a_body_may_be_repeated() {
    let twice = history().arrival(N3, true).arrival(N2, true);
    assert_eq!(twice.clone().request(false, Reply::Served(N2)).violations(), OK);
    assert_eq!(twice.request(true, Reply::Served(N2)).violations(), [Rule::Forwarding]);
    assert_eq!(
        history().arrival(N3, true).request(true, Reply::Problem(502, String::new())).violations(),
        OK
    );
}

#[test]
fn messages_are_forwarded_unaltered() {
    assert_eq!(history().arrival(N3, true).request(true, Reply::Served(N3)).violations(), OK);
    assert_eq!(
        history().arrival(N3, false).request(true, Reply::Served(N3)).violations(),
        [Rule::Forwarding]
    );
    assert_eq!(
        history().arrival(N3, true).request(true, Reply::Altered).violations(),
        [Rule::Forwarding]
    );
    assert_eq!(
        history().request(true, Reply::Problem(400, String::new())).violations(),
        [Rule::Forwarding]
    );
}

#[test]
fn after_the_faults_every_node_routes_to_the_owner() {
    let check = |edit: fn(&mut Route)| {
        let mut routes = NODES
            .map(|node| Route { lookup: lookup(node, &[N3, N2, N1]), reply: Reply::Served(N3) });
        edit(&mut routes[1]);
        history().ring(Event::Snapshot(routes.into())).violations()
    };
    assert_eq!(check(|_| {}), OK);
    assert_eq!(check(|route| route.reply = Reply::Served(N2)), [Rule::RingConvergence]);
    assert_eq!(check(|route| route.lookup = lookup(N2, &[N3, N2])), [Rule::RingConvergence]);
    assert_eq!(check(|route| route.lookup = lookup(N2, &[N3, N1, N2])), [Rule::RingConvergence]);
    assert_eq!(
        check(|route| route.lookup.answer.as_mut().unwrap().held = NodeSet::of(N1)),
        [Rule::RingConvergence]
    );
}
