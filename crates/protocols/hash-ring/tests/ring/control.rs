//! The precedence between stored commands and the configured status.

use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, Restored};
use bruit_ring::RingStatus::{Joining, Left, Ready};
use bruit_ring::control::Control;

#[test]
fn a_stored_command_applies_only_to_the_setting_that_it_overrode() {
    // `Left`, commanded while `Ready` was configured.
    let restored = Restored::new([(b"command".to_vec(), vec![1, 3])].into());
    for (configured, wanted) in [(Some(Ready), Left), (Some(Joining), Joining), (None, Joining)] {
        assert_eq!(Control::new(configured, &restored).role().wanted, wanted);
    }
    for damaged in [vec![], vec![1], vec![1, 9]] {
        let restored = Restored::new([(b"command".to_vec(), damaged)].into());
        assert_eq!(Control::new(Some(Ready), &restored).role().wanted, Ready);
    }
}

#[test]
fn a_command_takes_effect_only_after_it_is_stored() {
    let mut net =
        Harness::new(1, 1, Links::default(), |_| Control::new(Some(Ready), &Restored::default()));
    net.turn(1, |control, cx| {
        control.command(cx, Left, None, bruit_ring::control::Lifetime::Stored);
        assert_eq!(control.next_status(), None);
    });
    net.run(Duration::from_secs(2));
    assert_eq!(net.site(1).next_status(), Some(Left));
}
