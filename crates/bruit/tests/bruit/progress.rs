//! A program learns that its replica is stale.
#![cfg(all(feature = "kv", feature = "ring"))]

use crate::network::{SECOND, start_all};
use bruit::testkit::for_each_seed;
use tokio::time::sleep;

#[test]
fn a_wrong_mtu_fails_the_check_but_not_readiness() {
    for_each_seed([1], async |network| {
        let [a, _b, c] =
            start_all(&network, |builder| builder.kv(bruit::kv::Config::default())).await;
        sleep(15 * SECOND).await;
        network.set_path_mtu("c", 1_400);
        a.kv().put("config", vec![7; 20_000]).await.unwrap();
        sleep(60 * SECOND).await;
        let message = c.stalled_repairs().await.unwrap()[0].to_string();
        assert!(message.contains("key-value entries differ from those of a, b,"), "{message}");
        assert!(message.contains("MTU"), "{message}");
        assert!(message.contains("probably at this node"), "{message}");
        let mut with_one_peer = c.stalled_repairs().await.unwrap().remove(0);
        with_one_peer.peers.truncate(1);
        assert!(with_one_peer.to_string().contains("probably at a,"), "{with_one_peer}");
        let healthy = [
            "bruit_health_check{check=\"progress\"} 1\n",
            "bruit_repair_stalled_seconds{data=\"keys\"} 0\n",
        ];
        let page = c.metrics().await.unwrap();
        assert!(!healthy.iter().any(|line| page.contains(line)), "{page}");
        assert!(page.contains("bruit_ready 1\n"), "{page}");

        network.heal();
        sleep(30 * SECOND).await;
        let page = c.metrics().await.unwrap();
        assert!(healthy.iter().all(|line| page.contains(line)), "{page}");
    });
}
