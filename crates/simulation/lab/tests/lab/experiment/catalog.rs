//! Checks that the catalog describes the protocols and settings that experiments accept.

use bruit_lab::experiment::*;

const EXPERIMENT: Experiment = Experiment { horizon: 100, ..Experiment::new(20, 1) };

/// Returns an example value for a setting, together with the settings that it requires.
fn example(key: &str, name: &str) -> &'static str {
    match (key, name) {
        ("exchange", _) => "exchange=push",
        ("copies" | "hops", _) => "exchange=push-then-pull,copies=2,hops=2",
        ("stop", _) => "stop=coin",
        ("miss", _) => "miss=0.01",
        ("redistribute", _) => "sync-every=5,redistribute=false",
        ("compare" | "within", _) => "compare=recent,within=5",
        ("known", _) => "known=90%",
        ("repair" | "every", _) => "repair=ack,every=3",
        ("session" | "sessions", _) => "repair=nak,session=3,sessions=2",
        ("feedback", _) => "feedback=false",
        ("reset", _) => "reset=false",
        ("minimize", _) => "exchange=push-pull,minimize=true",
        ("gossip", _) => "gossip=false",
        ("spread", "events") => "spread=tree",
        ("spread", _) => "spread=false",
        ("k", _) => "k=2",
        ("rumor-every", _) => "rumor-every=2",
        ("sync-every", _) => "sync-every=2",
        ("contacts", _) => "contacts=2",
        ("connections", _) => "connections=2",
        ("hunt", _) => "connections=2,hunt=2",
        ("burst", _) => "burst=2",
        ("fan-out", _) => "fan-out=2",
        ("items", _) => "items=10",
        ("live", _) => "live=2",
        ("accuracy", _) => "accuracy=0.1%",
        other => panic!("no example of {other:?}"),
    }
}

#[test]
fn every_documented_setting_is_accepted() {
    for entry in CATALOG {
        let read = |text: String| Runnable::new(&text.parse::<Setup>()?, &EXPERIMENT).map(drop);
        assert_eq!(read(entry.name.to_owned()), Ok(()));
        assert!(entry.alias.is_none_or(|alias| alias == entry.expands_to.0), "{}", entry.name);
        for setting in entry.settings {
            // Names such as `push` already imply the `exchange` setting.
            let implied = entry.expands_to.1.split('=').next().filter(|key| !key.is_empty());
            let given: Vec<&str> = example(setting.key, entry.name)
                .split(',')
                .filter(|part| implied.is_none_or(|key| !part.starts_with(key)))
                .collect();
            let text = format!("{}:{}", entry.name, given.join(","));
            assert!(given.iter().any(|part| part.starts_with(setting.key)), "{text}");
            assert_eq!(read(text.clone()), Ok(()), "{text}");
        }
    }
}

#[test]
fn every_subject_is_in_the_catalog() {
    let named: Vec<&str> = CATALOG.iter().map(|entry| entry.expands_to.0).collect();
    assert!(Runnable::names().iter().all(|name| named.contains(name)));
    for (typed, expanded) in [
        ("push:k=2", "rumor:exchange=push,k=2"),
        ("gossip", "rumor"),
        ("direct-mail:burst=2", "mail:burst=2"),
    ] {
        let setup: Setup = typed.parse().expect("valid setup");
        assert_eq!((setup.to_string().as_str(), setup.display_name().as_str()), (expanded, typed));
    }
}
