//! The inputs that read a shard's records outside any request, while they wait for the disk.

use crate::runtime::inbox::Input;
use crate::runtime::store::Store;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::lookup::ShardLookup;
use rejoin_core::machine::router::Machine;

/// Further ones read on the shard's thread, which slows their sender down.
const WAITING_MAX: usize = 256;

#[derive(Default)]
pub struct WaitingLookups {
    waiting: Vec<(u64, Input)>,
    last_number: u64,
}

impl WaitingLookups {
    pub fn add(&mut self, input: Input, machine: &mut Machine<Store>, effects: &mut Vec<Effect>) {
        self.last_number += 1;
        self.attempt(self.last_number, input, machine, effects);
    }

    /// Some reads have ended.
    pub fn retry(&mut self, machine: &mut Machine<Store>, effects: &mut Vec<Effect>) {
        for (number, input) in std::mem::take(&mut self.waiting) {
            self.attempt(number, input, machine, effects);
        }
    }

    /// An answer is dropped if its caller no longer waits, and a record that stays is moved again.
    fn attempt(
        &mut self,
        number: u64,
        input: Input,
        machine: &mut Machine<Store>,
        effects: &mut Vec<Effect>,
    ) {
        let is_full = self.waiting.len() >= WAITING_MAX;
        let mut is_ready =
            |lookup: ShardLookup<'_>| is_full || machine.prepare(number, lookup, effects);
        match input {
            Input::Inspect { key, reply } if is_ready(ShardLookup::Inspect(&key)) => {
                drop(reply.send(machine.inspect(&key)))
            }
            Input::ListOwn { key_range, reply } if is_ready(ShardLookup::ListOwn(&key_range)) => {
                drop(reply.send(machine.list_own(key_range)))
            }
            Input::HoldsNothing(reply) if is_ready(ShardLookup::HoldsNothing) => {
                reply.send(machine.holds_nothing()).unwrap_or_default()
            }
            Input::Moved { key, object } if is_ready(ShardLookup::ForgetMoved(&key)) => {
                drop(machine.forget_moved(&key, &object))
            }
            Input::VerifyTrees {
                partition,
                span,
                reply,
            } if is_ready(ShardLookup::VerifyTrees(partition, &span)) => {
                drop(reply.send(machine.verify_trees(partition, &span)))
            }
            input => self.waiting.push((number, input)),
        }
    }
}
