//! Rate limits of tickets, as their holders and a monitoring system see them.

use aspen_tests::ProcessCluster;

use crate::ports::free_address;
use crate::shell::{aspen, eventually, output, scrape, with};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process_a_ticket_over_its_limit_is_refused_and_others_are_not() {
    let ops = free_address();
    let flags = move |_| vec![format!("--ops-listen={ops}"), "--ticket-bytes-per-s-max=100".into()];
    let cluster = ProcessCluster::start_with(1, flags).await;
    let run = |ticket: &str, command: &str| output(&mut aspen(ticket, command));
    let [writer, reader] = ["write", "read"]
        .map(|rights| run(&cluster.ticket(), &format!("ticket --rights {rights}")).unwrap());
    run(&writer, &format!("kv set large {}", "v".repeat(100_000))).unwrap();
    assert_eq!(run(&reader, "kv get large").unwrap().len(), 100_001);
    for (ticket, command) in
        [(&writer, "kv set k v --timeout 1s"), (&reader, "kv get large --timeout 1s")]
    {
        eventually(|| with("rate limit of 100 bytes a second", run(ticket, command).unwrap_err()));
        with("only an admin ticket can issue", run(ticket, "ticket").unwrap_err()).unwrap();
        run(ticket, "cluster status").unwrap();
    }
    run(&cluster.ticket(), "kv set k v").unwrap();
    let metrics = scrape(&ops.to_string()).unwrap();
    let refused = metrics
        .lines()
        .find_map(|it| it.strip_prefix("aspen_requests_rate_limited_total{limit=\"bytes\"} "));
    assert!(refused.unwrap().parse::<u64>().unwrap() >= 2);
}
