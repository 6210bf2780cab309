//! Arithmetic that never wraps.
//!
//! Rust's operators check for overflows only if the build profile asks for it, and a crate from a registry is built with the
//! user's profile. A balance that wraps would create capacity. So this crate uses these methods, and a lint refuses the operators.
//! An overflow is an impossible state: it panics.

/// Integer operations that panic if the result does not fit, in every build.
pub(crate) trait Exact: Copy + Default {
    #[must_use]
    fn plus(self, other: Self) -> Self;
    #[must_use]
    fn minus(self, other: Self) -> Self;
    #[must_use]
    fn times(self, other: Self) -> Self;
    #[must_use]
    fn divided_by(self, other: Self) -> Self;
    #[must_use]
    fn modulo(self, other: Self) -> Self;

    /// As `+=`.
    #[inline(always)]
    #[track_caller]
    fn increase(&mut self, by: Self) {
        *self = self.plus(by);
    }

    /// As `-=`.
    #[inline(always)]
    #[track_caller]
    fn decrease(&mut self, by: Self) {
        *self = self.minus(by);
    }
}

/// Replaces `Iterator::sum`, which wraps like `+`.
pub(crate) trait ExactSum: Iterator<Item: Exact> + Sized {
    fn exact_sum(self) -> Self::Item {
        self.fold(Self::Item::default(), Exact::plus)
    }
}

impl<I: Iterator<Item: Exact>> ExactSum for I {}

#[cold]
#[track_caller]
fn out_of_range(operation: &str) -> ! {
    panic!("the ledger's arithmetic is out of range: {operation}")
}

macro_rules! operations {
    ($($name:ident: $checked:ident),*) => {$(
        #[inline(always)]
        #[track_caller]
        fn $name(self, other: Self) -> Self {
            match self.$checked(other) {
                Some(result) => result,
                None => out_of_range(stringify!($name)),
            }
        }
    )*};
}

macro_rules! exact {
    ($($integer:ty),*) => {$(
        impl Exact for $integer {
            operations!(plus: checked_add, minus: checked_sub, times: checked_mul, divided_by: checked_div, modulo: checked_rem);
        }
    )*};
}

exact!(u8, u32, u64, u128, usize, i64, i128);

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;

    /// The message shows that this check has found the overflow, and not the one of the test's profile.
    #[test]
    fn a_result_that_does_not_fit_panics_without_the_checks_of_the_profile() {
        let overflows: [(&str, fn()); 6] = [
            ("plus", || { u128::MAX }.increase(1)),
            ("minus", || 0_u64.decrease(1)),
            ("times", || _ = i128::MAX.times(2)),
            ("divided_by", || _ = 1_u64.divided_by(0)),
            ("modulo", || _ = 1_usize.modulo(0)),
            ("plus", || _ = [u32::MAX, 1].into_iter().exact_sum()),
        ];
        for (operation, overflow) in overflows {
            let panic = catch_unwind(overflow).expect_err(operation);
            let expected = format!("the ledger's arithmetic is out of range: {operation}");
            assert_eq!(panic.downcast_ref(), Some(&expected));
        }
    }
}
