//! The options of `sustained` and `catch-up`, which run one system at a time.

use super::peer::Peer;
use super::subject::System;
use super::workload::{Measurement, Workload};
use super::{BenchArguments, BenchRun, CLIENTS_DEFAULT, Plan, catch_up, measuring, sustained};
use crate::failure::{Failure, Outcome};

const WINDOWS_DEFAULT: &[(Workload, u16)] =
    &[(Workload::Put, 12), (Workload::Mixed, 1), (Workload::GetLinearizable, 2)];

pub(super) fn is_selected(arguments: &BenchArguments) -> bool {
    [Measurement::Sustained, Measurement::CatchUp]
        .iter()
        .any(|own| arguments.workload.contains(own))
}

/// Refuses options that would be ignored, or would fail only after a long run.
pub(super) fn check(arguments: &BenchArguments) -> Outcome {
    let BenchArguments { workload, windows, clients, peer, protocol, .. } = arguments;
    let (is_alone, is_sustained) =
        (is_selected(arguments), workload.contains(&Measurement::Sustained));
    let suits_etcd = windows.iter().all(|(workload, _)| Peer::Etcd.has(*workload));
    let is_combined = workload.len() > 1 || arguments.guard.is_some() || arguments.idle_watches > 0;
    let shapes_clients = *clients != CLIENTS_DEFAULT || arguments.rate.is_some();
    let refusals = [
        (!is_sustained && !windows.is_empty(), "--windows needs --workload sustained"),
        (!is_alone && protocol.is_some() && peer.is_none(), "--protocol etcd needs --peer etcd"),
        (
            is_alone && is_combined,
            "`sustained` and `catch-up` take no other workload, --guard or --idle-watches",
        ),
        (
            is_alone && *peer == Some(Peer::Hiqlite),
            "`sustained` and `catch-up` compare only with etcd",
        ),
        (is_sustained && clients.len() > 1, "`sustained` takes one number of --clients"),
        (
            !suits_etcd && (peer.is_some() || protocol.is_some()),
            "the etcd client lacks a workload of --windows",
        ),
        (
            is_alone && !is_sustained && (arguments.nodes != 3 || shapes_clients),
            "--nodes, --clients and --rate do not apply to `catch-up`",
        ),
    ];
    if let Some((_, refusal)) = refusals.into_iter().find(|(applies, _)| *applies) {
        return Err(Failure::new(refusal));
    }
    let mut measurements = windows.iter().map(|(workload, _)| Measurement::Clients(*workload));
    measurements.try_for_each(|measurement| arguments.client_options.check(measurement))
}

pub(super) fn measure(arguments: &BenchArguments, plan: Plan<'_>) -> Outcome {
    let run = BenchRun::prepare(arguments)?;
    let mut systems = vec![arguments.protocol.map_or(System::Aspen, |_| System::Gateway)];
    systems.extend(arguments.peer.map(|_| System::Etcd));
    let windows = if arguments.windows.is_empty() { WINDOWS_DEFAULT } else { &arguments.windows };
    let catch_up = |system: &System| {
        catch_up::measure(&run, *system, plan).map_err(|cause| measuring(system.name(), cause))
    };
    for _ in 0..plan.runs {
        if arguments.workload == [Measurement::Sustained] {
            sustained::measure(&run, &systems, windows, plan)?;
        } else {
            systems.iter().try_for_each(catch_up)?;
        }
    }
    Ok(())
}
