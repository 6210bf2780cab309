//! Converts user names to lower case if the configuration asks for it. The ledger compares names byte by byte, so nodes
//! and gateways must convert a name when they receive it.

use holdfast_ledger::ids::UserId;

/// The setting `access.lower_case_users`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Spelling {
    /// Every spelling is a user of its own.
    #[default]
    AsGiven,
    /// ASCII letters become lower case. Other letters stay, since their case depends on the language.
    LowerCase,
}

impl Spelling {
    /// The spelling for a value of the setting.
    pub fn of(lower_case_users: bool) -> Spelling {
        if lower_case_users { Spelling::LowerCase } else { Spelling::AsGiven }
    }

    /// Whether a name would get another spelling.
    pub fn changes(self, name: &str) -> bool {
        self == Spelling::LowerCase && name.bytes().any(|byte| byte.is_ascii_uppercase())
    }

    /// The user in this spelling.
    pub fn user(self, user: UserId) -> UserId {
        if self.changes(user.as_str()) {
            UserId::new(user.as_str().to_ascii_lowercase()).unwrap_or(user)
        } else {
            user
        }
    }

    /// As [`Spelling::user`], where there may be no user.
    pub fn optional(self, user: Option<UserId>) -> Option<UserId> {
        user.map(|user| self.user(user))
    }

    /// As [`Spelling::optional`], for a field of a message.
    pub fn text(self, name: Option<String>) -> Option<String> {
        name.map(|name| if self.changes(&name) { name.to_ascii_lowercase() } else { name })
    }

    /// Whether two names mean the same user.
    pub fn is_same(self, one: Option<&UserId>, other: Option<&UserId>) -> bool {
        self.optional(one.cloned()) == self.optional(other.cloned())
    }
}
