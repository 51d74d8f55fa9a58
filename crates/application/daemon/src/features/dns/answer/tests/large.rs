//! Services with many instances: samples, and the cost of an answer.

use super::*;

fn ask(zone: &Zone, directory: &TestDirectory, wanted: RecordType, seed: u64) -> Message {
    let request = query("web.service.bruit", wanted, None).to_vec().unwrap();
    let mut buffer = Vec::new();
    answer(&request, Transport::Udp, zone, Some(directory), &mut Rng::seeded(seed), &mut buffer)
        .unwrap();
    Message::from_vec(&buffer).unwrap()
}

#[test]
fn a_repeated_query_reads_only_the_instances_in_its_answer() {
    let directory = TestDirectory::large(2_000);
    let zone = zone("bruit");
    let reads = || -> u32 { directory.services["web"].iter().map(|one| one.reads.take()).sum() };
    for wanted in [RecordType::A, RecordType::AAAA, RecordType::SRV, RecordType::CNAME] {
        ask(&zone, &directory, wanted, 1);
        reads();
        let answers = ask(&zone, &directory, wanted, 2).answers.len();
        assert!(reads() as usize <= 2 * answers + 4, "{wanted}");
    }
}

#[test]
fn a_change_of_the_service_is_in_the_next_answer() {
    let mut directory = TestDirectory::large(2);
    let zone = zone("bruit");
    for expected in [2, 1] {
        for wanted in [RecordType::A, RecordType::SRV] {
            assert_eq!(ask(&zone, &directory, wanted, 1).answers.len(), expected);
        }
        directory.services.get_mut("web").unwrap().remove(0);
        directory.version += 1;
    }
}

#[test]
fn a_limit_gives_random_samples_that_are_never_truncated() {
    let directory = TestDirectory::large(40);
    for (limit, expected) in [(3, 3), (1_000, 29)] {
        let zone = Zone { max_addresses: Some(limit), ..zone("bruit") };
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let response = ask(&zone, &directory, RecordType::A, seed);
            assert_eq!((response.answers.len(), response.truncation), (expected, false));
            seen.extend(data(&response.answers));
        }
        assert_eq!(seen.len(), 40);
        assert!(ask(&zone, &directory, RecordType::SRV, 1).truncation);
    }
    assert!(ask(&zone("bruit"), &directory, RecordType::A, 1).truncation);
}
