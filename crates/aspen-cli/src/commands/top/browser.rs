//! State of the screen of keys: the open folder, and the selection in it.

use std::collections::VecDeque;

use aspen_core::{Key, KeyValue};

use super::app::{App, Screen};
use super::key_tree::{KeyHistory, Listing, TreeItem, folder_of};

#[derive(Default)]
pub(super) struct KeyBrowser {
    /// The folder, or the place in it from which it is listed.
    pub(super) start: Vec<u8>,
    pub(super) listing: Option<Listing>,
    pub(super) history: Option<KeyHistory>,
    pub(super) changes: VecDeque<String>,
    /// Rises when something in the folder has changed.
    pub(super) generation: u64,
    /// The lines of the value that are scrolled away.
    pub(super) scroll: u16,
    /// The folder that was left last, to be selected in its parent.
    came_from: Option<Vec<u8>>,
}

impl KeyBrowser {
    pub(super) fn set_changes(&mut self, changes: VecDeque<String>) {
        (self.changes, self.generation) = (changes, self.generation + 1);
    }
}

impl App {
    pub(super) fn open(&mut self, start: Vec<u8>) {
        self.show(Screen::Keys);
        let generation = self.keys.generation + 1;
        self.keys = KeyBrowser { start, generation, ..KeyBrowser::default() };
    }

    pub(super) fn open_selected(&mut self) {
        if let Some(TreeItem::Folder(start) | TreeItem::More(start)) = self.selected_item() {
            self.open(start.clone());
        }
    }

    pub(super) fn open_parent(&mut self) {
        let left = self.keys.start.clone();
        if let Some((_, above)) = left.split_last() {
            self.open(folder_of(above).to_vec());
            self.keys.came_from = Some(left);
        }
    }

    /// The selection stays on its item when others come and go.
    pub(super) fn set_listing(&mut self, listing: Listing) {
        if self.screen != Screen::Keys || listing.start != self.keys.start {
            return;
        }
        let selected = self.selected_item().map(|item| item.path().to_vec());
        let selected = selected.or(self.keys.came_from.take()).unwrap_or_default();
        self.keys.listing = Some(listing);
        let before = self.items().take_while(|item| item.path() < &selected[..]).count();
        self.selected = before.min(self.items().count().saturating_sub(1));
    }

    /// The items of the folder that pass the filter.
    pub(super) fn items(&self) -> impl Iterator<Item = &TreeItem> {
        let all = self.keys.listing.iter().flat_map(|listing| &listing.items);
        all.filter(|item| matches!(item, TreeItem::More(_)) || self.passes_filter(&item.name()))
    }

    fn selected_item(&self) -> Option<&TreeItem> {
        self.items().nth(self.selected).filter(|_| self.screen == Screen::Keys)
    }

    pub(super) fn selected_key(&self) -> Option<&Key> {
        match self.selected_item()? {
            TreeItem::Key(key) => Some(key),
            TreeItem::Folder(_) | TreeItem::More(_) => None,
        }
    }

    /// The versions of the selected key, the newest first; none until they are loaded.
    pub(super) fn versions(&self) -> &[KeyValue] {
        let history = self.keys.history.as_ref().filter(|it| Some(&it.key) == self.selected_key());
        history.map_or(&[], |history| &history.versions)
    }
}
