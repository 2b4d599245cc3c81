//! Event loop of `aspen top` in a terminal, which it leaves as it was.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use tokio::sync::mpsc;

use super::app::App;
use super::input::Effect;
use super::loader::Loader;
use super::screens;
use crate::commands::interrupt::{self, Interrupts};
use crate::exit::CliError;
use crate::outage::OutageProbe;

/// How soon the thread that reads the keyboard notices the end.
const KEYBOARD_POLL: Duration = Duration::from_millis(50);

pub(super) async fn run(
    client: Arc<Client>,
    probe: OutageProbe,
    app: App,
    interval: Duration,
) -> Result<(), CliError> {
    let interrupts = interrupt::signals()?;
    let shown =
        async { show(ratatui::try_init()?, client, probe, app, interval, interrupts).await };
    shown.await.and(ratatui::try_restore()).map_err(CliError::io("cannot use the terminal"))
}

async fn show(
    mut terminal: DefaultTerminal,
    client: Arc<Client>,
    probe: OutageProbe,
    mut app: App,
    interval: Duration,
    mut interrupts: Interrupts,
) -> io::Result<()> {
    let (inbox, mut messages) = mpsc::channel(16);
    let (typed, mut events) = mpsc::channel(16);
    let mut loader = Loader::new(client, probe, inbox);
    let mut keyboard = std::pin::pin!(runtime::spawn_blocking(move || read_events(&typed)));
    loop {
        loader.follow(&app, interval);
        terminal.draw(|frame| screens::draw(&app, frame.area(), frame.buffer_mut()))?;
        tokio::select! {
            biased;
            _ = interrupts.next() => return Ok(()),
            ended = &mut keyboard => return ended?,
            Some(event) = events.recv() => {
                match event.as_key_press_event().and_then(|key| app.press(key)) {
                    Some(Effect::Quit) => return Ok(()),
                    Some(Effect::Write(command)) => loader.write(command),
                    None => {}
                }
            }
            Some(message) = messages.recv() => app.update(message),
        }
    }
}

fn read_events(events: &mpsc::Sender<Event>) -> io::Result<()> {
    while !events.is_closed() {
        if event::poll(KEYBOARD_POLL)? {
            // The loop ends when nobody receives.
            let _ = events.blocking_send(event::read()?);
        }
    }
    Ok(())
}
