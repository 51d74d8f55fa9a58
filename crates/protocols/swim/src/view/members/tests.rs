use super::*;
use bruit_proto::Tags;

fn record(name: &str) -> Arc<Record> {
    Arc::new(Record::new(name, 1, vec!["10.0.0.1:7946".parse().unwrap()], Tags::default()).unwrap())
}

fn table(base: &[u32], overrides: &[u32]) -> Members {
    let base = SharedView::new(base.iter().map(|i| record(&format!("n{i}"))).chain([record("me")]));
    let mut members = Members::new(Arc::new(base), record("me"));
    overrides
        .iter()
        .for_each(|i| members.insert(record(&format!("n{i}")), 1, Status::Alive, Time::ZERO));
    members
}

fn live(members: &Members) -> Vec<PeerId> {
    let mut all: Vec<_> = (0..members.live_count()).map(|i| members.live_at(i)).collect();
    all.sort();
    all
}

/// A table behaves the same whether its members are in the base or in the overrides.
#[test]
fn base_and_overrides_behave_as_one_table() {
    let all: Vec<u32> = (0..20).collect();
    let mut tables = [table(&all, &[]), table(&all[..7], &all[7..]), table(&[], &all)];
    tables[2].update(record("me").id(), |m| m.incarnation = 1);
    let third = record("n3").id();
    let steps: [&dyn Fn(&mut Members); 5] = [
        &|_| (),
        &|m| m.update(third, |m| m.status = Status::Suspect),
        &|m| m.update(third, |m| m.status = Status::Dead),
        &|m| m.update(record("n11").id(), |m| m.incarnation = 7),
        &|m| m.remove(record("n0").id()),
    ];
    for step in steps {
        tables.iter_mut().for_each(step);
        let [a, b, c] = &tables;
        assert!(a.digest() == b.digest() && b.digest() == c.digest());
        assert!(live(a) == live(b) && live(b) == live(c));
        assert!(a.iter().count() == c.iter().count() && b.tombstone_count() == c.tombstone_count());
        let ring =
            |m: &Members| live(m).iter().map(|p| (m.next(*p), m.previous(*p))).collect::<Vec<_>>();
        assert!(ring(a) == ring(b) && ring(b) == ring(c));
        let visited = |m: &Members| {
            let mut all: Vec<_> = (0..m.live_count()).map(|k| m.nth_after_me(k)).collect();
            all.sort();
            all
        };
        assert_eq!(visited(c), live(c));
        assert!(visited(a).iter().chain(&visited(b)).all(|p| live(a).contains(p)));
        // While all members are live, each is visited exactly once, including the suspect.
        assert!(c.tombstone_count() > 0 || (visited(a) == live(a) && visited(b) == live(b)));
    }
}

#[test]
fn contact_ids_are_not_in_the_base() {
    let members = table(&[1, 2, 3], &[]);
    assert!((0..4096).all(|i| members.get(PeerId::contact(i << 51)).is_none()));
}

#[test]
fn suspicion_does_not_change_the_digest_and_death_does() {
    let (mut a, b) = (table(&[], &[1, 2, 3]), table(&[], &[3, 2, 1]));
    assert_eq!(a.digest(), b.digest());
    a.update(record("n3").id(), |m| m.status = Status::Suspect);
    assert_eq!(a.digest(), b.digest());
    a.update(record("n3").id(), |m| m.status = Status::Dead);
    assert_ne!(a.digest(), b.digest());
}
