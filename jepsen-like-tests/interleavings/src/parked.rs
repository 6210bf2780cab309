//! Runs work that may panic. Release builds abort on a panic, so it cannot be caught. Instead, the panic hook reports the message
//! and blocks the thread forever; if panics unwind, the thread ends. The memory of a blocked thread is never freed, so this is
//! only for the few worlds in which an assertion of the ledger fails.

use std::cell::RefCell;
use std::sync::Once;
use std::sync::mpsc::channel;

/// Stack size of a guarded thread, bytes.
const STACK_BYTES: usize = 1 << 20;

type Listener = Box<dyn FnOnce(String)>;

thread_local! {
    static LISTENER: RefCell<Option<Listener>> = const { RefCell::new(None) };
}

/// Reports a later panic of this thread to `listener` and stops the thread. Other threads panic as usual.
pub fn listen(listener: impl FnOnce(String) + 'static) {
    install();
    LISTENER.with(|cell| *cell.borrow_mut() = Some(Box::new(listener)));
}

fn install() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let Some(listener) = LISTENER.with(|cell| cell.borrow_mut().take()) else {
                return previous_hook(panic);
            };
            listener(panic.to_string().replace('\n', " "));
            // If panics unwind, as in tests, the hook must return: a blocked hook would also block a thread that replaces
            // the hook.
            while cfg!(panic = "abort") {
                std::thread::park();
            }
        }));
    });
}

/// Runs work on a new thread. `Err`: it panicked, with the message.
pub fn guarded<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    let (sender, receiver) = channel();
    let spawned = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let panicked = sender.clone();
        listen(move |panic_message| {
            let _ = panicked.send(Err(panic_message));
        });
        let _ = sender.send(Ok(work()));
    });
    if let Err(error) = spawned {
        return Err(format!("no thread: {error}"));
    }
    receiver.recv().unwrap_or_else(|_| Err("the thread ended without a message".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_told_and_others_go_on() {
        assert_eq!(guarded(|| 7), Ok(7));
        let said = guarded(|| -> u32 { panic!("for a test") });
        assert!(said.is_err_and(|said| said.contains("for a test")));
        assert_eq!(guarded(|| 8), Ok(8));
    }
}
