//! Failpoints: named points in the node's code where a test can make the node crash, fail or wait.
//!
//! The code names a point in one line: `failpoints::hit(Point::LogSynced)?;`. [`Point`] has all names. In a simulated
//! cluster each machine has its own [orders](crate::testing::machine::Machine::order). A real process takes them from
//! the environment variable [`VARIABLE`].
//!
//! Only builds with debug assertions have failpoints. In a release build `hit` does nothing, and the variable is ignored.

pub(crate) mod host;
mod list;
mod process;

use std::io;
use std::time::Duration;

pub use list::Point;
pub use process::VARIABLE;

/// Whether this build has failpoints.
pub const EXIST: bool = cfg!(debug_assertions);

/// What happens to a node at a point, instead of going on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The step fails, as after an I/O error.
    Fail,
    /// A simulated machine loses power. A real process aborts.
    Crash,
    /// The thread pauses for this long. In the simulator the whole node pauses.
    Wait(Duration),
}

/// The node has reached `point`.
///
/// # Errors
/// A test wants the step to fail here, or the simulated machine has just lost power.
#[inline]
pub(crate) fn hit(point: Point) -> io::Result<()> {
    if !EXIST {
        return Ok(());
    }
    match host::current_host() {
        Some(machine) => machine.reached(point),
        None => process::handle_hit(point),
    }
}

/// Reads the orders for this process from [`VARIABLE`].
///
/// # Errors
/// The variable cannot be read. The text names it.
pub(crate) fn read_environment() -> Result<(), String> {
    if EXIST { process::read_environment() } else { Ok(()) }
}

/// The error of a step that a test lets fail.
pub(crate) fn failure(point: Point) -> io::Error {
    io::Error::other(format!("simulated error at the point {}", point.as_str()))
}
