//! State of `aspen top`: what it knows of the cluster, and what the user looks at.

use std::collections::VecDeque;

use aspen_core::request::contention::ContendedKey;
use aspen_core::{KeyValue, LatencyCounts, NodeReport, ResizeStatus};

use super::browser::KeyBrowser;
use super::key_tree::{KeyHistory, Listing, folder_of};
use crate::cluster_sample::ClusterSample;

/// How many intervals the graphs remember: more than a terminal has columns for.
const GRAPH_POINTS_MAX: usize = 512;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Screen {
    #[default]
    Nodes,
    Groups,
    Shards,
    Keys,
}

pub(super) const SCREENS: [(Screen, &str); 4] = [
    (Screen::Nodes, "nodes"),
    (Screen::Groups, "groups"),
    (Screen::Shards, "shards"),
    (Screen::Keys, "keys"),
];

/// What the keys of the keyboard are for.
#[derive(Default)]
pub(super) enum Mode {
    #[default]
    Browse,
    Help,
    Filter,
    Jump(String),
    /// An entry as it was shown, and its new value.
    Edit(KeyValue, String),
    ConfirmDelete(KeyValue),
}

/// News from the cluster.
pub(super) enum Message {
    Sample(Box<ClusterSample>),
    /// No node responds; the lines say what was tried.
    Unreachable(Vec<String>),
    Resize(Option<ResizeStatus>),
    /// A prefix, and the most contended keys under it.
    Contended(Vec<u8>, Vec<ContendedKey>),
    Listing(Listing),
    History(KeyHistory),
    /// The last changes in the open folder, the newest first.
    Changes(VecDeque<String>),
    Notice(String),
}

#[derive(Default)]
pub(super) struct App {
    pub(super) may_write: bool,
    pub(super) screen: Screen,
    pub(super) mode: Mode,
    pub(super) filter: String,
    /// The row, among those that pass the filter.
    pub(super) selected: usize,
    /// Shown until the next key is pressed.
    pub(super) notice: Option<String>,
    /// What was tried, while no node responds. Nothing else is shown then.
    pub(super) outage: Option<Vec<String>>,
    pub(super) sample: Option<ClusterSample>,
    /// What each node did in the last interval.
    pub(super) recent: Vec<NodeReport>,
    /// Requests a second and their p99 in microseconds, for each interval; the newest first.
    pub(super) graph: VecDeque<(u64, u64)>,
    pub(super) resize: Option<ResizeStatus>,
    /// A prefix, and the most contended keys under it.
    pub(super) contended: (Vec<u8>, Vec<ContendedKey>),
    pub(super) keys: KeyBrowser,
}

impl App {
    pub(super) fn update(&mut self, message: Message) {
        match message {
            Message::Sample(sample) => self.add_sample(*sample),
            Message::Unreachable(tried) => {
                (self.outage, self.sample, self.resize) = (Some(tried), None, None);
                self.recent.clear();
                self.graph.clear();
                self.contended.1.clear();
            }
            Message::Resize(status) => self.resize = status,
            Message::Contended(prefix, keys) => self.contended = (prefix, keys),
            Message::Listing(listing) => self.set_listing(listing),
            Message::History(history) => self.keys.history = Some(history),
            Message::Changes(changes) => self.keys.set_changes(changes),
            Message::Notice(text) => self.notice = Some(text),
        }
    }

    fn add_sample(&mut self, sample: ClusterSample) {
        if let Some(earlier) = &self.sample {
            let nodes = sample.reports.iter().map(|report| report.node);
            self.recent = nodes.filter_map(|node| sample.report_since(earlier, node)).collect();
            let all: LatencyCounts = self.recent.iter().map(|report| report.requests).sum();
            let p99_us = all.percentile(99).unwrap_or_default().as_micros() as u64;
            self.graph.push_front((self.recent.iter().map(requests_per_s).sum(), p99_us));
            self.graph.truncate(GRAPH_POINTS_MAX);
        }
        (self.sample, self.outage) = (Some(sample), None);
    }

    pub(super) fn show(&mut self, screen: Screen) {
        (self.screen, self.selected, self.filter) = (screen, 0, String::new());
    }

    /// Goes to the screen of this name, or else to the keys from this one on.
    pub(super) fn jump(&mut self, place: &str) {
        match SCREENS.iter().find(|(_, name)| *name == place) {
            Some((screen, _)) => self.show(*screen),
            None => self.open(place.as_bytes().to_vec()),
        }
    }

    /// Returns the prefix whose contended keys this screen lists. The open folder lets a scoped
    /// ticket ask for a range that it may read.
    pub(super) fn contended_prefix(&self) -> Option<&[u8]> {
        match self.screen {
            Screen::Nodes => Some(&[]),
            Screen::Keys => Some(folder_of(&self.keys.start)),
            Screen::Groups | Screen::Shards => None,
        }
    }

    pub(super) fn passes_filter(&self, text: &str) -> bool {
        text.to_lowercase().contains(&self.filter.to_lowercase())
    }
}

pub(super) fn requests_per_s(recent: &NodeReport) -> u64 {
    recent.requests.count().saturating_mul(1_000) / recent.uptime_ms.max(1)
}
