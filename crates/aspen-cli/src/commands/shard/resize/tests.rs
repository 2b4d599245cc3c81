#![allow(clippy::unwrap_used, clippy::panic)]

use std::cell::RefCell;

use rustix::process::Signal;
use tokio::sync::mpsc;

use super::*;
use crate::commands::cluster::view::resize::tests::copying;
use crate::output::tests::Captured;

fn at(phase: ResizePhase, copied_permille: u16) -> ResizeStatus {
    let mut status = ResizeStatus { phase, problem: None, ..copying() };
    status.sources.iter_mut().for_each(|source| source.copied_permille = copied_permille);
    status
}

fn unavailable() -> Result<ResizeStatus, CliError> {
    Err(ControlError::Unavailable("no leader".to_owned()).into())
}

/// Waits while the cluster gives these answers, the last one for ever. Returns what was remarked.
async fn waited(
    answers: Vec<Result<ResizeStatus, CliError>>,
    interrupt: Option<Signal>,
) -> (Result<ResizeStatus, CliError>, String) {
    let (sender, arriving) = mpsc::channel(1);
    interrupt.into_iter().for_each(|signal| sender.try_send(signal).unwrap());
    let answers = RefCell::new(answers);
    let ask = async || {
        let mut answers = answers.borrow_mut();
        if answers.len() == 1 { unavailable() } else { answers.remove(0) }
    };
    let remarks = Captured::default();
    let output = Output::new(false, Box::new(Captured::default()));
    let mut output = output.with_remarks(Box::new(remarks.clone()));
    let mut interrupts = Interrupts::from(arriving);
    let begun = at(ResizePhase::Preparing, 0);
    let ended = wait(begun, ask, &mut interrupts, Display::new(false), &mut output).await;
    (ended, remarks.text())
}

#[tokio::test(start_paused = true)]
async fn it_waits_for_the_end_and_tells_the_time_that_is_left() {
    let mut answers: Vec<_> = (0..20).map(|step| Ok(at(ResizePhase::Copying, step * 50))).collect();
    answers.insert(5, unavailable());
    answers.push(Ok(at(ResizePhase::Switching, 1_000)));
    let ended = ResizeStatus { ended_ms: Some(43_500), ..at(ResizePhase::Done, 1_000) };
    answers.extend([Ok(ended), unavailable()]);
    let (ended, remarks) = waited(answers, None).await;
    let told = summary(&ended.unwrap());
    assert_eq!(told, "the store has 5 shards: copied 1200 keys (4.00 KiB) in 43s");
    for expected in ["preparing", "copying, 0 %", "left", "switching"] {
        assert!(remarks.contains(expected), "{expected}:\n{remarks}");
    }
    assert!(remarks.lines().count() < 8, "{remarks}");
}

#[tokio::test(start_paused = true)]
async fn an_interrupt_ends_only_the_waiting() {
    let (ended, remarks) = waited(vec![unavailable()], Some(Signal::INT)).await;
    assert_eq!(ended.unwrap_err().status().code(), 130);
    assert!(remarks.contains("the resize continues"), "{remarks}");
}

#[tokio::test(start_paused = true)]
async fn what_is_not_done_is_an_error() {
    let cancelled = Ok(at(ResizePhase::Cancelled, 0));
    let error = waited(vec![cancelled, unavailable()], None).await.0.unwrap_err();
    assert!(error.to_string().contains("still has 2 shards"), "{error}");
    let other = ResizeStatus { begun_ms: 2_000, ..at(ResizePhase::Copying, 0) };
    let error = waited(vec![Ok(other), unavailable()], None).await.0.unwrap_err();
    assert!(error.to_string().contains("another resize"), "{error}");
    let error = waited(vec![unavailable()], None).await.0.unwrap_err();
    assert_eq!(error.status().code(), 1);
}
