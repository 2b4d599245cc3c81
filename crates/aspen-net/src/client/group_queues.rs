//! A lane's requests by group, so that a stalled group cannot use up the room of the others.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aspen_core::GroupId;
use tokio::sync::Semaphore;

use crate::client::batch::QUEUE_REQUESTS_MAX;

pub(super) struct GroupQueues<T> {
    groups: BTreeMap<Option<GroupId>, GroupQueue<T>>,
    /// The groups with waiting requests, in the order in which they are served.
    order: VecDeque<Option<GroupId>>,
    len: usize,
}

struct GroupQueue<T> {
    waiting: VecDeque<T>,
    in_flight: usize,
    room: Arc<Semaphore>,
}

impl<T> GroupQueues<T> {
    pub(super) fn new() -> Self {
        Self { groups: BTreeMap::new(), order: VecDeque::new(), len: 0 }
    }

    fn of(&mut self, group: Option<GroupId>) -> &mut GroupQueue<T> {
        self.groups.entry(group).or_insert_with(|| GroupQueue {
            waiting: VecDeque::new(),
            in_flight: 0,
            room: Arc::new(Semaphore::new(QUEUE_REQUESTS_MAX)),
        })
    }

    /// Returns the semaphore that bounds a group's requests.
    pub(super) fn room(&mut self, group: Option<GroupId>) -> Arc<Semaphore> {
        Arc::clone(&self.of(group).room)
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.groups.values().flat_map(|queue| &queue.waiting)
    }

    /// Returns whether requests wait for a group that has none in flight.
    pub(super) fn has_idle_group(&self) -> bool {
        self.groups.values().any(|queue| queue.in_flight == 0 && !queue.waiting.is_empty())
    }

    pub(super) fn push(&mut self, group: Option<GroupId>, request: T) {
        let waiting = &mut self.of(group).waiting;
        waiting.push_back(request);
        if waiting.len() == 1 {
            self.order.push_back(group);
        }
        self.len += 1;
    }

    /// Removes a waiting request. Returns false if there is none.
    pub(super) fn remove(&mut self, group: Option<GroupId>, matches: impl Fn(&T) -> bool) -> bool {
        let waiting = &mut self.of(group).waiting;
        let Some(at) = waiting.iter().position(matches) else { return false };
        waiting.remove(at);
        if waiting.is_empty() {
            self.order.retain(|other| *other != group);
        }
        self.len -= 1;
        true
    }

    /// Passes requests to `add` until it returns one. They are in flight until they are settled.
    /// Abandoned requests are dropped instead.
    pub(super) fn take(
        &mut self,
        only_idle_groups: bool,
        is_abandoned: impl Fn(&T) -> bool,
        mut add: impl FnMut(T) -> Option<T>,
    ) {
        for _ in 0..self.order.len() {
            let Some(group) = self.order.pop_front() else { return };
            let Some(queue) = self.groups.get_mut(&group) else { continue };
            let in_flight_before = queue.in_flight;
            if only_idle_groups && in_flight_before > 0 {
                self.order.push_back(group);
                continue;
            }
            while let Some(request) = queue.waiting.pop_front() {
                if !is_abandoned(&request) {
                    if let Some(request) = add(request) {
                        queue.waiting.push_front(request);
                        // A group that got nothing stays first, or a large request could starve.
                        let was_served = queue.in_flight > in_flight_before;
                        self.order.insert(if was_served { self.order.len() } else { 0 }, group);
                        return;
                    }
                    queue.in_flight += 1;
                }
                self.len -= 1;
            }
        }
    }

    /// Ends a request in flight. Returns whether it was its group's last.
    pub(super) fn settle(&mut self, group: Option<GroupId>) -> bool {
        let queue = self.of(group);
        queue.in_flight -= 1;
        queue.in_flight == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_two(queues: &mut GroupQueues<u8>, only_idle_groups: bool) -> Vec<u8> {
        let mut batch = Vec::new();
        let add = |request| {
            batch.push(request);
            if batch.len() > 2 { batch.pop() } else { None }
        };
        queues.take(only_idle_groups, |request| *request == 0, add);
        batch
    }

    #[test]
    fn groups_take_turns_and_an_idle_one_passes_the_others() {
        let (mut queues, busy, other) = (GroupQueues::new(), None, Some(GroupId::META));
        (0..6).for_each(|request| queues.push(busy, request));
        queues.push(other, 11);
        assert_eq!(take_two(&mut queues, false), [1, 2]);
        assert_eq!(take_two(&mut queues, false), [11, 3]);
        queues.push(other, 12);
        assert!(!queues.has_idle_group());
        assert!(queues.settle(other) && queues.has_idle_group());
        assert_eq!(take_two(&mut queues, true), [12]);
        assert!(queues.remove(busy, |request| *request == 4));
        assert_eq!(take_two(&mut queues, false), [5]);
        assert!(queues.is_empty() && queues.order.is_empty());
    }
}
