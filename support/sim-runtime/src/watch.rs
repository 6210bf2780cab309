//! A watch channel that wakes its receivers in the order of their creation.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use openraft_rt::watch::{RecvError, SendError};
use openraft_rt::{OptionalSend, OptionalSync, Watch, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

/// The watch channel of the simulated runtime.
#[non_exhaustive]
pub struct SimWatch;

struct Channel<T> {
    value: RwLock<T>,
    state: Mutex<ChannelState>,
}

#[derive(Default)]
struct ChannelState {
    /// Counts the changes of the value.
    version: u64,
    senders: usize,
    receivers_created: u64,
    /// Each receiver by its number, with a waker while it waits.
    receivers: BTreeMap<u64, Option<Waker>>,
}

impl ChannelState {
    fn wake_receivers(&mut self) {
        for waker in self.receivers.values_mut().filter_map(Option::take) {
            waker.wake();
        }
    }
}

/// Changes the value of a [`SimWatch`].
pub struct SimWatchSender<T> {
    channel: Arc<Channel<T>>,
}

/// Reads the value of a [`SimWatch`], and waits for changes.
pub struct SimWatchReceiver<T> {
    channel: Arc<Channel<T>>,
    number: u64,
    seen_version: u64,
}

impl Watch for SimWatch {
    type Sender<T: OptionalSend + OptionalSync> = SimWatchSender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = SimWatchReceiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (SimWatchSender<T>, SimWatchReceiver<T>) {
        let channel = Arc::new(Channel { value: RwLock::new(value), state: Mutex::default() });
        (SimWatchSender::new(&channel), SimWatchReceiver::new(&channel, 0))
    }
}

impl<T> SimWatchSender<T> {
    fn new(channel: &Arc<Channel<T>>) -> Self {
        channel.state.lock().senders += 1;
        SimWatchSender { channel: channel.clone() }
    }
}

impl<T> Clone for SimWatchSender<T> {
    fn clone(&self) -> Self {
        SimWatchSender::new(&self.channel)
    }
}

impl<T> Drop for SimWatchSender<T> {
    fn drop(&mut self) {
        let mut state = self.channel.state.lock();
        state.senders -= 1;
        if state.senders == 0 {
            state.wake_receivers();
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<SimWatch, T> for SimWatchSender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.channel.state.lock().receivers.is_empty() {
            return Err(SendError(value));
        }
        self.send_if_modified(|held| {
            *held = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let has_changed = modify(&mut self.channel.value.write());
        if has_changed {
            let mut state = self.channel.state.lock();
            state.version += 1;
            state.wake_receivers();
        }
        has_changed
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    fn subscribe(&self) -> SimWatchReceiver<T> {
        let version = self.channel.state.lock().version;
        SimWatchReceiver::new(&self.channel, version)
    }
}

impl<T> SimWatchReceiver<T> {
    fn new(channel: &Arc<Channel<T>>, seen_version: u64) -> Self {
        let mut state = channel.state.lock();
        state.receivers_created += 1;
        let number = state.receivers_created;
        state.receivers.insert(number, None);
        SimWatchReceiver { channel: channel.clone(), number, seen_version }
    }
}

impl<T> Clone for SimWatchReceiver<T> {
    fn clone(&self) -> Self {
        SimWatchReceiver::new(&self.channel, self.seen_version)
    }
}

impl<T> Drop for SimWatchReceiver<T> {
    fn drop(&mut self) {
        self.channel.state.lock().receivers.remove(&self.number);
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<SimWatch, T> for SimWatchReceiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        poll_fn(|context| {
            let mut state = self.channel.state.lock();
            if state.version != self.seen_version {
                self.seen_version = state.version;
                return Poll::Ready(Ok(()));
            }
            if state.senders == 0 {
                return Poll::Ready(Err(RecvError(())));
            }
            state.receivers.insert(self.number, Some(context.waker().clone()));
            Poll::Pending
        })
        .await
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        self.seen_version = self.channel.state.lock().version;
        self.channel.value.read()
    }
}
