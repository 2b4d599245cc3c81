//! The command `aspen top`.
//!
//! `app` is what is shown, and `input` changes it; neither does I/O. `screens` draws it, `loader`
//! asks the cluster for what it lacks, and `terminal` connects them.

mod app;
mod browser;
mod input;
mod loader;
mod screens;
mod terminal;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use aspen_client::Client;
use aspen_core::{ControlError, runtime};
use aspen_text::key_tree;

use self::app::{App, Message, Screen};
use super::with_probe;
use crate::args::GlobalArgs;
use crate::args::operator::TopArgs;
use crate::exit::CliError;
use crate::outage::OutageProbe;
use crate::output::Output;

/// The columns of a frame that is printed.
const ONCE_WIDTH: u16 = 110;

pub(super) async fn run(
    global: &GlobalArgs,
    args: TopArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if output.is_json() {
        let detail = "`aspen top` has no JSON output; use `aspen cluster status` or `aspen doctor`";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    if !args.once && !output.is_terminal() {
        let detail = "`aspen top` needs a terminal; `--once` prints a frame as text";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let mut app = App { may_write: args.write, ..App::default() };
    app.jump(&args.place);
    with_probe(global, async |client: Arc<Client>, probe| match args.once {
        true => print_once(&client, &probe, app, &args, output).await,
        false => terminal::run(client, probe, app, args.interval).await,
    })
    .await
}

async fn print_once(
    client: &Client,
    probe: &OutageProbe,
    mut app: App,
    args: &TopArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    match loader::sample(client, probe).await {
        Err(error @ ControlError::Unavailable(_)) => {
            app.update(loader::outage(probe).await);
            output.line(screens::text(&app, ONCE_WIDTH, screens::height(&app)))?;
            return Err(error.into());
        }
        sample => app.update(sample?),
    }
    let mut outcome = Ok(());
    match app.screen {
        Screen::Nodes => {
            runtime::sleep(args.interval).await;
            app.update(loader::sample(client, probe).await?);
        }
        Screen::Shards => app.update(Message::Resize(super::shard::resize::last(client).await)),
        Screen::Keys => {
            outcome = loader::load_keys(client, &mut app).await;
            if let Err(error) = &outcome {
                app.update(Message::Notice(error.to_string()));
            }
        }
        Screen::Groups => {}
    }
    if let Some(prefix) = app.contended_prefix().filter(|_| outcome.is_ok()) {
        app.update(loader::contended(client, prefix.to_vec()).await);
    }
    output.line(screens::text(&app, ONCE_WIDTH, screens::height(&app)))?;
    Ok(outcome?)
}
