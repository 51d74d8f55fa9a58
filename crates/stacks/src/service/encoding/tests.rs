//! The formats and their limits.

use super::*;
use crate::service::{InvalidService, MAX_DRAIN_REASON_LEN, MAX_INSTANCE_BYTES, Status};
use bruit_state::Value;
use compact::MAX_TAGS;

fn encode_one(service: &Service, session: u64) -> String {
    let mut entries = encode(service, session);
    assert_eq!(entries.len(), 1);
    entries.remove(0).value
}

fn decode_one(key: &str, value: &str) -> Option<Service> {
    decode(key, |wanted| (wanted == key).then_some(value))?.service().cloned()
}

fn decode_all(entries: &[Entry]) -> Content<'_> {
    let get = |key: &str| entries.iter().find(|entry| entry.key == key).map(|entry| &*entry.value);
    decode(&entries.last().unwrap().key, get).unwrap().content
}

fn web() -> Service {
    Service::new("web", 80).unwrap()
}

#[track_caller]
fn assert_round_trip(service: &Service, marker: &str) {
    let entries = encode(service, u64::MAX);
    for Entry { key, value } in &entries {
        assert!(value.starts_with(marker) && value.len() <= Value::MAX, "{value}");
        assert!(is_instance(key, value));
    }
    assert_eq!(decode_all(&entries), Content::Complete(service.clone()));
}

#[test]
fn compact_format_is_stable_and_ignores_later_sections() {
    let service = Service::new("web", 8080)
        .unwrap()
        .with_id("web-2")
        .unwrap()
        .with_address("10.1.0.7")
        .unwrap();
    let service = service
        .with_weight(5)
        .unwrap()
        .with_tag("canary", "")
        .unwrap()
        .with_meta("owner", "ops")
        .unwrap();
    let key = id_key(service.id());
    let value = encode_one(&service, 1);
    assert_eq!(key, "@:c46662e179e6be3c");
    assert_eq!(
        value,
        "service/2 00000001 8080 passing\tweb\tweb-2\t10.1.0.7\t5\tcanary=\t\towner=ops"
    );
    assert_eq!(decode_one(&key, &value).unwrap(), service);
    assert_eq!(decode_one(&key, &format!("{value}\t\tlater")).unwrap(), service);
    assert_eq!(decode_one(&id_key("web-3"), &value), None);
    for length in 0..value.find("\t5").unwrap() {
        assert_eq!(decode_one(&key, &value[..length]), None);
    }
}

#[test]
fn largest_compact_instance_fits_a_value() {
    let mut service = Service::new("n", u16::MAX)
        .unwrap()
        .with_weight(u16::MAX)
        .unwrap()
        .with_reason(&"r".repeat(100));
    for i in 0..MAX_TAGS {
        let key = format!("{i:02}");
        service = service
            .with_tag(&key, "v".repeat(14))
            .unwrap()
            .with_meta(&key, "v".repeat(14))
            .unwrap();
    }
    let reversed = service.tag_list().into_iter().rev();
    service = service.with_tag_list(reversed).unwrap().with_verbatim_address("A").unwrap();
    service = service.with_warning_weight(u16::MAX).with_status(Status::Warning);
    let room = compact::MAX_BYTES - 3 - 32 * MAX_TAGS;
    assert_round_trip(&service.clone().with_id(&"i".repeat(room)).unwrap(), MARKER_2);
    assert_round_trip(&service.with_id(&"i".repeat(room + 1)).unwrap(), MARKER_3);
}

#[test]
fn malformed_values_are_rejected() {
    let decode_web = |header: &str, tags: &str| {
        decode_one(&id_key("web"), &format!("{MARKER_2}{header}\tweb\tweb\t\t1\t{tags}"))
    };
    assert!(decode_web("1 80 passing", "k=v").is_some());
    for header in ["", "1", "1 80", "x 80 passing", "1 0 passing", "1 65536 passing", "1 80 well"] {
        assert_eq!(decode_web(header, "k=v"), None, "{header:?}");
    }
    let too_large = format!("k={}", "v".repeat(compact::MAX_BYTES));
    for tags in ["k", "=v", "k=\x1b", &too_large] {
        assert_eq!(decode_web("1 80 passing", tags), None, "{tags:?}");
    }
}

#[test]
fn attributes_are_stable() {
    let service = web().with_tag_list(["b", "a=1", "b"]).unwrap().with_warning_weight(0);
    let service = service.with_verbatim_address("DB.").unwrap().with_status(Status::Warning);
    let service = service.drained("new disk", "reboot");
    assert_eq!(
        encode_one(&service, 1),
        "service/2 00000001 80 drained\tweb\tweb\tdb\t1\ta=1\tb=\t\t\tw\tdnew disk\tnreboot\tv0\
         \to101\taDB."
    );
    assert_round_trip(&service, MARKER_2);
}

#[test]
fn multipart_format_is_stable_and_ignores_later_fields() {
    let service = Service::verbatim("a/b", "é", 0).unwrap().with_tag_list(["x=", ""]).unwrap();
    let service = service.with_meta("k", "v").unwrap().with_status(Status::Warning);
    let value = encode_one(&service, 1);
    assert_eq!(value, "service/3 00000001 0 passing\tw\t\t=3:a/b2:é0:1:11:11:22:x=0:1:11:k1:v");
    assert_eq!(decode_one(&id_key("é"), &format!("{value}5:later")), Some(service));
    assert_eq!(decode_one(&id_key("é"), &value.replace("2:é", "1:é")), None);
    for (length, _) in value.char_indices() {
        assert_eq!(decode_one(&id_key("é"), &value[..length]), None);
    }
}

#[test]
fn tags_that_a_map_would_alter_take_format_3() {
    let many: Vec<String> = (0..=MAX_TAGS).map(|i| format!("{i:02}")).collect();
    let many = many.iter().map(String::as_str).collect();
    for tags in [vec!["a="], vec!["a=1", "a=2"], vec![""], vec!["=a"], vec!["a\t\tb\n"], many] {
        let service = web().with_tag_list(tags.clone()).unwrap();
        assert_eq!(service.tag_list(), tags);
        assert_round_trip(&service, MARKER_3);
    }
}

#[test]
fn any_description_within_the_limit_survives() {
    let room = MAX_INSTANCE_BYTES - "webweb".len();
    assert_eq!(
        web().with_tag_list(vec![""; room + 1]),
        Err(InvalidService::TooLarge(MAX_INSTANCE_BYTES + 1))
    );
    let short_keys = (0..room / 3).map(|i| [i / 128, i % 128].map(|byte| char::from(byte as u8)));
    let unusual = [
        web().with_tag_list(vec![""; room]),
        web().with_tag_list(["€".repeat(room / 3)]),
        web().with_verbatim_meta(short_keys.map(|key| (String::from_iter(key), "")).collect()),
        web().with_verbatim_address("https://example.org/a"),
        Service::verbatim("web", &"i".repeat(256), 80),
        Service::verbatim("web #1", "web", 80),
        Service::verbatim("web", "web", 0),
    ];
    let around_one_key = (380..450).map(|size| web().with_tag_list(["x".repeat(size) + "="]));
    let reason = "r".repeat(MAX_DRAIN_REASON_LEN);
    for service in unusual.into_iter().chain(around_one_key) {
        let service = service.unwrap().with_status(Status::Warning).with_reason(&reason);
        assert_round_trip(&service.drained(&reason, ""), MARKER_3);
    }
}

#[test]
fn a_missing_or_outdated_part_is_detected() {
    let version = |letter: &str| encode(&web().with_tag_list([letter.repeat(2000)]).unwrap(), 1);
    for index in 0..3 {
        let mut entries = version("a");
        entries[index] = version("b").remove(index);
        assert!(matches!(decode_all(&entries), Content::Partial(_)));
        entries.remove(index);
        assert!(matches!(decode_all(&entries), Content::Partial(_)));
    }
}
