//! Key files.

use super::{key, vector};
use bruit_observe::serf::{Client, Codec, Keyring, KeyringError};

#[test]
fn keys_are_found_however_the_file_was_saved() {
    let (right, other) = (key(16), key(24));
    for text in [
        right.clone(),
        format!("{right}\r\n"),
        format!("# staging\n\n  {other}  # old\n\"{right}\"\n"),
        right.trim_end_matches('=').to_owned(),
        format!("[\"{other}\",\"{right}\"]"),
        format!("\r\n[\r\n  \"{right}\"\r\n]\r\n"),
        format!("{{\"datacenter\": \"dc1\", \"encrypt\": \"{right}\"}}"),
        format!("{{\"encrypt_key\": \"{right}\"}}"),
    ] {
        let mut codec = Codec::new("", Some(Keyring::parse(&text).expect(&text))).unwrap();
        assert!(codec.open(&vector("encrypted-v0")).is_ok(), "{text}");
    }
}

#[test]
fn errors_name_the_cause_and_never_a_key() {
    let secret = key(32);
    for (text, expected) in [
        ("# none\n".to_owned(), KeyringError::Empty),
        ("[]".to_owned(), KeyringError::Empty),
        (format!("{{\"key\": \"{secret}\"}}"), KeyringError::Empty),
        (format!("{secret}\n{secret} {secret}"), KeyringError::Base64(2)),
        (format!("[[\"{secret}\"]]"), KeyringError::Base64(1)),
        (format!("[\n{secret}]"), KeyringError::Json { line: 2, column: 1 }),
        (key(20), KeyringError::Size { position: 1, size: 20 }),
        (format!("{secret}\n").repeat(65), KeyringError::TooMany(65)),
    ] {
        assert_eq!(Keyring::parse(&text).unwrap_err(), expected, "{text}");
    }
    let client = format!("{:?}", Client::new("", Some(Keyring::parse(&secret).unwrap())).unwrap());
    assert!(client.contains("Keyring { keys: 1 }") && !client.contains(&secret), "{client}");
}
