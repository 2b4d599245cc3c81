//! The table of measured rows: one line for each workload and number of clients.

use super::row::{Row, median};

const HEAD: [&str; 18] = [
    "workload",
    "clients",
    "aspen op/s",
    "mean ms",
    "p50 ms",
    "p99 ms",
    "attempts",
    "peer op/s",
    "p50 ms",
    "p99 ms",
    "attempts",
    "op/s ratio",
    "RSS MiB",
    "CPU us/op",
    "peer CPU",
    "busiest node CPU",
    "client CPU",
    "limit ms",
];

/// A Markdown table that also reads well as text. The ratio is Aspen's operations per second over
/// the peer's; a cell without a figure is a dash.
pub(super) fn table(rows: &[Row]) -> String {
    let lines: Vec<_> = rows.chunk_by(Row::matches).filter_map(cells).collect();
    let peer = rows.iter().find(|row| row.system != "aspen").map_or("peer", |row| &row.system);
    let head = HEAD.map(|heading| heading.replace("peer", peer));
    render(head.each_ref().map(String::as_str), &lines)
}

/// Aligns cells under their headings.
pub(super) fn render<const N: usize>(head: [&str; N], lines: &[[String; N]]) -> String {
    let width = |column: usize| {
        let cells = lines.iter().map(|line| line[column].len());
        cells.chain([head[column].len()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..N).map(width).collect();
    let head = line(&head.map(String::from), &widths);
    let rule: Vec<_> =
        widths.iter().map(|width| format!("{:->width$}:", "", width = width + 1)).collect();
    let rule = format!("|{}|", rule.join("|"));
    let body = lines.iter().map(|cells| line(cells, &widths));
    [head, rule].into_iter().chain(body).collect::<Vec<_>>().join("\n")
}

/// Formats the median of paired runs' ratios, and their range if there are several.
pub(super) fn ratios(ratios: impl Iterator<Item = Option<f64>> + Clone) -> String {
    let Some(median) = median(ratios.clone()) else { return "-".to_owned() };
    let extreme = |pick: fn(f64, f64) -> f64| ratios.clone().flatten().fold(median, pick);
    match ratios.clone().count() {
        1 => format!("{median:.2}"),
        _ => format!("{median:.2} ({:.2}-{:.2})", extreme(f64::min), extreme(f64::max)),
    }
}

/// Formats both systems' runs of one row.
fn cells(runs: &[Row]) -> Option<[String; HEAD.len()]> {
    let (ours, theirs): (Vec<_>, Vec<_>) = runs.iter().partition(|row| row.system == "aspen");
    let (row, peer) = (&Row::median_of(&ours)?, Row::median_of(&theirs));
    let dash = || "-".to_string();
    let of_peer = |value: fn(&Row) -> String| peer.as_ref().map_or_else(dash, value);
    Some([
        row.workload.clone(),
        row.clients.to_string(),
        rate(row),
        row.mean_us.map_or_else(dash, ms),
        ms(row.p50_us),
        ms(row.p99_us),
        attempts(row),
        of_peer(rate),
        of_peer(|peer| ms(peer.p50_us)),
        of_peer(|peer| ms(peer.p99_us)),
        of_peer(attempts),
        ratios(ours.iter().zip(&theirs).map(|(row, peer)| Some(row.ops_per_s / peer.ops_per_s))),
        row.rss_mib_max.map_or_else(dash, |mib| mib.to_string()),
        cpu_us(row.cpu_us_per_op),
        of_peer(|peer| cpu_us(peer.cpu_us_per_op)),
        cpu_us(row.busiest_cpu_us_per_op),
        cpu_us(row.client_cpu_us_per_op),
        row.limit_us.map_or_else(dash, ms),
    ])
}

/// Formats a row's operations per second, with its errors if it has any.
pub(super) fn rate(row: &Row) -> String {
    let errors = if row.errors == 0 { String::new() } else { format!(" ({} errors)", row.errors) };
    format!("{:.*}{errors}", usize::from(row.ops_per_s < 100.0), row.ops_per_s)
}

pub(super) fn cpu_us(us: Option<f64>) -> String {
    us.map_or_else(|| "-".to_string(), |us| format!("{us:.1}"))
}

fn attempts(row: &Row) -> String {
    row.attempts_per_commit.map_or_else(|| "-".to_string(), |attempts| format!("{attempts:.2}"))
}

pub(super) fn ms(us: u64) -> String {
    format!("{}.{:02}", us / 1000, us % 1000 / 10)
}

fn line(cells: &[String], widths: &[usize]) -> String {
    let padded = cells.iter().zip(widths).map(|(cell, width)| format!(" {cell:>width$} "));
    format!("|{}|", padded.collect::<Vec<_>>().join("|"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn row(system: &str, clients: u64, ops_per_s: f64) -> Row {
        let json = format!(
            r#"{{"system":"{system}","workload":"put","clients":{clients},"nodes":3,
                "ops_per_s":{ops_per_s},"p50_us":1500,"p99_us":20000,"max_us":1,"errors":0}}"#
        );
        serde_json::from_str(&json).unwrap()
    }

    #[test]
    fn ratios_compare_the_runs_of_a_pair() {
        let pair = |(ours, theirs)| [row("aspen", 1, ours), row("etcd", 1, theirs)];
        let text = table([(100.0, 50.0), (900.0, 300.0), (200.0, 400.0)].map(pair).as_flattened());
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(text.contains(" 2.00 (0.50-3.00) ") && text.contains(" 200 "), "{text}");
    }

    #[test]
    fn the_headings_name_the_peer() {
        let text = table(&[row("aspen", 1, 100.0), row("hiqlite", 1, 50.0)]);
        assert!(text.contains(" hiqlite op/s ") && text.contains(" hiqlite CPU "), "{text}");
    }

    #[test]
    fn the_mean_and_the_attempts_are_medians_of_the_runs() {
        let run = |(us, attempts)| Row {
            mean_us: Some(us),
            attempts_per_commit: Some(attempts),
            ..row("aspen", 1, 1.0)
        };
        let text = table(&[(9_000, 1.0), (7_000, 3.25), (1_000, 8.0)].map(run));
        assert!(text.contains(" 7.00 ") && text.contains(" 3.25 "), "{text}");
    }

    #[test]
    fn rows_are_paired_with_the_peers_and_every_line_has_one_width() {
        let text =
            table(&[row("aspen", 1, 100.0), row("aspen", 64, 300.0), row("etcd", 64, 120.0)]);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[2].contains(" - "), "{text}");
        assert!(lines[3].contains(" 2.50 ") && lines[3].contains(" 20.00 "), "{text}");
        assert!(lines.iter().all(|line| line.len() == lines[0].len()), "{text}");
    }
}
