//! The collection of the tombstones of keys with a TTL.

use crate::common::{Cluster, del, millis, put};
use bruit_kv::Mutation;
use bruit_proto::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn lease(key: &str, ttl: Duration) -> Mutation {
    Mutation { ttl: Some(ttl), ..put(key, "token") }
}

#[test]
fn reusing_a_key_does_not_prolong_its_tombstone() {
    for is_deleted in [false, true] {
        let mut cluster = Cluster::new(2, 75, 0);
        for _ in 0..30 {
            cluster.write(1, &[lease("lock", millis(1000))]).unwrap();
            if is_deleted {
                cluster.write(1, &[del("lock")]).unwrap();
            }
            cluster.h.run(millis(2000));
        }
        cluster.h.run(MINUTE * 9);
        assert!((1..=2).all(|i| cluster.h.site(i).table().tombstones() == 1));
        cluster.h.run(MINUTE + millis(1000));
        assert!((1..=2).all(|i| cluster.h.site(i).table().tombstones() == 0));
    }
}
