//! Overrides of a limit's amount for one subject, such as a key or an end user. The ledger stores them as rows outside
//! the plan, so they do not count towards the plan's size.

use std::sync::Arc;

use holdfast_ledger::ids::{ActorName, IdError};
use holdfast_ledger::labels::{KEY, Labels, LineageId, SetAmount};
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};

use super::budget::{LimitKind, Quota};
use super::names::{END_USER, ORGANIZATION, TAG};
use crate::show::{argument, one_line};

/// The kind of subject that a limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// A group of teams.
    Organization,
    /// A team.
    Tenant,
    /// A member of a team, or a user without one.
    User,
    /// A key.
    Key,
    /// An end user.
    EndUser,
    /// A tag without a label of its own.
    Tag,
}

/// The amount of one limit for one subject.
#[derive(Clone, Debug)]
pub struct Row {
    /// The limit's id.
    pub limit: String,
    /// What the subject is.
    pub level: Level,
    /// Its tenant. `None`: it is an organization, or the amount is for all tenants.
    pub tenant: Option<String>,
    /// The user, or the value of the level's label. `None`: the amount is for each of them.
    pub name: Option<String>,
    /// The model, if the amount is for one.
    pub model: Option<String>,
    /// What the limit counts.
    pub kind: LimitKind,
    /// The amount with its origin.
    pub quota: Quota,
}

impl Level {
    /// Its word in a scope and in the ids of limits.
    pub fn name(self) -> &'static str {
        match self {
            Level::Organization => ORGANIZATION,
            Level::Tenant => "tenant",
            Level::User => "user",
            Level::Key => KEY,
            Level::EndUser => END_USER,
            Level::Tag => TAG,
        }
    }

    /// The scope of its limits.
    pub fn scope(self, is_by_model: bool) -> String {
        let above = if self > Level::Tenant { "tenant+" } else { "" };
        format!("{above}{}{}", self.name(), if is_by_model { "+model" } else { "" })
    }

    /// The id of its limit of a kind.
    pub fn limit_id(self, is_by_model: bool, kind: &LimitKind) -> String {
        format!("{}{}-{}", self.name(), if is_by_model { "-model" } else { "" }, kind.name())
    }
}

impl Row {
    fn user(&self) -> Option<&str> {
        if self.level == Level::User { self.name.as_deref() } else { None }
    }

    fn label(&self) -> Option<(&str, &str)> {
        if self.level == Level::User {
            return None;
        }
        Some((self.level.name(), self.name.as_deref()?))
    }

    /// Its subject, as options of a command.
    pub(super) fn flags(&self) -> String {
        let label = self.label().map(|(name, value)| format!("{name}={value}"));
        let flags = [
            ("tenant", self.tenant.as_deref()),
            ("user", self.user()),
            ("model", self.model.as_deref()),
            ("label", label.as_deref()),
        ];
        flags.iter().filter_map(|(name, value)| Some(format_flag(name, (*value)?))).collect()
    }

    /// The command that sets it, as a line of a shell.
    pub fn command(&self) -> String {
        let amount = argument(&self.kind.format_amount(self.quota.amount));
        format!(
            "holdfast limit set {} {amount}{} # {}",
            self.limit,
            self.flags(),
            one_line(&self.quota.at.to_string())
        )
    }

    /// Its subject in the ledger. The error says which name is invalid.
    pub fn subject(&self) -> Result<LineageId, String> {
        let parse_key = || -> Result<LineageKey, IdError> {
            Ok(LineageKey {
                limit: self.limit.parse()?,
                tenant: self.tenant.as_deref().map(str::parse).transpose()?,
                user: self.user().map(str::parse).transpose()?,
                route: None,
                model: self.model.as_deref().map(str::parse).transpose()?,
                region: None,
                lane: Lane::Enforced,
            })
        };
        let key = parse_key().map_err(|error| format!("a name {error}"))?;
        let labels = Labels::new(self.label()).map_err(|error| error.to_string())?;
        Ok(LineageId::new(&key, &labels))
    }

    /// Converts the row to a ledger command. The error says which name is invalid.
    pub fn to_set_amount(&self, actor: &ActorName) -> Result<SetAmount, String> {
        let amount =
            self.quota.amount.map_or(Override::Unlimited, |amount| Override::Amount { amount, burst: None });
        Ok(SetAmount { subject: Arc::new(self.subject()?), amount: Some(amount), actor: actor.clone() })
    }
}

/// A flag with its value. A value that begins with - would be another flag.
pub fn format_flag(name: &str, value: &str) -> String {
    let between = if value.starts_with('-') { '=' } else { ' ' };
    format!(" --{name}{between}{}", argument(value))
}
