//! Decides which tenants, users and keys a caller may see: its reach.
//!
//! A refusal never depends on whether the subject exists. A group's lead reaches the tenants that have the group's label now.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_ledger::credential::{CredentialRow, Holder};
use holdfast_ledger::ids::{TenantId, UserId};
use holdfast_ledger::labels::KEY;
use holdfast_ledger::plan::LabelSource;
use holdfast_ledger::{Book, Labels};
use holdfast_oidc::Person;
use holdfast_proto::spelling::Spelling;
use holdfast_proto::{ErrorReason, Failure};

use super::Caller;
use super::records::{find_key_owner, labels_of_key};
use crate::api::Context;

/// What a caller is limited to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Nothing but its role limits it.
    All,
    /// The key or the certificate of a tenant, or of one user.
    Tenant(TenantId, Option<UserId>),
    /// A tenant member or a lead. The calls count against the given tenant's share of the node's connections and
    /// queues.
    Person(Arc<Person>, TenantId),
}

/// A caller's reach in one state of the book.
#[derive(Clone, Copy)]
pub(in crate::api) struct Permissions<'a> {
    scope: &'a Scope,
    book: &'a Book,
    spelling: Spelling,
    /// The name of the caller's key, if that makes child keys.
    parent: Option<&'a str>,
}

impl Caller {
    pub(in crate::api) fn permissions<'a>(&'a self, book: &'a Book) -> Permissions<'a> {
        let parent = self.is_parent.then_some(self.name.as_str());
        Permissions { scope: &self.scope, book, spelling: self.spelling, parent }
    }
}

impl Context {
    /// Reads the book with the reach of the caller that this task serves. If access is open, that is everything.
    pub(in crate::api) fn read_with_permissions<T>(
        &self,
        read: impl FnOnce(Permissions<'_>, &Book) -> T,
    ) -> T {
        let caller = super::caller();
        self.replica().read(|book| read(Permissions::new(caller.as_deref(), book), book))
    }

    /// See [`Permissions::labels_to_read`].
    pub(in crate::api) fn labels_to_read(
        &self,
        subject: Option<(&TenantId, Option<&UserId>)>,
        requested: &Labels,
    ) -> Result<Labels, Failure> {
        let caller = super::caller();
        self.replica().read(|book| {
            let labels = match &caller {
                Some(caller) => {
                    let own = caller.own_labels(book).joined(&caller.select_child_label(book, requested));
                    caller.permissions(book).labels_to_read(subject, requested, &own)?
                }
                None => requested.clone(),
            };
            let tenant = subject.map(|(tenant, _)| tenant);
            book.check_key_label(tenant, requested).map_err(|refusal| Failure::from(&refusal))?;
            Ok(labels)
        })
    }
}

pub(super) fn denied_failure(message: impl Into<String>) -> Failure {
    Failure::new(ErrorReason::Denied, message.into())
}

impl<'a> Permissions<'a> {
    /// `None`: access is open.
    pub(in crate::api) fn new(caller: Option<&'a Caller>, book: &'a Book) -> Permissions<'a> {
        caller.map_or(
            Permissions { scope: &Scope::All, book, spelling: Spelling::AsGiven, parent: None },
            |caller| caller.permissions(book),
        )
    }

    /// Whether the caller sees all tenants, and what they share.
    pub(in crate::api) fn sees_all(self) -> bool {
        matches!(self.scope, Scope::All)
    }

    /// The caller, if it is a member or a lead.
    pub(in crate::api) fn person(self) -> Option<&'a Person> {
        if let Scope::Person(person, _) = self.scope { Some(person) } else { None }
    }

    /// The subject that the caller belongs to.
    pub(in crate::api) fn own_subject(self) -> Option<(&'a TenantId, Option<&'a UserId>)> {
        match self.scope {
            Scope::All => None,
            Scope::Tenant(tenant, user) => Some((tenant, user.as_ref())),
            Scope::Person(person, _) => Some((person.tenant.as_ref()?, Some(&person.user))),
        }
    }

    /// Whether the caller sees all that a lead of this tenant sees.
    pub(in crate::api) fn leads(self, tenant: &TenantId) -> bool {
        self.sees_all()
            || self.person().is_some_and(|Person { leads, .. }| {
                leads.tenants.contains(tenant)
                    || !leads.groups.is_empty() && leads.has_group_in(&self.book.labels_of(tenant))
            })
    }

    /// Whether the caller sees a limit that tenants share, by the labels of its balance.
    pub(in crate::api) fn leads_group(self, labels: &Labels) -> bool {
        // The values of other labels mean something else in each tenant.
        let is_group_label = |name: &str| self.label_source(name) == Some(LabelSource::Tenant);
        self.sees_all()
            || self.person().is_some_and(|person| person.leads.has_group_in(&labels.filter(is_group_label)))
    }

    /// Whether the caller sees the data of a user, or of the whole tenant if `user` is `None`. A caller sees its own
    /// subject, its own user in each of its teams, and everything in the tenants that it leads.
    pub(in crate::api) fn sees(self, tenant: &TenantId, user: Option<&UserId>) -> bool {
        self.own_subject().is_some_and(|(own_tenant, own_user)| {
            own_tenant == tenant && (own_user.is_none() || self.spelling.is_same(own_user, user))
        }) || self.person().is_some_and(|person| {
            person.teams.contains(tenant) && self.spelling.is_same(Some(&person.user), user)
        }) || self.leads(tenant)
    }

    /// Whether the caller sees a credential. People also see their keys in teams that they have left. A parent key
    /// sees only its children.
    pub(in crate::api) fn sees_key(self, row: &CredentialRow) -> bool {
        if let Some(name) = self.parent {
            return row.options.parent.as_ref().is_some_and(|parent| parent.as_str() == name);
        }
        let is_own = |user: Option<&UserId>| {
            self.person().is_some_and(|person| self.spelling.is_same(Some(&person.user), user))
        };
        match &row.credential.holder {
            Holder::Tenant { tenant, user } => {
                self.sees(tenant, user.as_ref()) || is_own(user.as_ref()) && find_key_owner(row).is_some()
            }
            Holder::Operator | Holder::Gateway | Holder::Observer | Holder::Admin => self.sees_all(),
        }
    }

    /// Whether the caller sees a freeze on these labels, with its reason. `own`: the result of [`Permissions::labels_to_read`].
    pub(in crate::api) fn sees_freeze(self, tenant: &TenantId, frozen: &Labels, own: &Labels) -> bool {
        let is_own = |(name, value): (&str, &str)| {
            own.get(name) == Some(value)
                || self.label_source(name) == Some(LabelSource::Caller)
                || name == KEY && self.person().is_some() && self.find_visible_key(frozen).is_some()
        };
        self.leads(tenant) || frozen.iter().all(is_own)
    }

    /// The tenants that a person leads.
    pub(in crate::api) fn led_tenants(self) -> BTreeSet<&'a TenantId> {
        let Some(Person { leads, .. }) = self.person() else { return BTreeSet::new() };
        let mut led: BTreeSet<_> = leads.tenants.iter().collect();
        if !leads.groups.is_empty()
            && let Some(published) = self.book.plan()
        {
            let set = self.book.tenant_labels_after(None).map(|row| &row.tenant);
            led.extend(published.plan.tenant_labels.keys().chain(set).filter(|tenant| self.leads(tenant)));
        }
        led
    }

    /// Refuses a request for a tenant or a user that the caller does not see.
    pub(in crate::api) fn check_subject(
        self,
        tenant: &TenantId,
        user: Option<&UserId>,
    ) -> Result<(), Failure> {
        match self.own_subject() {
            _ if self.sees(tenant, user) => Ok(()),
            Some((own, _)) if own == tenant => Err(denied_failure(
                "the credential belongs to a single user; the request must name this user",
            )),
            _ => Err(denied_failure("the credential is of another tenant")),
        }
    }

    /// Refuses a request that is not about a tenant that the caller leads. `None`: it is about all tenants.
    pub(in crate::api) fn check_lead(self, tenant: Option<&TenantId>) -> Result<(), Failure> {
        match tenant {
            Some(tenant) if !self.leads(tenant) => Err(denied_failure("you do not lead this tenant")),
            None if !self.sees_all() => {
                Err(denied_failure("this request concerns all tenants; name a tenant that you lead"))
            }
            _ => Ok(()),
        }
    }

    /// Checks a read of quotas or statements, and returns the labels whose figures the caller gets. Without a
    /// `subject`, the read is about the limits that tenants share.
    ///
    /// A user may also see what the whole tenant has left, but not the figures of other people's keys or projects.
    fn labels_to_read(
        self,
        subject: Option<(&TenantId, Option<&UserId>)>,
        requested: &Labels,
        key_labels: &Labels,
    ) -> Result<Labels, Failure> {
        let Some((tenant, user)) = subject else {
            if self.leads_group(requested) {
                return Ok(requested.clone());
            }
            return Err(denied_failure(
                "the credential belongs to one tenant, but this request concerns all tenants",
            ));
        };
        if user.is_some() || self.own_subject().is_none_or(|(caller_labels, _)| caller_labels != tenant) {
            self.check_subject(tenant, user)?;
        }
        let requested = &self.with_labels_of_key(requested);
        let of_credential = requested.filter(|name| self.label_source(name) == Some(LabelSource::Credential));
        let caller_labels = self
            .person()
            .map_or_else(|| key_labels.clone(), |person| self.labels_of_member(person, requested));
        // A lead who asks about somebody else gets exactly the requested labels. Otherwise the requested credential
        // labels must be the caller's own, and the caller's other labels are added.
        match (self.leads(tenant), caller_labels.contains(&of_credential)) {
            (true, is_own) if !is_own || self.own_subject() != subject => Ok(requested.clone()),
            (_, true) => Ok(requested.joined(&caller_labels)),
            (_, false) => Err(denied_failure("the labels are those of another credential")),
        }
    }

    /// The key that `requested` names, if the caller sees it.
    fn find_visible_key(self, requested: &Labels) -> Option<&'a CredentialRow> {
        self.book.credential(&requested.get(KEY)?.parse().ok()?).filter(|row| self.sees_key(row))
    }

    /// If `requested` names a tenant member's key, adds the labels that the key's requests really have. Callers know only
    /// the labels that are stored with the key, but its requests also have the person's labels.
    fn with_labels_of_key(self, requested: &Labels) -> Labels {
        let Some(row) = self.find_visible_key(requested).filter(|row| find_key_owner(row).is_some()) else {
            return requested.clone();
        };
        requested.filter(|name| row.options.labels.get(name).is_none()).joined(&labels_of_key(
            self.book,
            row,
            self.spelling,
        ))
    }

    /// The labels of the member's key that `requested` names, or else those of the token.
    fn labels_of_member(self, person: &Person, requested: &Labels) -> Labels {
        let of_key =
            |row| labels_of_key(self.book, row, self.spelling).joined(&requested.filter(|name| name == KEY));
        self.find_visible_key(requested).map_or_else(|| person.labels_as_key(), of_key)
    }

    pub(super) fn label_source(self, label: &str) -> Option<LabelSource> {
        self.book.plan()?.plan.source_of(label)
    }
}
