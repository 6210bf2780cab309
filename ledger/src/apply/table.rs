//! Makes [`Command`](super::Command) and its methods from the table in `mod.rs`.
//!
//! In an entry of the table, `it` is the command's content. `shortcuts.rs` explains `shortcuts`.
//!
//! | key | meaning |
//! | --- | --- |
//! | `apply` | does the command, and returns its answer or its refusal |
//! | `needs` | the rules version that the command needs, with its name in the refusal; `None`: the first version |
//! | `actor` | the field that says who acts. The node overwrites it with the name that the caller has proved |
//! | `reservation` | optional: the reservation that the command changes. A tenant may name only its own |
//! | `cost` | optional: the work of applying it, roughly; default 1 |

/// The value of an optional key, or its default.
macro_rules! or {
    (, $default:expr) => {
        $default
    };
    ($value:expr, $default:expr) => {
        $value
    };
}

macro_rules! commands {
    (
        |$book:ident, $it:ident, $shortcuts:ident|
        $($(#[$doc:meta])* $name:ident($content:ty) {
            apply: $apply:expr, needs: $needs:expr, actor: $actor:expr
            $(, reservation: $reservation:expr)? $(, cost: $cost:expr)? $(,)?
        })*
    ) => {
        /// One command. The book's revision grows by one for each, whatever the answer.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $name($content),)*
            /// Do timer work that is due: expiry, usage deadlines, forgetting. The leader proposes it.
            Tick,
            /// Raise the rules version.
            RaiseRules {
                /// The version to raise to; lower ones change nothing.
                rules_version: u32,
                /// The operator who raised it, for the event. `None`: there is no event.
                actor: Option<ActorName>,
            },
        }

        #[allow(unused_variables, reason = "many values of the table do not depend on the content")]
        impl Command {
            /// The work of applying the command, roughly. A reserve may have to open lineages, and a start uses none.
            pub fn cost(&self) -> usize {
                let plain: usize = match self {
                    $(Command::$name($it) => table::or!($($cost)?, 1),)*
                    Command::Tick | Command::RaiseRules { .. } => 1,
                };
                let bytes = [self.labels().as_text().len(), self.request_labels().of_credential.as_text().len(), self.details().as_bytes().len()];
                let bytes = bytes.into_iter().fold(self.other_names().bytes(), usize::plus);
                plain.plus(bytes / LABEL_BYTES_PER_COST)
            }

            /// The reservation that the command refers to; `None` if it does not refer to a single reservation.
            pub fn reservation(&self) -> Option<ReservationId> {
                match self {
                    $(Command::$name($it) => table::or!($(Some($reservation))?, None),)*
                    Command::Tick | Command::RaiseRules { .. } => None,
                }
            }

            /// Who gives an operator's command; `None` for other commands.
            pub fn actor_mut(&mut self) -> Option<&mut ActorName> {
                match self {
                    $(Command::$name($it) => $actor,)*
                    Command::Tick => None,
                    Command::RaiseRules { actor, .. } => actor.as_mut(),
                }
            }

            /// The version requirement of this kind of command, or of the plan in it.
            pub(crate) fn need_for_kind(&self) -> Option<Need> {
                match self {
                    $(Command::$name($it) => $needs,)*
                    Command::Tick | Command::RaiseRules { .. } => None,
                }
            }
        }

        impl Book {
            fn dispatch(
                &mut self,
                command: &Command,
                $shortcuts: &mut Shortcuts,
            ) -> Result<CommandOutcome, Refusal> {
                let $book = self;
                match command {
                    $(Command::$name($it) => $apply.map(CommandOutcome::from),)*
                    Command::Tick => Ok($book.apply_tick().into()),
                    Command::RaiseRules { rules_version, actor } => {
                        Ok($book.apply_raise_rules(*rules_version, actor.as_ref()).into())
                    }
                }
            }
        }
    };
}

pub(super) use {commands, or};
