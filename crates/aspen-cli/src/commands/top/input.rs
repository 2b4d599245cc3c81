//! Key bindings of `aspen top`.

use aspen_core::{Compare, KeyValue, Operation, Value, WriteCommand};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::app::{App, Mode, SCREENS, Screen};
use super::screens::row_count;

pub(super) const HELP: &str = "\
1 2 3 4, Tab       nodes, groups, shards, keys
↑ ↓, k j           select a row; PgUp, PgDn, Home and End go further
/                  filter the rows; Esc shows all again
:                  jump to a screen by its name, or to the start of a key
Enter, →           open a folder of keys
Backspace, ←       go to the folder above
J K                scroll the value
e d                edit or delete the key; needs `aspen top --write`
?                  this help
q, Ctrl-C          quit";

/// The rows that PgUp and PgDn skip.
const PAGE_ROWS: isize = 10;

/// The longest value that is edited in one line, in bytes.
const EDITED_BYTES_MAX: usize = 4096;

/// What a key asks for beyond a change of the screen.
pub(super) enum Effect {
    Quit,
    Write(WriteCommand),
}

impl App {
    pub(super) fn press(&mut self, key: KeyEvent) -> Option<Effect> {
        if key.modifiers == KeyModifiers::CONTROL {
            return (key.code == KeyCode::Char('c')).then_some(Effect::Quit);
        }
        self.notice = None;
        match (std::mem::take(&mut self.mode), key.code) {
            (Mode::Browse, KeyCode::Char('q')) => return Some(Effect::Quit),
            (Mode::Browse | Mode::Filter, KeyCode::Esc) => self.show(self.screen),
            (Mode::Browse, code) => self.browse(code),
            (Mode::ConfirmDelete(entry), KeyCode::Char('y')) => {
                return Some(unless_changed(&entry, Operation::Delete { key: entry.key.clone() }));
            }
            (Mode::Edit(entry, text), KeyCode::Enter) => return self.put(&entry, text),
            (Mode::Jump(place), KeyCode::Enter) => self.jump(&place),
            (Mode::Help | Mode::ConfirmDelete(_), _) | (_, KeyCode::Esc | KeyCode::Enter) => {}
            (Mode::Filter, code) => {
                self.filter = typed(std::mem::take(&mut self.filter), code);
                (self.mode, self.selected) = (Mode::Filter, 0);
            }
            (Mode::Jump(place), code) => self.mode = Mode::Jump(typed(place, code)),
            (Mode::Edit(entry, text), code) => self.mode = Mode::Edit(entry, typed(text, code)),
        }
        None
    }

    fn browse(&mut self, code: KeyCode) {
        let screen = |number: usize| SCREENS[number % SCREENS.len()].0;
        match code {
            KeyCode::Char(digit @ '1'..='4') => self.show(screen(digit as usize - '1' as usize)),
            KeyCode::Tab => self.show(screen(self.screen as usize + 1)),
            KeyCode::BackTab => self.show(screen(self.screen as usize + SCREENS.len() - 1)),
            KeyCode::Char('?') => self.mode = Mode::Help,
            KeyCode::Char('/') => self.mode = Mode::Filter,
            KeyCode::Char(':') => self.mode = Mode::Jump(String::new()),
            KeyCode::Up | KeyCode::Char('k') => self.select(-1),
            KeyCode::Down | KeyCode::Char('j') => self.select(1),
            KeyCode::PageUp => self.select(-PAGE_ROWS),
            KeyCode::PageDown => self.select(PAGE_ROWS),
            KeyCode::Home => self.select(isize::MIN),
            KeyCode::End => self.select(isize::MAX),
            _ if self.screen != Screen::Keys => {}
            KeyCode::Enter | KeyCode::Right => self.open_selected(),
            KeyCode::Backspace | KeyCode::Left => self.open_parent(),
            KeyCode::Char('J') => self.keys.scroll = self.keys.scroll.saturating_add(3),
            KeyCode::Char('K') => self.keys.scroll = self.keys.scroll.saturating_sub(3),
            KeyCode::Char('e') => self.begin(self.writable().and_then(edit)),
            KeyCode::Char('d') => self.begin(self.writable().map(Mode::ConfirmDelete)),
            _ => {}
        }
    }

    fn select(&mut self, rows: isize) {
        let last = row_count(self).saturating_sub(1);
        (self.selected, self.keys.scroll) =
            (self.selected.saturating_add_signed(rows).min(last), 0);
    }

    fn writable(&self) -> Result<KeyValue, &'static str> {
        match self.may_write {
            true => self.versions().first().cloned().ok_or("select a key first"),
            false => Err("read-only: start `aspen top --write` to change keys"),
        }
    }

    fn begin(&mut self, mode: Result<Mode, &str>) {
        match mode {
            Ok(mode) => self.mode = mode,
            Err(why) => self.notice = Some(why.to_owned()),
        }
    }

    fn put(&mut self, entry: &KeyValue, text: String) -> Option<Effect> {
        let value =
            Value::new(text).inspect_err(|error| self.notice = Some(error.to_string())).ok()?;
        Some(unless_changed(entry, Operation::put(entry.key.clone(), value)))
    }
}

fn edit(entry: KeyValue) -> Result<Mode, &'static str> {
    if entry.lease.is_some() {
        return Err("editing would detach the key from its lease: use `aspen kv set`");
    }
    let text = String::from_utf8(entry.value.as_bytes().to_vec()).ok();
    let line = text.filter(|it| it.len() <= EDITED_BYTES_MAX && !it.chars().any(char::is_control));
    Ok(Mode::Edit(entry, line.ok_or("the value is not a short line of text: use `aspen kv set`")?))
}

fn unless_changed(shown: &KeyValue, operation: Operation) -> Effect {
    let conditions = vec![Compare::mod_revision(shown.key.clone(), shown.mod_revision)];
    Effect::Write(WriteCommand::ConditionalBatch { conditions, operations: vec![operation] })
}

fn typed(mut text: String, code: KeyCode) -> String {
    match code {
        KeyCode::Char(letter) => text.push(letter),
        KeyCode::Backspace => drop(text.pop()),
        _ => {}
    }
    text
}
