//! Serialisation and classification of cases.

use bruit_checker::case::*;
use bruit_sim::Links;

#[test]
fn case_round_trips_through_json() {
    let acts = [
        Act::Start { node: 0, wipe: true, moved: false },
        Act::Cut { side: vec![1, 2] },
        Act::OneWay { from: vec![0], to: vec![2] },
        Act::Links { links: Links { loss_ppm: 7, ..Links::default() } },
        Act::Claim { node: 2, of: 1 },
        Act::Slow { node: 1, service_us: 30_000, queue: 64, ms: 5_000 },
        Act::Write { node: 1, key: 3, keys: 2, bytes: Some(7), ttl_ms: 0, if_last: true, disks: 2 },
        Act::Disk { node: 1, full: true },
        Act::Flip { node: 1, bit: 9 },
        Act::Purge { node: 1, older_than_ms: 500, force: true },
        Act::Backup { node: 1 },
        Act::Restore { node: 1 },
        Act::Clone { node: 1, of: 0 },
        Act::Heal,
    ];
    let script = acts.map(|act| Entry { at_ms: 5, act }).to_vec();
    let case = Case {
        seed: 3,
        nodes: 3,
        seeds: vec![0],
        links: Links::default(),
        tombstone_s: 0,
        sealed: true,
        carry: Dissemination::Mixed,
        segments: 2,
        zones: 2,
        transports: Default::default(),
        partial: false,
        ring: None,
        kv: true,
        calm_ms: 10,
        end_ms: 20,
        mutant: String::new(),
        script,
    };
    assert_eq!(Case::parse(&case.text()), Ok(case.clone()));
    assert!(case.text().contains(r#""do": "slow""#));
    let invalid = case.text().replace("\"nodes\": 3", "\"nodes\": 2");
    assert!(Case::parse(&invalid).unwrap_err().contains("host 2 is out of range for 2 nodes"));
}

#[test]
fn slow_host_is_benign_up_to_the_service_time_limit() {
    let benign = |service_us| {
        let script = vec![Entry {
            at_ms: 0,
            act: Act::Slow { node: 0, service_us, queue: 256, ms: 60_000 },
        }];
        Case { links: Links::default(), script, ..bruit_checker::swarm::generate(1) }.is_benign()
    };
    assert_eq!([MAX_TIMELY_SERVICE_US, MAX_TIMELY_SERVICE_US + 1].map(benign), [true, false]);
}
