//! Instances whose address is a host name.

use super::*;

/// Returns the small directory with further instances, each given by its service and host name.
fn with_instances(instances: &[(&'static str, &'static str)]) -> TestDirectory {
    let mut directory = TestDirectory::small();
    for (name, canonical_name, address) in [
        ("four.test", "four.test", "192.0.2.4"),
        ("own.test", "own.test", "127.0.1.1"),
        ("six.test", "six.test", "2001:db8::6"),
        ("short", "short.test", "192.0.2.5"),
        ("a.b", "a.b.test", "192.0.2.6"),
        ("back.test", "Web.service.bruit.", "192.0.2.9"),
    ] {
        let addresses = vec![address.parse().unwrap()];
        let host = Host { canonical_name: Some(canonical_name.into()), addresses };
        directory.hosts.insert(name, Arc::new(host));
    }
    for (service, name) in instances {
        let host_name = Some(*name);
        directory
            .insert(service, TestInstance { host_name, is_healthy: true, ..Default::default() });
    }
    directory
}

fn answers(directory: &TestDirectory, service: &str, wanted: RecordType) -> String {
    data(&directory.ask(&format!("{service}.service.bruit"), wanted).answers).join(" ")
}

#[test]
fn a_host_name_is_an_alias_unless_other_instances_have_addresses() {
    let longest = format!("{}a", "a.".repeat(126)).leak();
    let mut directory = TestDirectory::small();
    for (service, host_name) in [
        ("web", "w.example.org"),
        ("db", "db.example.org"),
        ("near", "a.node.bruit"),
        ("long", longest),
    ] {
        directory.insert(
            service,
            TestInstance {
                node: "a".into(),
                host_name: Some(host_name),
                is_healthy: true,
                ..Default::default()
            },
        );
        let targets =
            data(&directory.ask(&format!("{service}.service.bruit"), RecordType::SRV).answers);
        assert!(targets.contains(&format!("1 1 8080 {host_name}.")), "{targets:?}");
    }
    assert_eq!(
        data(&directory.ask("web.service.bruit", RecordType::A).answers),
        ["10.0.0.1", "10.0.0.2"]
    );
    assert_eq!(
        data(&directory.ask("db.service.bruit", RecordType::AAAA).answers),
        ["db.example.org."]
    );
    assert_eq!(
        data(&directory.ask("near.service.bruit", RecordType::A).answers),
        ["10.0.0.1", "a.node.bruit."]
    );
}

#[test]
fn the_alias_is_a_name_with_an_address_of_the_wanted_type() {
    let directory = with_instances(&[("db", "gone.test"), ("db", "four.test"), ("db", "six.test")]);
    assert_eq!(answers(&directory, "db", RecordType::A), "192.0.2.4 four.test.");
    assert_eq!(answers(&directory, "db", RecordType::AAAA), "2001:db8::6 six.test.");
    let response = directory.ask("db.service.bruit", RecordType::SRV);
    assert_eq!(response.answers.len(), 3);
    assert_eq!(data(&response.additionals), ["192.0.2.4", "2001:db8::6"]);
}

#[test]
fn mixed_services_and_short_names_get_addresses_without_an_alias() {
    let directory = with_instances(&[("web", "four.test"), ("db", "short"), ("mq", "a.b")]);
    assert_eq!(answers(&directory, "mq", RecordType::A), "192.0.2.6");
    assert_eq!(answers(&directory, "web", RecordType::A), "10.0.0.1 10.0.0.2 192.0.2.4");
    assert_eq!(answers(&directory, "db", RecordType::A), "192.0.2.5");
    assert_eq!(answers(&directory, "db", RecordType::AAAA), "");
}

#[test]
fn loops_end_and_yield_only_addresses_from_the_catalog() {
    let directory = with_instances(&[
        ("shop", "web.service.bruit"),
        ("web", "shop.service.bruit"),
        ("web", "back.test"),
        ("old", "back.test"),
        ("self", "self.service.bruit"),
    ]);
    for (service, expected) in [
        ("web", "10.0.0.1 10.0.0.2"),
        ("shop", "10.0.0.1 10.0.0.2 web.service.bruit."),
        ("old", "10.0.0.1 10.0.0.2 back.test."),
        ("self", "self.service.bruit."),
    ] {
        assert_eq!(answers(&directory, service, RecordType::A), expected);
    }
}

#[test]
fn only_registered_names_outside_the_domain_are_looked_up() {
    let directory = with_instances(&[("db", "four.test"), ("db", "none.service.bruit")]);
    assert_eq!(directory.ask("four.test", RecordType::A).response_code, ResponseCode::Refused);
    for name in ["six.test", "six.test.node.bruit", "six.test.service.bruit", "db.service.bruit"] {
        directory.ask(name, RecordType::SRV);
    }
    assert_eq!(*directory.lookups.borrow(), ["four.test"]);
}

#[test]
fn services_that_all_refer_to_each_other_take_linear_work() {
    let names: Vec<&str> = (0..50).map(|i| &*format!("s{i}.service.bruit").leak()).collect();
    let services = names.iter().map(|name| name.trim_end_matches(".service.bruit"));
    let instances: Vec<_> =
        services.flat_map(|service| names.iter().map(move |name| (service, *name))).collect();
    let directory = with_instances(&instances);
    directory.ask(names[0], RecordType::A);
    let reads: u32 = directory.services.values().flatten().map(|x| x.reads.get()).sum();
    assert!(reads as usize <= 2 * instances.len(), "{reads}");
}

#[test]
fn only_a_client_on_loopback_gets_a_resolved_loopback_address() {
    let mut directory = with_instances(&[("db", "own.test")]);
    directory.services.get_mut("db").unwrap()[0].node = "a".into();
    assert_eq!(answers(&directory, "db", RecordType::A), "127.0.1.1 own.test.");
    directory.is_client_remote = true;
    let remote = answers(&directory, "db", RecordType::A);
    assert!(remote.contains("10.0.0.1") && !remote.contains("127."), "{remote}");
}

#[test]
fn a_name_for_srv_records_is_never_an_alias() {
    let directory = with_instances(&[("db", "four.test")]);
    assert_eq!(answers(&directory, "_db._tcp", RecordType::A), "192.0.2.4");
}
