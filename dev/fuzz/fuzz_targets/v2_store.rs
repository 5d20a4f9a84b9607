//! Any bytes as the JSON of a `.snap` file: an error, or a store that survives its own encoding.
#![no_main]
use libfuzzer_sys::fuzz_target;
use varve_raftnode::membership::Cluster;
use varve_v2store::Store;

fuzz_target!(|data: &[u8]| {
    if let Ok(store) = Store::from_json(data) {
        let json = store.to_json();
        let again = Store::from_json(&json).expect("own JSON parses");
        assert_eq!(again.to_json(), json);
        drop(Cluster::from_v2(&store, 1, 2));
    }
});
