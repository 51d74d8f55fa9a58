//! Round trips through the message decoders. Those of the key-value store are in `kv_messages`.
#![no_main]

use bruit_fuzz::round_trip;
use bruit_proto::Record;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    round_trip::<Record>(bytes);
    round_trip::<bruit_swim::Message>(bytes);
    round_trip::<bruit_events::Message>(bytes);
    round_trip::<bruit_aggregate::Message>(bytes);
    round_trip::<bruit_history::Message>(bytes);
    round_trip::<bruit_query::Direct>(bytes);
    round_trip::<bruit_state::Message>(bytes);
    round_trip::<bruit_stacks::Message>(bytes);
    round_trip::<bruit_stacks::ring::agreement::Message>(bytes);
    round_trip::<bruit_stacks::unicast::Message>(bytes);
    round_trip::<<bruit_stacks::Stack as bruit_proto::Protocol>::Message>(bytes);
});
