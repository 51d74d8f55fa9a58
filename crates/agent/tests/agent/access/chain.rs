//! Certificate chains with intermediates.

use super::{Site, assert_contains, finish};
use crate::debian::require;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

/// Returns the certificate of a CA that expires at the start of `year`, and its issuer.
fn intermediate(
    name: &str,
    year: i32,
    parent: &Issuer<'_, KeyPair>,
) -> (String, Issuer<'static, KeyPair>) {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    (params.is_ca, params.not_after) =
        (IsCa::Ca(BasicConstraints::Unconstrained), date_time_ymd(year, 1, 1));
    params.distinguished_name.push(DnType::CommonName, name);
    (params.signed_by(&key, parent).unwrap().pem(), Issuer::new(params, key))
}

#[test]
fn expired_intermediates_cause_warnings() {
    let mut site = Site::new(&[]);
    let (cross_signed, root) = intermediate("root", 2002, &site.ca);
    let (expired, _) = intermediate("issuer", 2001, &root);
    let (current, issuer) = intermediate("issuer", 2100, &root);
    site.ca = issuer;
    site.issue(2100);
    let leaf = site.read("cert.pem");
    let validate = |rest: &[&str], code| {
        site.write("cert.pem", leaf.clone() + &rest.concat());
        site.run("config validate -c bruit.toml", code)
    };
    assert_contains(&validate(&[&expired], 0), "certificate \"CN=issuer\" expired at 2001-01-01");
    assert_contains(
        &validate(&[&current, &cross_signed], 0),
        "warning: the intermediate certificate \"CN=root\" expired",
    );
    assert_eq!(validate(&[&expired, &current], 0), "the settings are valid\n");
}

#[test]
#[ignore = "needs curl"]
fn intermediate_is_served_without_a_newline_before_it_and_counts_for_the_expiry() {
    require(&[("curl", "curl")]);
    let mut site = Site::new(&[("viewer", "read")]);
    let (certificate, issuer) = intermediate("issuer", 2100, &site.ca);
    site.ca = issuer;
    site.issue(2101);
    site.write("cert.pem", site.read("cert.pem").trim_end().to_owned() + &certificate);
    let _agent = site.start();
    finish(&mut site.remote("viewer", "info"), 0);
    assert_contains(
        &site.curl(Some("viewer"), &["GET /metrics"])[0].1,
        "\nbruit_tls_certificate_expiry_seconds 4102444800\n",
    );
}
