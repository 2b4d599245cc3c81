//! Frame of `aspen top`: the tabs, the screen, and the line for prompts.

mod cluster;
mod contention;
mod keys;

use ratatui::prelude::*;
use ratatui::widgets::{Block, Paragraph, Wrap};

use super::app::{App, Mode, SCREENS, Screen};
use super::input::HELP;
use crate::text;

pub(super) fn draw(app: &App, area: Rect, buffer: &mut Buffer) {
    let lines = [Constraint::Length(1), Constraint::Fill(1), Constraint::Length(1)];
    let [top, body, bottom] = Layout::vertical(lines).areas(area);
    tabs(app).render(top, buffer);
    match (&app.mode, app.screen) {
        (Mode::Help, _) => Paragraph::new(HELP).block(panel("help")).render(body, buffer),
        _ if app.outage.is_some() => {
            let outage = Paragraph::new(outage_text(app)).wrap(Wrap { trim: false });
            outage.block(panel("cannot reach the cluster")).render(body, buffer);
        }
        (_, Screen::Keys) => keys::draw(app, contention::draw_below(app, body, buffer), buffer),
        _ => cluster::draw(app, contention::draw_below(app, body, buffer), buffer),
    }
    // The end of a long prompt stays in sight.
    let line = status_line(app);
    let overflows = !matches!(app.mode, Mode::Browse) && line.width() > bottom.width.into();
    if overflows { line.right_aligned() } else { line }.render(bottom, buffer);
}

/// A frame without colours.
pub(super) fn text(app: &App, width: u16, height: u16) -> String {
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    draw(app, buffer.area, &mut buffer);
    let line = |y| {
        let (mut line, mut x) = (String::new(), 0);
        while let Some(cell) = buffer.cell((x, y)) {
            line.push_str(cell.symbol());
            x += Span::raw(cell.symbol()).width().max(1) as u16;
        }
        line.trim_end().to_owned()
    };
    (0..height).map(line).collect::<Vec<_>>().join("\n")
}

/// The lines that a frame needs to show all rows.
pub(super) fn height(app: &App) -> u16 {
    let rows = u16::try_from(row_count(app)).unwrap_or(u16::MAX);
    let screen = match app.screen {
        // A node's line usually wraps once.
        _ if app.outage.is_some() => 2 * outage_text(app).height() as u16 + 4,
        Screen::Keys => rows.saturating_add(4 + keys::LIST_HEIGHT).max(30),
        _ => rows.saturating_add(5 + cluster::lower_height(app)),
    };
    screen.saturating_add(contention::height(app))
}

/// The rows that pass the filter.
pub(super) fn row_count(app: &App) -> usize {
    match app.screen {
        Screen::Keys => app.items().count(),
        _ => cluster::rows(app).len(),
    }
}

fn outage_text(app: &App) -> Text<'static> {
    app.outage.iter().flatten().map(|line| text::escape(line.as_bytes()).red()).collect()
}

/// Returns a warning if groups have no leader, so that what is shown of them may be out of date.
fn unavailable(app: &App) -> Option<String> {
    let groups = app.sample.as_ref()?.unavailable_groups();
    let (first, more) = (groups.first()?, groups.len() - 1);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    Some(format!("no leader in {first}{more}: keys shown may be old; see `aspen doctor`"))
}

/// Returns a warning that names a sick node, if there is one.
fn sick(app: &App) -> Option<String> {
    let (_, problem) = app.sample.as_ref()?.sick().min_by_key(|(ailment, _)| !ailment.is_severe)?;
    Some(problem)
}

fn panel(title: impl std::fmt::Display) -> Block<'static> {
    Block::bordered().border_style(Style::new().dark_gray()).title(format!(" {title} ").cyan())
}

fn tabs(app: &App) -> Line<'static> {
    let tabs = (1..).zip(SCREENS).map(|(number, (screen, name))| match screen == app.screen {
        true => format!("[{number} {name}]").bold().cyan(),
        false => format!(" {number} {name} ").into(),
    });
    let access = if app.may_write { "  writable".yellow() } else { "  read-only".dim() };
    let cluster = app.sample.iter().map(|it| format!("  cluster {}", it.status.cluster).dim());
    tabs.chain([access]).chain(cluster).collect()
}

fn status_line(app: &App) -> Line<'static> {
    let safe = |line: &String| text::escape(line.as_bytes());
    Line::from(match (&app.mode, &app.notice, unavailable(app).or_else(|| sick(app))) {
        (Mode::Help, ..) => "any key goes back".dim(),
        (Mode::Filter, ..) => format!("/{}▏", app.filter).into(),
        (Mode::Jump(place), ..) => format!(":{place}▏").into(),
        (Mode::Edit(_, value), ..) => format!("value (Enter saves, Esc cancels): {value}▏").into(),
        (Mode::ConfirmDelete(it), ..) => {
            format!("delete {}? y/n", text::excerpt(it.key.as_bytes(), 60)).red()
        }
        _ if app.outage.is_some() => "retrying…  q quit".dim(),
        (_, Some(notice), Some(warning)) => format!("{warning}; {}", safe(notice)).red(),
        (_, None, Some(warning)) => warning.red(),
        (_, Some(notice), None) => safe(notice).yellow(),
        _ if app.sample.is_none() => "connecting…".dim(),
        _ if !app.filter.is_empty() => format!("filter: {} (Esc shows all)", app.filter).yellow(),
        _ => "? help  / filter  : jump  q quit".dim(),
    })
}
