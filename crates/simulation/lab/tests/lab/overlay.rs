//! Overlay nodes: connectivity after mass joins, and conformance.

use bruit_data_structures::Roster;
use bruit_hyparview::HyParView;
use bruit_lab::overlay::*;
use bruit_proto::conformance::ConformanceTest;
use bruit_proto::{PeerId, Peers, Record};
use bruit_sim::{Links, Solo};
use std::sync::Arc;
use std::time::Duration;

fn hyparview(record: &Arc<Record>) -> HyParView {
    HyParView::new(Arc::default(), record.clone()).expect("default config is valid")
}

#[test]
fn thousand_simultaneous_joins_through_one_contact_form_a_connected_overlay() {
    let records = records(1_000);
    let roster = Arc::new(Roster::new(records.iter().map(|record| record.id())));
    let mut solo = Solo::with_roster(
        1,
        Links::default(),
        roster.clone(),
        records.iter().map(hyparview).collect(),
    );
    (1..1_000).for_each(|i| solo.command(i, |node, cx| node.join(cx, &[PeerId::contact(1)])));
    solo.run(Duration::from_secs(30));
    let neighbours = |i: u32| {
        let node = solo.protocol(i);
        (0..node.len())
            .filter_map(|k| roster.index_of(node.get(k)))
            .map(|place| place as u32)
            .collect::<Vec<u32>>()
    };
    assert_eq!(largest_component(&(0..1_000).collect::<Vec<u32>>(), neighbours), 1_000);
    assert!((0..1_000).map(|i| neighbours(i).len()).sum::<usize>() > 4_700);
    let sizes: Vec<u32> = solo.protocols().map(HyParView::size).collect();
    assert!(
        sizes.iter().all(|size| *size == sizes[0]) && (400..2_500).contains(&sizes[0]),
        "{}",
        sizes[0]
    );
}

#[test]
fn node_passes_composition_conformance_tests() {
    let records = records(5);
    let ids: Vec<PeerId> = records.iter().map(|record| record.id()).collect();
    let subject = ConformanceTest {
        ids: ids.clone(),
        make: &|site| {
            let i = site as usize - 1;
            Node::new(
                ids[i],
                1,
                hyparview(&records[i]),
                Flood::new(FANOUT, Some(Duration::from_millis(20))),
            )
        },
        greet: &|site, node: &mut Node<HyParView, Flood>, cx| {
            node.join(cx, PeerId::contact(u64::from(site % 5) + 1))
        },
        arbitrary: &|rng| NodeMessage::Items(FloodMessage::Item(rng.below(50), 1)),
        timers: 4,
        holds: &|node| node.view.memory(),
        most: 16 << 10,
    };
    subject.check();
    subject.check_composition();
}
