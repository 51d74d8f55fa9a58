//! Paths through CAs that have been renewed, replaced or cross-signed.

use super::*;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, NameConstraints, date_time_ymd,
};
use std::time::Duration;

type Der = CertificateDer<'static>;
type Change = fn(&mut CertificateParams);

const SOUND: Change = |_| {};
const LEAF: Change = |params| params.is_ca = IsCa::ExplicitNoCa;
const EXPIRED: Change = |params| params.not_after = date_time_ymd(1980, 1, 1);
const LAST_CA: Change = |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
const CONSTRAINED: &str = "violates a constraint of its issuer";
const NOT_CA: &str = "has an issuer that is not a CA";
const FLAWS: [(Change, &str); 7] = [
    (EXPIRED, "has an expired issuer"),
    (|params| params.not_before = date_time_ymd(2100, 1, 1), "has an issuer that is not valid yet"),
    (LEAF, NOT_CA),
    (|params| params.key_usages = vec![KeyUsagePurpose::CrlSign], NOT_CA),
    (
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
        "is not meant for a server",
    ),
    (LAST_CA, CONSTRAINED),
    (
        |params| {
            params.name_constraints = Some(NameConstraints {
                permitted_subtrees: vec![GeneralSubtree::DnsName("example.org".into())],
                excluded_subtrees: Vec::new(),
            });
        },
        CONSTRAINED,
    ),
];

/// A name and a key.
struct Party {
    params: CertificateParams,
    key: KeyPair,
}

impl Party {
    fn new(name: &str) -> Party {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Party { params, key: KeyPair::generate().unwrap() }
    }

    fn by(&self, issuer: &Party, change: Change) -> Der {
        let mut params = self.params.clone();
        change(&mut params);
        let issuer = Issuer::from_params(&issuer.params, &issuer.key);
        params.signed_by(&self.key, &issuer).unwrap().der().clone()
    }
}

/// Returns the summary of the refusal, which must not depend on the order of the certificates.
#[track_caller]
fn refusal(end_entity: &Der, sent: &[&Der], trusted: &[&Der]) -> Option<&'static str> {
    let [mut sent, mut trusted] =
        [sent, trusted].map(|list| Vec::from_iter(list.iter().copied().cloned()));
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_000_000_000));
    let [first, second] = [(); 2].map(|()| {
        sent.reverse();
        trusted.reverse();
        let chain = Chain { end_entity, intermediates: &sent, usage: Usage::Server, now };
        Store::new(trusted.clone()).verify(chain).err().as_ref().map(Refusal::summary)
    });
    assert_eq!(first, second);
    first
}

#[test]
fn a_flawed_issuer_is_refused_and_hides_no_sound_version_of_itself() {
    let [root, upper, lower, server] = ["root", "upper", "lower", "server"].map(Party::new);
    let leaf = server.by(&lower, LEAF);
    let lower = lower.by(&upper, SOUND);
    let [good_root, good] = [&root, &upper].map(|party| party.by(&root, SOUND));
    for (flaw, why) in FLAWS {
        let [bad_root, bad] = [&root, &upper].map(|party| party.by(&root, flaw));
        assert_eq!(refusal(&leaf, &[&lower, &bad], &[&good_root]), Some(why));
        assert_eq!(refusal(&leaf, &[&lower, &good], &[&bad]), Some(why));
        assert_eq!(refusal(&leaf, &[&lower, &good, &good_root], &[&bad_root]), Some(why));
        assert_eq!(refusal(&leaf, &[&lower, &bad, &good], &[]), Some("is not trusted"));
        assert_eq!(refusal(&leaf, &[&lower, &bad, &good], &[&good_root]), None);
        assert_eq!(refusal(&leaf, &[&lower, &good], &[&bad, &good_root]), None);
        assert_eq!(refusal(&leaf, &[&lower, &good], &[&bad_root, &good_root]), None);
    }
}

#[test]
fn cas_and_servers_may_share_a_name() {
    let [mut old, new, server] = ["root"; 3].map(Party::new);
    old.key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let leaf = server.by(&new, LEAF);
    let root = old.by(&old, LAST_CA);
    assert_eq!(refusal(&leaf, &[], &[&root]), Some("is not trusted"));
    assert_eq!(refusal(&leaf, &[], &[&root, &new.by(&new, SOUND)]), None);
    assert_eq!(refusal(&leaf, &[&new.by(&old, SOUND)], &[&root]), None);
}

#[test]
fn a_key_identifier_finds_its_root_among_many_of_the_same_name() {
    let [other, root, mut server] = ["root", "root", "server"].map(Party::new);
    server.params.use_authority_key_identifier_extension = true;
    let [wrong, right] = [&other, &root].map(|party| party.by(party, SOUND));
    let trusted = [vec![&wrong; 101], vec![&right]].concat();
    assert_eq!(refusal(&server.by(&root, LEAF), &[], &trusted), None);
}

#[test]
fn a_path_has_up_to_six_intermediates_even_if_they_share_a_name() {
    let mut keys = ["root"; 9].map(Party::new);
    for key in &mut keys {
        key.params.use_authority_key_identifier_extension = true;
    }
    let leaf = keys[0].by(&keys[1], LEAF);
    let links: Vec<_> = keys[1..].windows(2).map(|pair| pair[0].by(&pair[1], SOUND)).collect();
    for (root, expected) in [(&keys[7], None), (&keys[8], Some("has too many intermediates"))] {
        assert_eq!(refusal(&leaf, &Vec::from_iter(&links), &[&root.by(root, SOUND)]), expected);
    }
}

#[test]
fn each_present_issuer_of_a_pinned_certificate_needs_a_current_version() {
    let [root, issuer, server] = ["root", "issuer", "server"].map(Party::new);
    let leaf = server.by(&issuer, SOUND);
    let [current, expired] = [SOUND, EXPIRED].map(|change| issuer.by(&root, change));
    assert_eq!(refusal(&leaf, &[&current, &expired], &[&leaf]), None);
    assert_eq!(refusal(&leaf, &[&current], &[&leaf, &expired]), None);
    assert_eq!(refusal(&leaf, &[&current, &root.by(&issuer, SOUND)], &[&leaf]), None);
    assert_eq!(refusal(&leaf, &[&expired], &[&leaf]), Some("has an expired issuer"));
    let root = root.by(&root, EXPIRED);
    assert_eq!(refusal(&leaf, &[&current], &[&leaf, &root]), Some("has an expired issuer"));
}
