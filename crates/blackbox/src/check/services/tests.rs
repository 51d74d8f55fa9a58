use super::*;
use crate::check::builder::*;
use crate::history::ClusterEvent;
use crate::history::Outcome::Acknowledged;
use crate::history::services::Instance;

const SERVICE: &str = "s0";

/// A list with one instance of n1, or with none.
fn listing(service: &str, serial: Option<u64>) -> Listing {
    let instance = |serial| {
        ((N1, service.to_owned()), Instance { serial, is_draining: false, is_healthy: true })
    };
    Listing { is_stale: false, instances: serial.map(instance).into_iter().collect() }
}

impl Builder {
    fn change_service(self, node: Node, service: &str, action: Action, outcome: Outcome) -> Self {
        self.push(history::Event::Services(Event::Write(Write {
            node,
            service: service.into(),
            action,
            outcome,
        })))
    }

    fn register(self, serial: u64, outcome: Outcome) -> Self {
        self.change_service(N1, SERVICE, Action::Register(serial), outcome)
    }

    fn list_services(self, node: Node, answer: Answer) -> Self {
        self.push(history::Event::Services(Event::Read(node, answer)))
    }

    fn n2_lists(self, serial: u64) -> Self {
        self.list_services(N2, Ok(listing(SERVICE, Some(serial))))
    }

    fn ends_with_lists(self, answers: [Answer; 3]) -> Vec<Rule> {
        self.push(history::Event::Services(Event::Snapshot(
            NODES.into_iter().zip(answers).collect(),
        )))
        .violations()
    }

    fn all_list(self, listing: &Listing) -> Vec<Rule> {
        self.ends_with_lists(NODES.map(|_| Ok(listing.clone())))
    }
}

#[test]
fn settled_nodes_give_the_same_current_list() {
    let (registered, good) = (history().register(1, Acknowledged), listing(SERVICE, Some(1)));
    assert_eq!(registered.clone().all_list(&good), OK);
    for bad in [
        Err("503".into()),
        Ok(listing(SERVICE, None)),
        Ok(Listing { is_stale: true, ..good.clone() }),
    ] {
        assert_eq!(
            registered.clone().ends_with_lists([Ok(good.clone()), Ok(good.clone()), bad]),
            [Rule::ServiceConvergence]
        );
    }
    let mut down = good;
    down.instances.values_mut().for_each(|instance| instance.is_healthy = false);
    assert_eq!(registered.all_list(&down), [Rule::ServiceConvergence]);
}

#[test]
fn registrations_and_removals_last_as_long_as_the_data() {
    let (present, absent) = (listing(SERVICE, Some(1)), listing(SERVICE, None));
    let restarted = history().register(1, Acknowledged).restart(N1);
    assert_eq!(restarted.clone().all_list(&present), OK);
    assert_eq!(restarted.clone().all_list(&absent), [Rule::ServiceOwner]);
    let erased = restarted.clone().cluster(ClusterEvent::MemoryLost(N1));
    assert_eq!(erased.clone().all_list(&absent), OK);
    assert_eq!(erased.all_list(&present), [Rule::ServiceOwner]);
    let removed = restarted.change_service(N1, SERVICE, Action::Remove, Acknowledged).restart(N1);
    assert_eq!(removed.clone().all_list(&present), [Rule::ServiceOwner]);
    assert_eq!(removed.fault(Fault::Restore(N1)).all_list(&present), OK);
}

#[test]
fn a_drain_survives_a_restart() {
    let registered = history().change_service(N1, DRAINED, Action::Register(0), Acknowledged);
    let drained =
        registered.clone().change_service(N1, DRAINED, Action::Drain, Acknowledged).restart(N1);
    let (passing, mut draining) = (listing(DRAINED, Some(0)), listing(DRAINED, Some(0)));
    draining
        .instances
        .values_mut()
        .for_each(|instance| (instance.is_draining, instance.is_healthy) = (true, false));
    assert_eq!(drained.clone().all_list(&draining), OK);
    assert_eq!(drained.all_list(&passing), [Rule::ServiceOwner]);
    assert_eq!(registered.all_list(&draining), [Rule::ServiceOwner]);
}

#[test]
fn only_registered_instances_are_listed() {
    assert_eq!(history().register(1, unknown()).n2_lists(1).violations(), OK);
    assert_eq!(history().register(1, refused()).n2_lists(1).violations(), [Rule::ServiceOrder]);
    assert_eq!(history().n2_lists(1).register(1, Acknowledged).violations(), [Rule::ServiceOrder]);
}

#[test]
fn a_process_does_not_return_to_an_older_registration() {
    let replaced = history().register(1, Acknowledged).register(2, Acknowledged);
    assert_eq!(replaced.clone().n2_lists(1).n2_lists(2).violations(), OK);
    assert_eq!(
        replaced.clone().n2_lists(2).restart(N1).n2_lists(1).violations(),
        [Rule::ServiceOrder]
    );
    assert_eq!(replaced.clone().n2_lists(2).restart(N2).n2_lists(1).violations(), OK);
    assert_eq!(replaced.n2_lists(2).fault(Fault::Restore(N1)).n2_lists(1).violations(), OK);
}

#[test]
fn a_node_that_starts_cut_off_gives_no_list() {
    let cut_off = history().fault(Fault::Kill(N2)).isolate(N2).fault(Fault::Start(N2));
    assert_eq!(cut_off.clone().list_services(N2, Err("503".into())).violations(), OK);
    assert_eq!(
        cut_off.clone().list_services(N2, Ok(Listing::default())).violations(),
        [Rule::ServiceSync]
    );
    assert_eq!(
        cut_off.fault(Fault::Heal).list_services(N2, Ok(Listing::default())).violations(),
        OK
    );
    assert_eq!(
        history().restart(N2).isolate(N2).list_services(N2, Ok(Listing::default())).violations(),
        OK
    );
}

#[test]
fn a_service_on_all_other_nodes_is_never_empty() {
    let register = |history: Builder, node| {
        history.change_service(node, PERMANENT, Action::Register(0), Acknowledged)
    };
    let wiped = NODES.into_iter().fold(history(), register).fault(Fault::Wipe(N2));
    assert_eq!(wiped.clone().list_services(N2, Ok(listing(PERMANENT, Some(0)))).violations(), OK);
    assert_eq!(
        wiped.clone().list_services(N2, Ok(Listing::default())).violations(),
        [Rule::ServiceSync]
    );
    assert_eq!(
        wiped.fault(Fault::Wipe(N3)).list_services(N2, Ok(Listing::default())).violations(),
        OK
    );
}
