//! Screens of nodes, groups and shards.

use std::time::Duration;

use aspen_core::{LatencyCounts, NodeState, NodeStatus, ShardStatus};
use indicatif::HumanBytes;
use ratatui::prelude::*;
use ratatui::widgets::{Paragraph, RenderDirection, Row, Sparkline, Table, TableState, Wrap};

use super::panel;
use crate::cluster_sample::ClusterSample;
use crate::commands::cluster::view::{GROUP_COLUMNS, group_row, ids, resize, state};
use crate::commands::top::app::{App, SCREENS, Screen, requests_per_s};
use crate::text;

const NODE_HEADER: &[&str] = &[
    "node", "state", "leads", "op/s", "p99", "sync p99", "lag", "disk", "zone", "version",
    "address",
];
const SHARD_HEADER: &[&str] =
    &["shard", "group", "leader", "voters", "placed on", "size", "writes/s"];

/// The cells of a row, and whether all is well with it.
type Cells = (Vec<String>, bool);

pub(super) fn draw(app: &App, area: Rect, buffer: &mut Buffer) {
    let parts = [Constraint::Min(6), Constraint::Length(lower_height(app))];
    let [upper, lower] = Layout::vertical(parts).areas(area);
    let header = match app.screen {
        Screen::Nodes => {
            draw_graphs(app, lower, buffer);
            NODE_HEADER
        }
        Screen::Shards => {
            let moves = Paragraph::new(Text::from_iter(moves(app))).wrap(Wrap { trim: false });
            moves.block(panel("moves")).render(lower, buffer);
            SHARD_HEADER
        }
        _ => GROUP_COLUMNS,
    };
    let mut state = TableState::new().with_selected(app.selected);
    let table = table(header, rows(app)).block(panel(SCREENS[app.screen as usize].1));
    StatefulWidget::render(table, upper, buffer, &mut state);
}

/// The lines below the table.
pub(super) fn lower_height(app: &App) -> u16 {
    if app.screen == Screen::Groups { 0 } else { 9 }
}

pub(super) fn rows(app: &App) -> Vec<Cells> {
    let Some(sample) = &app.sample else { return Vec::new() };
    let shards = sample.status.shards.iter().flat_map(|map| &map.shards);
    let mut rows: Vec<Cells> = match app.screen {
        Screen::Nodes => sample.status.nodes.iter().map(|it| node_row(app, sample, it)).collect(),
        Screen::Shards => shards.map(|shard| shard_row(sample, shard)).collect(),
        _ => sample.groups().map(|it| (group_row(it), it.leader.is_some())).collect(),
    };
    rows.retain(|(cells, _)| app.passes_filter(&cells.join(" ")));
    rows
}

pub(super) fn table(header: &'static [&'static str], rows: Vec<Cells>) -> Table<'static> {
    let width = |(column, name): (usize, &&str)| {
        let cells = rows.iter().filter_map(|(cells, _)| cells.get(column));
        let widest = cells.map(|cell| Span::raw(cell).width()).fold(name.len(), usize::max);
        if column + 1 < header.len() {
            Constraint::Length(widest as u16)
        } else {
            Constraint::Fill(1)
        }
    };
    let widths: Vec<Constraint> = header.iter().enumerate().map(width).collect();
    let rows = rows.into_iter().map(|(cells, is_well)| {
        let row = Row::new(cells.iter().map(|cell| text::escape(cell.as_bytes())));
        if is_well { row } else { row.red() }
    });
    let table = Table::new(rows, widths).header(Row::new(header.iter().copied()).bold());
    table.column_spacing(2).row_highlight_style(Style::new().reversed())
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn node_row(app: &App, sample: &ClusterSample, node: &NodeStatus) -> Cells {
    let id = node.record.id;
    let recent = app.recent.iter().find(|report| report.node == id);
    let p99 = |counts: LatencyCounts| counts.percentile(99).map(|bound| format!("{bound:?}"));
    let ailment = sample.ailments_of(id).and_then(<[_]>::first);
    let cells = vec![
        id.to_string(),
        ailment.map_or(state(node.state), |ailment| ailment.cause.as_str()).to_owned(),
        sample.groups().filter(|group| group.leader == Some(id)).count().to_string(),
        or_dash(recent.map(requests_per_s)),
        or_dash(recent.and_then(|it| p99(it.requests))),
        or_dash(recent.and_then(|it| p99(it.syncs))),
        or_dash(sample.knows_lag(id).then(|| sample.lag_entries(id))),
        or_dash(node.disk_used_percent.map(|percent| format!("{percent} %"))),
        or_dash(node.zone.as_ref()),
        or_dash(node.version.as_ref()),
        node.record.addresses.join(" "),
    ];
    (cells, node.state == NodeState::Online && ailment.is_none())
}

fn shard_row(sample: &ClusterSample, shard: &ShardStatus) -> Cells {
    let group = sample.group(shard.group);
    let load = sample.loads().find(|load| load.group == shard.group);
    let cells = vec![
        shard.shard.to_string(),
        shard.group.to_string(),
        or_dash(group.and_then(|group| group.leader)),
        or_dash(group.map(|group| ids(&group.voters))),
        ids(&shard.replicas),
        or_dash(load.map(|load| HumanBytes(load.state_bytes))),
        or_dash(load.map(|load| load.writes_per_s)),
    ];
    (cells, group.is_some_and(|group| group.leader.is_some()))
}

/// The most urgent first.
fn moves(app: &App) -> Vec<Span<'static>> {
    let Some(sample) = &app.sample else { return Vec::new() };
    let placement = sample.status.placement.clone().unwrap_or_default();
    let resize = app.resize.as_ref().filter(|status| !resize::has_ended(status));
    let line = |part: &str, line: &String| format!("{part}: {}", text::escape(line.as_bytes()));
    let stuck = placement.blocked.iter().chain(resize.and_then(|it| it.problem.as_ref()));
    let mut lines: Vec<Span> = stuck.map(|it| line("stuck", it).red()).collect();
    lines.extend(resize.map(|it| line("resize", &resize::sentence(it)).yellow()));
    lines.extend(placement.under_way.iter().map(|it| line("moving", it).yellow()));
    lines.extend(sample.growth().map(|it| line("growth", &it.to_string()).into()));
    lines.extend(placement.done.iter().rev().map(|it| line("done", it).dim()));
    lines
}

fn draw_graphs(app: &App, area: Rect, buffer: &mut Buffer) {
    let [left, right] = Layout::horizontal([Constraint::Fill(1); 2]).areas(area);
    let shown = app.graph.iter().take(left.width.saturating_sub(2).into());
    let (rates, p99s): (Vec<u64>, Vec<u64>) = shown.copied().unzip();
    let duration = |us| or_dash((us > 0).then(|| format!("{:?}", Duration::from_micros(us))));
    graph("op/s", rates, |rate| rate.to_string()).green().render(left, buffer);
    graph("p99", p99s, duration).yellow().render(right, buffer);
}

/// A graph of points, the newest of which comes first and is drawn at the right.
fn graph(name: &str, points: Vec<u64>, show: fn(u64) -> String) -> Sparkline<'static> {
    let [now, most] =
        [points.first(), points.iter().max()].map(|it| or_dash(it.copied().map(show)));
    let graph = Sparkline::default().block(panel(format!("{name}: {now} (peak {most})")));
    graph.direction(RenderDirection::RightToLeft).data(points)
}
