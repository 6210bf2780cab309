//! Collects the panics of all threads. A panic in a task of a gateway ends no process here, so nothing else would show it.

use parking_lot::Mutex;

static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Call it once. A panic counts for all cases that run at its time.
pub fn record_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.lock().push(panic.to_string());
        print(panic);
    }));
}

pub fn list() -> Vec<String> {
    PANICS.lock().clone()
}
