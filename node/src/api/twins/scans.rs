//! Lets the acts of one caller share a scan of the book, so that an import does not read the book once for each name.

use std::sync::{Arc, Weak};

use holdfast_proto::v1;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::comparison::Comparison;
use crate::api::access::Caller;
use crate::limits::TWIN_ACTS_PER_SCAN;

/// The scans that run or wait. Callers alternate after each part of a table, however many acts each of them has sent.
#[derive(Default)]
pub(crate) struct TwinScans {
    queues: Mutex<Vec<Weak<Queue>>>,
    /// Held while a scan reads one part. The thread serves its connections between two parts.
    pub(super) part_turn: tokio::sync::Mutex<()>,
}

/// Acts for which the same rows count.
#[derive(Default)]
struct Queue {
    caller: Option<Arc<Caller>>,
    is_freeze: bool,
    waiting: Mutex<Vec<(Comparison, oneshot::Sender<Vec<v1::Twin>>)>>,
    /// Held by the act that scans for the others.
    scan_turn: tokio::sync::Mutex<()>,
}

impl TwinScans {
    /// Finds the twins of one act, in a scan that begins after this call. Another act's `scan` may do that.
    pub(super) async fn find_twins<F: Future<Output = Comparison>>(
        &self,
        caller: Option<Arc<Caller>>,
        comparison: Comparison,
        scan: impl Fn(Comparison) -> F,
    ) -> Vec<v1::Twin> {
        let queue = self.find_queue(caller, comparison.is_freeze);
        // Repeats if the act that scans is cancelled.
        loop {
            let (sender, mut receiver) = oneshot::channel();
            queue.waiting.lock().push((comparison.clone(), sender));
            let _turn = queue.scan_turn.lock().await;
            if let Ok(twins) = receiver.try_recv() {
                return twins;
            }
            queue.serve_waiting(&scan).await;
            if let Ok(twins) = receiver.try_recv() {
                return twins;
            }
        }
    }

    fn find_queue(&self, caller: Option<Arc<Caller>>, is_freeze: bool) -> Arc<Queue> {
        let mut queues = self.queues.lock();
        queues.retain(|queue| queue.strong_count() > 0);
        let is_wanted = |queue: &Arc<Queue>| queue.caller == caller && queue.is_freeze == is_freeze;
        if let Some(queue) = queues.iter().filter_map(Weak::upgrade).find(is_wanted) {
            return queue;
        }
        let queue = Arc::new(Queue { caller, is_freeze, ..Queue::default() });
        queues.push(Arc::downgrade(&queue));
        queue
    }
}

impl Queue {
    async fn serve_waiting<F: Future<Output = Comparison>>(&self, scan: impl Fn(Comparison) -> F) {
        let (comparisons, senders): (Vec<_>, Vec<_>) = {
            let mut waiting = self.waiting.lock();
            waiting.retain(|(_, sender)| !sender.is_closed());
            let count = waiting.len().min(TWIN_ACTS_PER_SCAN);
            waiting.drain(..count).unzip()
        };
        let Some(merged) = comparisons.into_iter().reduce(Comparison::merge) else { return };
        for (sender, twins) in senders.into_iter().zip(scan(merged).await.into_twins()) {
            sender.send(twins).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use holdfast_proto::spelling::Spelling;

    use super::super::comparison::Names;
    use super::*;

    fn act_on(tenant: &str) -> Comparison {
        Comparison::new(&[Names { tenant: Some(tenant), ..Names::default() }], Spelling::AsGiven)
    }

    async fn scan(mut comparison: Comparison) -> Comparison {
        tokio::task::yield_now().await;
        comparison.compare(Names { tenant: Some("web"), ..Names::default() }, || true);
        comparison
    }

    #[tokio::test]
    async fn many_acts_share_a_scan_and_each_gets_its_own_twins() {
        let scans = TwinScans::default();
        let count = Cell::new(0);
        let counted_scan = |comparison| {
            count.set(count.get() + 1);
            scan(comparison)
        };
        let names = ["web", "Web", "lab", "Lab"].repeat(50);
        let found =
            join_all(names.iter().map(|name| scans.find_twins(None, act_on(name), counted_scan))).await;
        assert!(count.get() <= 3, "{count:?}");
        for (name, twins) in names.into_iter().zip(found) {
            assert_eq!(twins.len(), usize::from(name == "Web"), "{name}");
        }
    }

    #[tokio::test]
    async fn an_act_gets_its_answer_if_the_one_that_scans_for_it_is_cancelled() {
        let scans = TwinScans::default();
        let [mut first, mut second, mut third] =
            ["a", "b", "Web"].map(|name| Box::pin(scans.find_twins(None, act_on(name), scan)));
        for act in [&mut first, &mut second, &mut third] {
            assert!(act.now_or_never().is_none());
        }
        first.await;
        assert!((&mut second).now_or_never().is_none());
        drop(second);
        assert_eq!(third.await.len(), 1);
    }
}
