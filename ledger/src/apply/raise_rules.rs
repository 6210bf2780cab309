//! The command `RaiseRules` activates a later rules version. Its features can be used from the next command on.

use crate::answer::Answer;
use crate::book::Book;
use crate::event::EventKind;
use crate::ids::ActorName;
use crate::rules::{FREEZE_KINDS, FULL_BUCKETS, RULES_VERSION_MAX, SHORTFALLS, SPENT_ALERTS};

impl Book {
    pub(super) fn apply_raise_rules(&mut self, rules_version: u32, actor: Option<&ActorName>) -> Answer {
        if self.raise_rules(rules_version)
            && let Some(actor) = actor
        {
            self.push_event(EventKind::RulesRaised { rules_version, actor: actor.clone() });
        }
        Answer::Rules { rules_version: self.header.rules_version }
    }

    /// Raises the version; a lower one changes nothing. True: it was raised.
    ///
    /// # Panics
    /// If this release does not know the version. It would apply other rules than its peers.
    pub(crate) fn raise_rules(&mut self, rules_version: u32) -> bool {
        assert!(
            rules_version <= RULES_VERSION_MAX,
            "rules version {rules_version} was committed, this ledger knows up to {RULES_VERSION_MAX}"
        );
        // These versions alter how a change of a limit affects a balance. Balances apply such changes only when
        // they are next used. So the header records the last configuration version that still follows the old rules.
        if self.header.rules_version < FULL_BUCKETS && rules_version >= FULL_BUCKETS {
            self.header.earlier_generations = self.header.generation;
        }
        if self.header.rules_version < SPENT_ALERTS && rules_version >= SPENT_ALERTS {
            self.header.unarming_generations = self.header.generation;
        }
        if self.header.rules_version < SHORTFALLS && rules_version >= SHORTFALLS {
            self.header.refilling_generations = self.header.generation;
        }
        if self.header.rules_version < FREEZE_KINDS && rules_version >= FREEZE_KINDS {
            self.join_older_freezes();
        }
        let raised = rules_version > self.header.rules_version;
        self.header.rules_version = self.header.rules_version.max(rules_version);
        if raised {
            // The content of cached admission paths depends on the rules version.
            self.derived.paths.invalidate();
            self.reindex_unknowns();
            self.begin_usage_record();
        }
        raised
    }
}
