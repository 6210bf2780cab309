//! Lasting credits in the model. It keeps the whole usage of an epoch as a list, and pays for it anew at each question.

/// A time with one allowance.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    pub until: u64,
    pub allowance: i128,
    pub used: i128,
}

#[derive(Clone, Debug, Default)]
pub struct Credits {
    /// Of the running epoch, used or not.
    pub bought: i128,
    pub parts: Vec<Part>,
    /// The start and the parts of the previous epoch.
    pub previous: (u64, Vec<Part>),
    /// What takes have asked for beyond the credits, up to what the previous epoch may return.
    pub lacking: i128,
}

/// What the allowance and the credits pay of these parts.
pub fn pay(parts: &[Part]) -> (i128, i128) {
    let (mut used, mut covered) = (0, 0);
    for part in parts {
        used += part.used;
        covered = part.allowance.clamp(covered, covered + part.used);
    }
    (covered, used - covered)
}

/// Takes usage out of the part that has the booking, then out of later ones, then out of earlier ones.
pub fn take_out(parts: &mut [Part], booked: u64, mut amount: i128) {
    let own = parts.iter().filter(|part| part.until <= booked).count();
    for at in (own..parts.len()).chain((0..own).rev()) {
        let taken = amount.min(parts[at].used);
        parts[at].used -= taken;
        amount -= taken;
    }
}

impl Credits {
    /// The parts, with the rest of `usage` as the last one. `allowance`: `None` while the credits wait.
    pub fn with_rest(&self, usage: i128, allowance: Option<i128>, until: u64) -> Vec<Part> {
        let (covered, from_credits) = pay(&self.parts);
        let used = usage.max(0) - covered - from_credits;
        assert!(used >= 0, "{usage} in {self:?}");
        let uncovered = used - allowance.map_or(0, |_| self.bought - from_credits);
        let allowance = allowance.unwrap_or(0).max(if uncovered > 0 { covered + uncovered } else { 0 });
        let mut parts = self.parts.clone();
        if used > 0 {
            let same = parts.pop_if(|last| last.allowance == allowance).map_or(0, |last| last.used);
            parts.push(Part { until, allowance, used: used + same });
        }
        parts
    }
}
