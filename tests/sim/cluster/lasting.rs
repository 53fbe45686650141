//! One fault of the network that does not go by: brokers that reach each other must serve all the same.

use super::faults::Fault;
use super::options::ORDERS;
use super::world::{World, ensure, machine_of};
use super::{coordinators, transactors};
use lipno_sim::timeline::SECOND;
use rules::coordinator::route::TRANSACTIONS_TOPIC;
use std::rc::Rc;

/// The time in which the cluster must have worked around the fault.
const NOTICED_US: u64 = 12 * SECOND;
/// Then a transaction takes no longer than this, with the load of its coordinator.
const SERVED_US: u64 = 8 * SECOND;

impl World {
    /// The cluster must be at rest, and is left at rest. Does nothing unless transactions can survive the loss of any one broker.
    pub fn outlast_fault(self: &Rc<World>) -> Result<(), String> {
        if self.options.lasting.is_some() {
            // A marker that is still held may be for a partition with two replicas, which the fault takes away.
            self.pass(coordinators::HOLD_US + SECOND);
        }
        let image = self.image();
        let needed: Vec<_> = [ORDERS, TRANSACTIONS_TOPIC]
            .into_iter()
            .filter_map(|t| image.topic(t))
            .flat_map(|t| &t.partitions)
            .collect();
        let Some(fault) = self.options.lasting.filter(|_| needed.iter().all(|p| p.isr.len() == 3)) else {
            return Ok(());
        };
        let m = machine_of(needed[0].leader);
        let coordinator = needed[1..].iter().map(|p| machine_of(p.leader)).find(|other| *other != m);
        let (other, until) =
            (coordinator.unwrap_or_else(|| self.another_machine(m)), self.now_us() + NOTICED_US + SERVED_US);
        self.log(|| format!("lasting fault: {fault:?} at broker {m}, towards {other}"));
        let (one, two) = (&self.machines[m], &self.machines[other]);
        match fault {
            Fault::ClosePort => one.closed_until.set(until),
            Fault::LoseLarge => {
                [&one.narrow_until[other], &two.narrow_until[m]].iter().for_each(|t| t.set(until))
            }
            Fault::Cut => one.cut_until[other].set(until),
            _ => (0..self.machines.len()).filter(|to| *to != m).for_each(|to| one.cut_until[to].set(until)),
        }
        self.pass(NOTICED_US);
        if let Some(p) = self.process(m).filter(|_| fault == Fault::Isolate) {
            let keeps = p.local(ORDERS, 0).is_ok_and(|r| r.leading().is_some() && !r.is_cut_off());
            ensure!(!keeps, "broker {m} is cut off, and keeps its clients");
        }
        transactors::start(self, Some(ORDERS));
        self.pass(SERVED_US);
        let waiting: Vec<String> = self.clients.borrow().keys().cloned().collect();
        ensure!(
            waiting.is_empty(),
            "while {fault:?} lasts, [{ORDERS}-0] [{TRANSACTIONS_TOPIC}-0] do not serve {}",
            waiting.join(", ")
        );
        self.settle()
    }
}
