//! Merging and failure detection, in virtual time.

use super::{details, endpoint};
use bruit_observe::cassandra::codec::{Ack, Digest, EndpointState, Value, VersionedValue, key};
use bruit_observe::cassandra::{Endpoints, fixture};
use bruit_observe::{MAX_MEMBERS, Status};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn full(index: u8) -> EndpointState {
    fixture::state(endpoint(index), 16)
}

fn delta(heartbeat: i32, values: &[(i32, &str, i32)]) -> EndpointState {
    let values = values.iter().map(|&(key, text, version)| VersionedValue {
        key,
        value: Value::Text(text.into()),
        version,
    });
    EndpointState { heartbeat, values: values.collect(), ..full(1) }
}

fn ack(states: &[EndpointState]) -> Ack {
    Ack { requests: Vec::new(), states: states.to_vec() }
}

fn with(state: EndpointState) -> Endpoints {
    let mut endpoints = Endpoints::default();
    endpoints.apply(ack(&[state]));
    endpoints
}

fn status(endpoints: &Endpoints) -> Status {
    endpoints.view().members[&endpoint(1).to_string()].status
}

/// Returns the number of further replies, one a second, after which the endpoint has failed.
fn seconds_until_failed(endpoints: &mut Endpoints) -> Option<u32> {
    (1..100).find(|_| {
        endpoints.advance(SECOND);
        status(endpoints) == Status::Failed
    })
}

#[test]
fn an_endpoint_is_pending_until_its_heartbeat_advances_or_phi_convicts_it() {
    let mut endpoints = with(full(1));
    endpoints.apply(ack(&[full(1)]));
    assert_eq!(status(&endpoints), Status::Pending);
    assert_eq!(seconds_until_failed(&mut endpoints), Some(19));
    endpoints.apply(ack(&[full(1)]));
    assert_eq!(status(&endpoints), Status::Failed);
    endpoints.apply(ack(&[delta(101, &[])]));
    assert_eq!(status(&endpoints), Status::Alive);
    assert_eq!(seconds_until_failed(&mut endpoints), Some(19));
}

#[test]
fn time_without_replies_convicts_nobody() {
    let mut endpoints = with(full(1));
    endpoints.advance(SECOND);
    endpoints.apply(ack(&[delta(101, &[])]));
    endpoints.advance(3600 * SECOND);
    assert_eq!(status(&endpoints), Status::Alive);
    assert_eq!(seconds_until_failed(&mut endpoints), Some(17));
}

#[test]
fn deltas_are_merged_by_generation_and_version() {
    let mut endpoints = with(full(1));
    endpoints.apply(ack(&[delta(110, &[(key::LOAD, "5.0", 111), (key::RACK, "older", 1)])]));
    endpoints.apply(ack(&[
        delta(105, &[]),
        EndpointState { generation: 5, ..delta(900, &[(key::DC, "older", 899)]) },
    ]));
    let view = endpoints.view();
    let merged = details(&view, endpoint(1));
    assert_eq!((merged.heartbeat, merged.load, merged.tokens), (110, Some(5.0), 16));
    assert_eq!(
        (merged.datacenter.as_deref(), merged.rack.as_deref()),
        (Some("dc1"), Some("rack1"))
    );
    assert_eq!(
        endpoints.digests(),
        [Digest { endpoint: endpoint(1), generation: full(1).generation, version: 111 }]
    );

    endpoints.apply(ack(&[EndpointState { generation: full(1).generation + 1, ..delta(3, &[]) }]));
    assert_eq!(
        (status(&endpoints), details(&endpoints.view(), endpoint(1)).load),
        (Status::Pending, None)
    );
}

#[test]
fn only_a_request_by_the_node_removes_an_endpoint_or_restores_an_older_state() {
    let mut endpoints = Endpoints::default();
    assert!(endpoints.apply(ack(&[full(1), full(2), full(3)])));
    assert!(!endpoints.apply(ack(&[full(1)])));
    endpoints.remove_requested();
    assert_eq!(endpoints.digests().len(), 3);

    endpoints.apply(Ack { requests: endpoints.digests(), states: Vec::new() });
    assert!(endpoints.has_requested() && endpoints.view().members.len() == 3);
    // A restarted node knows a dead peer only from its disk, and does not keep the versions of its
    // values.
    let saved = EndpointState { generation: 0, ..delta(-1, &[(key::HOST_ID, "id", 77)]) };
    endpoints.apply(ack(&[saved, EndpointState { heartbeat: 50, ..full(2) }]));
    endpoints.remove_requested();
    let digest =
        |index, generation, version| Digest { endpoint: endpoint(index), generation, version };
    assert_eq!(endpoints.digests(), [digest(1, 0, -1), digest(2, full(2).generation, 50)]);
}

#[test]
fn endpoints_and_their_values_are_bounded_across_replies() {
    let mut endpoints = with(delta(1, &[]));
    for index in 0..=MAX_MEMBERS as i32 {
        let other =
            EndpointState { endpoint: ([127, 2, 0, 1], index as u16).into(), ..delta(1, &[]) };
        endpoints.apply(ack(&[other, delta(1, &[(100 + index, "", 1)])]));
    }
    let view = endpoints.view();
    assert_eq!(
        (view.members.len(), details(&view, endpoint(1)).other_states.len()),
        (MAX_MEMBERS, EndpointState::MAX_VALUES)
    );
}

#[test]
fn shutdown_counts_as_failed_and_removal_as_left() {
    for (value, expected) in [
        ("shutdown,true", Status::Failed),
        ("LEFT,1,2", Status::Left),
        ("removing,id", Status::Left),
        ("removed,id,2", Status::Left),
        ("LEAVING,1", Status::Alive),
        ("hibernate,true", Status::Alive),
    ] {
        let mut endpoints = with(full(1));
        endpoints.apply(ack(&[delta(102, &[(key::STATUS_WITH_PORT, value, 101)])]));
        assert_eq!(status(&endpoints), expected, "{value}");
    }
    let mut endpoints = with(full(1));
    endpoints.apply(ack(&[delta(i32::MAX, &[])]));
    assert_eq!(
        (status(&endpoints), details(&endpoints.view(), endpoint(1)).state.as_deref()),
        (Status::Failed, Some("shutdown"))
    );
}

#[test]
fn states_that_a_release_does_not_define_are_named_by_number() {
    for (release, expected) in [
        ("4.0.19", "-1 19 20"),
        ("4.1.10", "-1 20 DISK_USAGE"),
        ("5.0.9", "-1 DISK_USAGE INDEX_STATUS"),
    ] {
        let values = [
            (key::RELEASE_VERSION, release, 1),
            (19, "a", 2),
            (20, "b", 3),
            (-1, "c", 4),
            (key::LOAD, "NaN", 5),
        ];
        let view = with(delta(9, &values)).view();
        let details = details(&view, endpoint(1));
        assert_eq!(details.other_states.keys().cloned().collect::<Vec<_>>().join(" "), expected);
        assert_eq!(details.load, None);
    }
}
