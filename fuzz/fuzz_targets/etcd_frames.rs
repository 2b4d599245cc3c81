//! HTTP/2 frames of an etcd client: the repair does not depend on how they arrive, and is complete.
#![no_main]

use aspen_etcd::server::AuthorityFilter;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let whole = AuthorityFilter::default().filter(bytes);
    let mut filter = AuthorityFilter::default();
    assert_eq!(bytes.chunks(5).flat_map(|chunk| filter.filter(chunk)).collect::<Vec<_>>(), whole);
    assert_eq!(AuthorityFilter::default().filter(&whole), whole);
});
