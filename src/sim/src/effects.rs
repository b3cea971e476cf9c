//! Carries out the effects of a machine as the server would: on the network, on its disk, or through the scenario.
//!
//! Invariant: no effect is dropped. The cluster carries it out, or the scenario gets it.

use crate::agenda::{Happening, Task};
use crate::cluster::Cluster;
use crate::disk::Unreadable;
use crate::network::{Route, progress_reports};
use crate::node::Held;
use crate::scenario::{PluginCall, Scenario};
use crate::weather::Sickness;
use rand::RngExt as _;
use rejoin_core::limits::MESSAGE_LIFE_MS_MAX;
use rejoin_core::limits::disk::DISK_LOOK_MS;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::snapshot::PartitionStage;
use rejoin_core::names::NodeId;
use rejoin_core::repair::transfer::TransferStage;
use rejoin_core::replica::disk::jobs::ReadJob;
use rejoin_core::replica::disk_space::DiskReport;

/// One event for one machine, if it runs.
pub(crate) fn step<S: Scenario>(scenario: &mut S, node: usize, event: Event) {
    let cluster = scenario.cluster();
    cluster.count_step(node);
    cluster.trace.note(cluster.now_ms, &[node as u8], || {
        format!("n{node} <- {event:?}")
    });
    if !cluster.nodes[node].is_up() {
        return;
    }
    scenario.before_step(node, &event);
    let mut effects = run_machine(scenario.cluster(), node, event);
    let written = scenario.cluster().nodes[node].disk.borrow_mut().take_log();
    scenario.after_step(node, &written, &mut effects);
    carry_out(scenario, node, effects);
}

/// Ends a sync that covers so many batches, and sends the acknowledgements that waited for them.
pub(crate) fn finish_sync<S: Scenario>(scenario: &mut S, node: usize, batches: u64) {
    let state = &mut scenario.cluster().nodes[node];
    state.disk.borrow_mut().sync_to(batches);
    state.is_syncing = false;
    let due = Vec::from_iter(state.held.extract_if(.., |held| held.batches <= batches));
    scenario.on_synced(node, batches);
    for held in due {
        send(scenario, node, &held.to, held.message);
    }
    begin_sync(scenario.cluster(), node);
}

/// Returns the effects. Reads that take no time end here.
fn run_machine<Cue, Notes>(
    cluster: &mut Cluster<Cue, Notes>,
    node: usize,
    event: Event,
) -> Vec<Effect> {
    let now = cluster.now(node);
    let node = &mut cluster.nodes[node];
    let reads_at_once = cluster.weather.read_ms.is_none()
        && !matches!(
            node.sickness,
            Some(Sickness::ReadsTake(_) | Sickness::FailingReads)
        );
    let disk = node.disk.clone();
    let machine = node.machine_mut();
    let blocked = machine.blocking_reads();
    let mut effects = Vec::new();
    machine.step(now, event, &mut effects);
    while reads_at_once
        && let Some(index) = effects.iter().position(|it| matches!(it, Effect::Read(_)))
        && let Effect::Read(job) = effects.remove(index)
    {
        machine.step(now, Event::Read(job.run(&disk)), &mut effects);
    }
    cluster.blocking_reads += machine.blocking_reads() - blocked;
    effects
}

pub(crate) fn carry_out<S: Scenario>(scenario: &mut S, node: usize, effects: Vec<Effect>) {
    let gossips = scenario.cluster().nodes[node].membership.is_some();
    for effect in effects {
        match effect {
            Effect::Send { to, message } => send(scenario, node, &to, message),
            Effect::SendOnceSynced { to, message } => hold(scenario, node, to, message),
            Effect::Read(job) => {
                let cluster = scenario.cluster();
                cluster.read_jobs += 1;
                let after_ms = read_ms(cluster);
                cluster.schedule(after_ms, node, Task::Read(job));
            }
            Effect::Ask {
                request_id,
                number,
                question,
                timeout_ms,
                ..
            } => {
                let call = PluginCall {
                    node,
                    request_id,
                    number,
                    question,
                    timeout_ms,
                };
                if let Some((after_ms, answer)) = scenario.answer(call) {
                    let task = Task::Input(Event::Answered {
                        request_id,
                        number,
                        answer,
                    });
                    scenario.cluster().schedule(after_ms, node, task);
                }
            }
            Effect::Progress { .. } | Effect::Reported { .. } | Effect::Refilled(_) if gossips => {
                tell_membership(scenario.cluster(), node, effect)
            }
            effect => scenario.on_report(node, effect),
        }
    }
}

pub(crate) fn perform<S: Scenario>(scenario: &mut S, node: usize, task: Task) {
    match task {
        Task::Input(event) => step(scenario, node, event),
        Task::Read(job) => read(scenario.cluster(), node, job),
        Task::Synced(_) if !scenario.cluster().nodes[node].is_up() => {}
        Task::Synced(batches) => finish_sync(scenario, node, batches),
        Task::SyncFailed => scenario.on_disk_failure(node),
        Task::WatchSync(began_ms, ends_ms) => {
            let cluster = scenario.cluster();
            if cluster.now_ms < ends_ms {
                cluster.schedule(DISK_LOOK_MS, node, Task::WatchSync(began_ms, ends_ms));
            }
            let report = DiskReport {
                spare_bytes: None,
                sync_ms: cluster.now_ms - began_ms,
            };
            step(scenario, node, Event::Disk(report));
        }
    }
}

/// Hands a machine's progress to the membership node beside it.
fn tell_membership<Cue, Notes>(cluster: &mut Cluster<Cue, Notes>, node: usize, progress: Effect) {
    let Cluster {
        nodes,
        trace,
        now_ms,
        ..
    } = cluster;
    let now = nodes[node].now(*now_ms);
    nodes[node].disturb();
    let Some(membership) = &mut nodes[node].membership else {
        return;
    };
    match progress {
        Effect::Progress {
            change,
            partition,
            stage,
        } => {
            trace.note(*now_ms, &[b'm', node as u8], || {
                format!("n{node} has {stage:?} partition {partition:?} for change {change}")
            });
            let stage = match stage {
                TransferStage::Copied => PartitionStage::Copied,
                TransferStage::Released => PartitionStage::Released,
                TransferStage::Drained => PartitionStage::Drained,
                TransferStage::Copying | TransferStage::Releasing => return,
            };
            membership.on_moved(now, change, partition, stage);
        }
        Effect::Reported { reported, share } => {
            trace.note(*now_ms, &[b'b', node as u8], || {
                format!("n{node} reports {reported:?}")
            });
            let about = (reported.bucket, reported.transition, reported.report);
            membership.on_reported(now, about, (share.shard, share.shards));
        }
        Effect::Refilled(report) => membership.on_refilled(now, report),
        other => unreachable!("{other:?} is no progress"),
    }
}

fn read_ms<Cue, Notes>(cluster: &mut Cluster<Cue, Notes>) -> u64 {
    let delay = cluster.weather.read_ms;
    delay.map_or(0, |draw| draw(&mut cluster.rng))
}

fn read<Cue, Notes>(cluster: &mut Cluster<Cue, Notes>, node: usize, job: ReadJob) {
    let disk = cluster.nodes[node].disk.clone();
    let (job, after_ms) = match cluster.nodes[node].sickness {
        Some(Sickness::FailingReads) => (job.run(&Unreadable), 1),
        Some(Sickness::ReadsTake(ms)) => (job.run(&disk), ms),
        _ => (job.run(&disk), read_ms(cluster)),
    };
    cluster.schedule(after_ms, node, Task::Input(Event::Read(job)));
}

/// An acknowledgement waits for a sync that starts after everything applied so far.
fn hold<S: Scenario>(scenario: &mut S, node: usize, to: NodeId, message: Message) {
    let Cluster { nodes, weather, .. } = scenario.cluster();
    let batches = nodes[node].disk.borrow().batches();
    let is_slow = matches!(nodes[node].sickness, Some(Sickness::SyncsTake(_)));
    if weather.sync_ms.is_none() && !is_slow {
        nodes[node].disk.borrow_mut().sync_to(batches);
        return send(scenario, node, &to, message);
    }
    scenario.on_hold(node, &to, &message);
    let cluster = scenario.cluster();
    cluster.nodes[node].held.push(Held {
        batches,
        to,
        message,
    });
    begin_sync(cluster, node);
}

/// One sync runs at a time, and covers all that was applied before it began (group commit).
fn begin_sync<Cue, Notes>(cluster: &mut Cluster<Cue, Notes>, node: usize) {
    let state = &mut cluster.nodes[node];
    if state.is_syncing || state.held.is_empty() {
        return;
    }
    state.is_syncing = true;
    let batches = state.disk.borrow().batches();
    let weather = cluster.weather;
    let takes_ms = if let Some(Sickness::SyncsTake(ms)) = state.sickness {
        if weather.watches_syncs {
            let watch = Task::WatchSync(cluster.now_ms, cluster.now_ms + ms);
            cluster.schedule(DISK_LOOK_MS, node, watch);
        }
        ms
    } else {
        weather.sync_ms.map_or(0, |draw| draw(&mut cluster.rng))
    };
    let fails = weather.sync_failure > 0.0 && cluster.rng.random_bool(weather.sync_failure);
    let end = if fails {
        Task::SyncFailed
    } else {
        Task::Synced(batches)
    };
    cluster.schedule(takes_ms, node, end);
}

fn send<S: Scenario>(scenario: &mut S, from: usize, to: &NodeId, message: Message) {
    let cluster = scenario.cluster();
    cluster.trace.note_sent(cluster.now_ms, from, to, &message);
    let to = cluster.index(to);
    let Some(message) = scenario.on_send(from, to, message) else {
        return;
    };
    if to == from {
        return scenario.cluster().inject(0, from, to, message);
    }
    let is_up = scenario.can_reach(from, to);
    let cluster = scenario.cluster();
    let route = cluster.network.route(from, to, is_up, &mut cluster.rng);
    let queued_ms = match route {
        Route::Arrives { .. } => squeeze(cluster, from, to, &message),
        Route::Refused | Route::Swallowed => 0,
    };
    match route {
        Route::Swallowed => {}
        Route::Arrives { first, again } if queued_ms <= MESSAGE_LIFE_MS_MAX => {
            if let Some(again) = again {
                cluster.inject(queued_ms + again, from, to, message.clone());
            }
            let arrival = Happening::Arrival {
                from,
                to,
                message,
                life: None,
            };
            cluster
                .agenda
                .push(cluster.now_ms + queued_ms + first, arrival);
        }
        Route::Refused | Route::Arrives { .. } => {
            if let Some(refusal) = message.undelivered() {
                cluster.inject(queued_ms, to, from, refusal);
            }
        }
    }
}

/// How long a narrow link holds a message back. Whoever waits for a large one hears of its progress meanwhile.
fn squeeze<Cue, Notes>(
    cluster: &mut Cluster<Cue, Notes>,
    from: usize,
    to: usize,
    message: &Message,
) -> u64 {
    let is_narrow = |node: usize| cluster.nodes[node].sickness == Some(Sickness::NarrowLinks);
    if !is_narrow(from) && !is_narrow(to) {
        return 0;
    }
    let takes_ms = cluster.network.squeeze(from, to, message, cluster.now_ms);
    let (asker, peer) = match message {
        Message::Write { .. } | Message::Repair { .. } => (from, to),
        Message::Repaired { .. } => (to, from),
        _ => return takes_ms,
    };
    for after_ms in progress_reports(takes_ms) {
        let event = Event::InTransit {
            peer: cluster.nodes[peer].id.clone(),
            requests: vec![message.request_id()],
        };
        cluster.schedule(after_ms, asker, Task::Input(event));
    }
    takes_ms
}
