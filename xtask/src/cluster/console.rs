//! The console that runs beside a launched cluster.

use super::Client;
use crate::failure::{Failure, Outcome};
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

/// An `aspen ui` process, which is killed when this is dropped.
pub(super) struct Console(Child);

impl Console {
    /// Starts the console and prints its link, and a new one whenever that has been used.
    pub(super) fn start(client: &Client) -> Outcome<Self> {
        let mut command = client.command(["ui"]);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let mut console = Self(child.map_err(|error| Failure::of("aspen ui", error))?);
        let output = console.0.stdout.take().into_iter();
        let mut links = output.flat_map(|pipe| BufReader::new(pipe).lines().map_while(Result::ok));
        let first = links.next().ok_or_else(|| Failure::new("run `aspen ui` to see why"))?;
        println!("Open the console in a browser: {first}\n");
        std::thread::spawn(|| links.for_each(|link| println!("For another browser: {link}")));
        Ok(console)
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}
