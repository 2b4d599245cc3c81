//! Panel of the most contended keys, which appears only while there are any.

use aspen_core::request::contention::ContendedKey;
use ratatui::prelude::*;

use super::cluster::table;
use super::panel;
use crate::commands::top::app::{App, Screen};
use crate::text;

const HEADER: &[&str] = &["conflicts", "waits", "key"];

const KEYS_SHOWN_MAX: usize = 5;

/// Draws the panel at the bottom of an area, and returns the rest of the area.
pub(super) fn draw_below(app: &App, area: Rect, buffer: &mut Buffer) -> Rect {
    // In a small terminal, the panel shrinks so that the screen above it stays usable.
    let screen_height_min = if app.screen == Screen::Keys { 17 } else { 13 };
    let parts = [Constraint::Min(screen_height_min), Constraint::Length(height(app))];
    let [rest, own] = Layout::vertical(parts).areas(area);
    let rows = shown(app).iter().map(|ContendedKey { key, conflicts, waits }| {
        (vec![conflicts.to_string(), waits.to_string(), text::excerpt(key, 200)], true)
    });
    let table = table(HEADER, rows.collect()).block(panel("contended keys, last minute"));
    Widget::render(table, own, buffer);
    rest
}

/// Returns the lines that the panel needs, with its border and header.
pub(super) fn height(app: &App) -> u16 {
    if shown(app).is_empty() { 0 } else { shown(app).len() as u16 + 3 }
}

fn shown(app: &App) -> &[ContendedKey] {
    let (prefix, keys) = &app.contended;
    let is_current = app.contended_prefix() == Some(prefix.as_slice());
    if is_current { &keys[..keys.len().min(KEYS_SHOWN_MAX)] } else { &[] }
}
