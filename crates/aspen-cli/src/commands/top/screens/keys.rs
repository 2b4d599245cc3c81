//! Screen of keys: a folder, the value and history of one key, and changes as they happen.

use aspen_core::KeyValue;
use ratatui::prelude::*;
use ratatui::widgets::{List, ListState, Paragraph, Wrap};
use serde::de::IgnoredAny;

use super::panel;
use crate::commands::top::app::App;
use crate::commands::top::key_tree::TreeItem;
use crate::text;

/// The lines of the history, and of the changes.
pub(super) const LIST_HEIGHT: u16 = 7;

/// How many bytes of a value are shown.
const VALUE_SHOWN_BYTES_MAX: usize = 64 * 1024;

/// Deeper JSON is indented no further.
const INDENT_LEVELS_MAX: usize = 16;

pub(super) fn draw(app: &App, area: Rect, buffer: &mut Buffer) {
    let above_list = Layout::vertical([Constraint::Fill(1), Constraint::Length(LIST_HEIGHT)]);
    let [upper, changes] = above_list.areas(area);
    let [folder, key] = Layout::horizontal([Constraint::Fill(1), Constraint::Fill(2)]).areas(upper);
    let [value, history] = above_list.areas(key);
    draw_folder(app, folder, buffer);
    value_panel(app.versions().first()).scroll((app.keys.scroll, 0)).render(value, buffer);
    let versions = Text::from_iter(app.versions().iter().map(version_line));
    Paragraph::new(versions).block(panel("history")).render(history, buffer);
    let lines = Text::from_iter(app.keys.changes.iter().map(String::as_str));
    Paragraph::new(lines).block(panel("changes in this folder")).render(changes, buffer);
}

fn draw_folder(app: &App, area: Rect, buffer: &mut Buffer) {
    let title = match (&app.keys.listing, &app.keys.start[..]) {
        (None, _) => "loading…".to_owned(),
        (_, []) => "all keys".to_owned(),
        (_, start) => text::excerpt(start, 200),
    };
    let list = List::new(app.items().map(TreeItem::name)).block(panel(title));
    let list = list.highlight_symbol(">").highlight_style(Style::new().reversed());
    let mut state = ListState::default().with_selected(Some(app.selected));
    StatefulWidget::render(list, area, buffer, &mut state);
}

fn value_panel(entry: Option<&KeyValue>) -> Paragraph<'static> {
    let Some(entry) = entry else { return Paragraph::default().block(panel("value")) };
    let lease = entry.lease.map(|lease| format!(", lease {lease}")).unwrap_or_default();
    let title = format!("value, {} bytes{lease}", entry.value.len());
    Paragraph::new(readable(entry.value.as_bytes())).wrap(Wrap { trim: false }).block(panel(title))
}

fn version_line(entry: &KeyValue) -> String {
    let value = text::value_excerpt(entry.value.as_bytes(), 120);
    format!("version {} at {}: {value}", entry.version, entry.mod_revision)
}

fn readable(value: &[u8]) -> String {
    let (shown, rest) = value.split_at(value.len().min(VALUE_SHOWN_BYTES_MAX));
    let text = match serde_json::from_slice::<IgnoredAny>(value) {
        Ok(_) => text::printable(&indented(shown)),
        Err(_) => text::counter(value).unwrap_or_else(|| text::printable(shown)),
    };
    text.replace('\t', "    ") + if rest.is_empty() { "" } else { "…" }
}

/// JSON with one member a line. A parser would reorder the members and round the numbers.
fn indented(json: &[u8]) -> Vec<u8> {
    let (mut text, mut depth) = (Vec::new(), 0_usize);
    let (mut is_quoted, mut is_escaped) = (false, false);
    for &byte in json {
        if is_quoted {
            (is_quoted, is_escaped) = (is_escaped || byte != b'"', !is_escaped && byte == b'\\');
            text.push(byte);
        } else if !byte.is_ascii_whitespace() {
            let (opened, closes) =
                (matches!(text.last(), Some(b'{' | b'[')), b"}]".contains(&byte));
            depth = (depth + usize::from(opened)).saturating_sub(closes.into());
            if opened != closes || text.last() == Some(&b',') {
                text.push(b'\n');
                text.extend(b"  ".repeat(depth.min(INDENT_LEVELS_MAX)));
            }
            text.push(byte);
            text.extend((byte == b':').then_some(b' '));
            is_quoted = byte == b'"';
        }
    }
    text
}
