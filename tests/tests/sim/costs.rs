//! A cluster grows by nodes and shards, and what a write costs does not.

use aspen_tests::sim::Costs;

#[test]
fn slow_a_write_costs_the_same_in_a_cluster_of_any_size() {
    for (nodes, shards) in [(3, 1), (3, 16), (9, 16), (9, 64)] {
        for keys in [1, 2] {
            let costs = Costs::measure(nodes, shards, keys);
            println!("{nodes} nodes, {shards} shards, {keys} keys: {costs:.2?}");
            // Keys of two shards are prepared, decided and finished, and later forgotten.
            let entries = if keys == 1 || shards == 1 { 1.0 } else { 4.0 };
            // Two followers are sent an entry, and three logs are synced. Groups that are written
            // to need no heartbeats, which the idle cluster sent.
            assert!(costs.messages > 0.5 && costs.messages < 2.2 * entries, "{costs:?}");
            assert!(costs.syncs > 1.9 && costs.syncs < 3.3 * entries, "{costs:?}");
        }
    }
}

/// `ASPEN_SIM_NODES` names other sizes, separated by commas.
fn sizes() -> Vec<u16> {
    let sizes = std::env::var("ASPEN_SIM_NODES").unwrap_or_else(|_| "3,10".to_owned());
    sizes.split(',').map(|nodes| nodes.parse().unwrap()).collect()
}

#[test]
fn slow_traffic_does_not_grow_with_the_cluster() {
    for nodes in sizes() {
        let [one, two, idle] = Costs::measure_size(nodes);
        println!("{nodes} nodes: one key {one:.2?}, two keys {two:.2?}, idle node {idle:.1?}");
        assert!(one.messages < 2.2 && two.messages < 4.0 * 2.2, "{one:?}, {two:?}");
    }
}

#[test]
fn slow_a_resize_sends_each_key_once_to_each_replica() {
    for nodes in sizes() {
        let moved = Costs::measure_growth(nodes);
        println!("{nodes} nodes: moved key {moved:.3?}");
        // A key with its value has 272 bytes. The coordinator may hold one of the three replicas.
        assert!(moved.bytes > 2.0 * 272.0 && moved.bytes < 4.0 * 272.0, "{moved:?}");
    }
}
