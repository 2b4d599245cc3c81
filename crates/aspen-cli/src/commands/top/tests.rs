#![allow(clippy::unwrap_used, clippy::panic)]

use aspen_core::request::contention::ContendedKey;
use aspen_core::{Key, KeyValueStore, MemoryStore, NodeState, Value};
use ratatui::crossterm::event::KeyCode;

use super::input::Effect;
use super::key_tree::TreeItem;
use super::*;
use crate::cluster_sample::example::{ail, healthy};

/// The program over a store in memory.
struct Tested {
    app: App,
    store: MemoryStore,
}

impl Tested {
    async fn new() -> Self {
        let mut tested = Self { app: App::default(), store: MemoryStore::new() };
        (1..40).for_each(|second| tested.app.update(Message::Sample(Box::new(healthy(second)))));
        let alice = r#"{"name":"A \"[,\"","id":12345678901234567890123,"tags":[],"at":[1.0]}"#;
        for (key, value) in [
            ("motd", "hi"),
            ("users/alice", "new"),
            ("users/alice", alice),
            ("users/old/1", ""),
            ("users/\u{1b}[2J", "\u{1b}[2J"),
            ("users/李", ""),
        ] {
            tested.set(key, value).await;
        }
        tested
    }

    async fn set(&self, key: &str, value: &str) {
        self.store.set(Key::try_from(key).unwrap(), Value::try_from(value).unwrap()).await.unwrap();
    }

    async fn motd(&self) -> Option<String> {
        let entry = self.store.get(Key::try_from("motd").unwrap()).await.unwrap();
        entry.map(|entry| String::from_utf8_lossy(entry.value.as_bytes()).into())
    }

    /// Presses keys, and returns the frame.
    async fn press(&mut self, keys: &str) -> String {
        for key in keys.chars() {
            let code = match key {
                '\n' => KeyCode::Enter,
                '←' => KeyCode::Backspace,
                '⇓' => KeyCode::End,
                other => KeyCode::Char(other),
            };
            if let Some(Effect::Write(command)) = self.app.press(code.into()) {
                self.app.update(loader::write(&self.store, command).await);
            }
            loader::load_keys(&self.store, &mut self.app).await.unwrap();
        }
        screens::text(&self.app, 96, screens::height(&self.app))
    }
}

/// With `ASPEN_WRITE_GOLDEN` set, the files are written first.
#[tokio::test]
async fn every_screen_is_as_its_golden_file() {
    let screens = [
        ("nodes", ""),
        ("groups", "2"),
        ("shards", ":shards\n"),
        ("keys", "4j\nj"),
        ("filter", "/RACK-2"),
        ("help", "?"),
    ];
    for (name, keys) in screens {
        let mut tested = Tested::new().await;
        let status = &mut tested.app.sample.as_mut().unwrap().status;
        status.nodes[2].state = NodeState::Offline;
        status.placement.as_mut().unwrap().under_way.push("shard 1 to node 4".to_owned());
        let frame = tested.press(keys).await + "\n";
        let path = format!("{}/src/commands/top/golden/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("ASPEN_WRITE_GOLDEN").is_some() {
            std::fs::write(&path, &frame).unwrap();
        }
        assert!(frame == std::fs::read_to_string(path).unwrap(), "{name} is now:\n{frame}");
        for (width, height) in [(0, 0), (1, 1), (7, 3), (30, 9)] {
            assert!(screens::text(&tested.app, width, height).lines().count() <= height.into());
        }
    }
}

#[tokio::test]
async fn keys_change_only_with_the_flag_a_confirmation_and_as_they_were_shown() {
    let mut tested = Tested::new().await;
    assert!(tested.press("4dye").await.contains("start `aspen top --write`"));
    tested.app.may_write = true;
    tested.press("dne←ello\n").await;
    assert_eq!(tested.motd().await.unwrap(), "hello");
    tested.press("e!").await;
    tested.set("motd", "theirs").await;
    assert!(tested.press("\n").await.contains("another client changed"));
    assert_eq!(tested.motd().await.unwrap(), "theirs");
    tested.press("dy").await;
    assert_eq!(tested.motd().await, None);
}

#[tokio::test]
async fn a_large_folder_is_one_item_and_is_listed_in_parts() {
    let mut tested = Tested::new().await;
    for number in 0..450 {
        tested.set(&format!("n/{number:03}"), "").await;
    }
    tested.press("4").await;
    assert_eq!(
        tested.app.items().map(TreeItem::name).collect::<Vec<_>>(),
        ["  motd", "▸ n/", "▸ users/"]
    );
    assert!(tested.press("j\n⇓\n⇓\n").await.contains(">  400"));
    assert_eq!(tested.app.items().count(), 50);
    tested.press("j").await;
    tested.set("n/4000", "").await;
    assert!(tested.press(" ").await.contains(">  401"));
    assert!(tested.press("←←").await.contains(">▸ n/"));
    assert!(tested.press(":n/123\n").await.contains(">  123"));
}

#[tokio::test]
async fn nothing_stale_is_shown_as_current() {
    let mut tested = Tested::new().await;
    let mut sample = healthy(40);
    sample.status.nodes[1..].iter_mut().for_each(|node| node.state = NodeState::Offline);
    sample.status = crate::cluster_sample::without_stale_leaders(sample.status);
    tested.app.update(Message::Sample(Box::new(sample)));
    let frame = tested.press("").await;
    let first = frame.lines().find(|line| line.contains("online")).unwrap();
    let cells: Vec<&str> = first.split_whitespace().collect();
    assert_eq!((cells[2], cells[6]), ("0", "-"), "leads and lag in {frame}");
    assert!(frame.contains("no leader in meta and 2 more"), "{frame}");
    assert_eq!(tested.press("2").await.matches("none").count(), 3);

    tested.app.update(Message::Unreachable(vec!["10.0.0.1:4700: no answer".to_owned()]));
    for screen in ["1", "2", "3", "4"] {
        let frame = tested.press(screen).await;
        assert!(frame.contains("10.0.0.1:4700: no answer"), "{frame}");
        assert!(!frame.contains("online") && !frame.contains("motd"), "{frame}");
    }
}

#[tokio::test]
async fn a_sick_node_is_shown_with_its_cause() {
    let mut tested = Tested::new().await;
    ail(tested.app.sample.as_mut().unwrap(), "slow_disk", false);
    let frame = tested.press("").await;
    assert!(frame.contains("│2     slow_disk ") && frame.ends_with("node 2: it ails"), "{frame}");
}

#[tokio::test]
async fn contended_keys_are_listed_for_the_cluster_and_for_the_open_folder() {
    let mut tested = Tested::new().await;
    let key = ContendedKey { key: b"users/\x1b[2J\xff"[..].into(), conflicts: 12, waits: 3_400 };
    let listed = |frame: String| frame.matches(r"│12         3400   users/\x1b[2J\xff ").count();
    let calm = tested.press("").await;
    tested.app.update(Message::Contended(Vec::new(), vec![key.clone(); 20]));
    let frame = tested.press("").await;
    assert!(frame.starts_with(calm.rsplit_once('\n').unwrap().0), "{frame}");
    assert_eq!(listed(frame), 5);
    for (width, height) in [(0, 0), (7, 3), (30, 16)] {
        assert!(screens::text(&tested.app, width, height).lines().count() <= height.into());
    }
    assert_eq!(listed(tested.press("2").await), 0);

    assert_eq!(listed(tested.press(":users/al\n").await), 0, "the list of another prefix");
    assert_eq!(tested.app.contended_prefix(), Some(&b"users/"[..]));
    tested.app.update(Message::Contended(b"users/".to_vec(), vec![key]));
    assert_eq!(listed(tested.press("").await), 1);

    tested.app.update(Message::Unreachable(Vec::new()));
    tested.app.update(Message::Sample(Box::new(healthy(40))));
    assert!(!tested.press("").await.contains("contended"));
}
