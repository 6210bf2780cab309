//! Hides a large type from the compiler's proofs of `Send` and `Sync`, for a shorter build.
//!
//! For each future that holds a value or a reference to it, the compiler visits all types that the value can reach, and it does not
//! reuse that work for the next future. The state that most tasks share reaches thousands of types. Behind a trait object, the
//! compiler visits them only where the value is made.

use std::fmt;
use std::ops::Deref;

/// A value behind a trait object. Each access costs one indirect call.
///
/// A reference to the value itself is not hidden. So a future should hold `&Erased<T>`, not `&T`.
pub struct Erased<T>(Box<dyn Deref<Target = T> + Send + Sync>);

impl<T: Send + Sync + 'static> Erased<T> {
    /// Hides `value`.
    pub fn new(value: T) -> Self {
        Erased(Box::new(Plain(value)))
    }
}

impl<T> Deref for Erased<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: fmt::Debug> fmt::Debug for Erased<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, formatter)
    }
}

/// Gives a value the trait of the trait object, without a second allocation.
struct Plain<T>(T);

impl<T> Deref for Plain<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
