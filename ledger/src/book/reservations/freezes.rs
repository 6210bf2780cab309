//! Finds the freeze that stops a request.

use crate::book::{Book, Path, RowKind};
use crate::exact::Exact;
use crate::ids::{RouteName, TenantId, UserId};
use crate::labels::Labels;
use crate::plan::{OtherNames, Route};
use crate::record::{Freeze, FreezeScope, Lane};
use crate::rules::FREEZE_KINDS;

impl Book {
    /// The freeze that applies to requests on a path.
    pub(crate) fn find_freeze_for_path(&self, path: &Path) -> Option<&Freeze> {
        if self.freezes.is_empty() || path.upstream.is_some() {
            return None;
        }
        let subject = &path.subject;
        let of_route =
            FreezeScope::of_route(subject.tenant.clone(), subject.user.clone(), subject.route.clone());
        self.find_widest_freeze(
            &FreezeScope { model: path.model.clone(), region: path.region.clone(), ..of_route },
            &path.other_names,
            &path.labels,
        )
    }

    /// The widest freeze that covers requests with exactly these names and labels. It may name any name of the model.
    pub(crate) fn find_widest_freeze(
        &self,
        request: &FreezeScope,
        other_names: &OtherNames,
        labels: &Labels,
    ) -> Option<&Freeze> {
        if self.derived.shares.row_count(Some(&request.tenant), RowKind::Freeze) == 0 {
            return None;
        }
        if let Some(freeze) = self.find_close(&request.tenant).or_else(|| self.find_person_freeze(request)) {
            return Some(freeze);
        }
        [Labels::NONE]
            .into_iter()
            .chain(labels.iter_single_labels())
            .find_map(|label| self.find_freeze_with_label(request, other_names, label))
    }

    /// The close of a tenant. `None`: it is open.
    pub fn find_close(&self, tenant: &TenantId) -> Option<&Freeze> {
        self.freezes.get(&(FreezeScope::of_close(tenant.clone()), Labels::NONE))
    }

    fn find_person_freeze(&self, request: &FreezeScope) -> Option<&Freeze> {
        self.freezes
            .get(&(FreezeScope::of_person(request.tenant.clone(), request.user.clone()?), Labels::NONE))
    }

    /// A freeze that stops a caller, whatever the model. Its route is `*` only if the caller is stopped on all routes,
    /// so never beside a dry run.
    pub fn find_caller_freeze(
        &self,
        tenant: &TenantId,
        user: Option<&UserId>,
        labels: &Labels,
    ) -> Option<Freeze> {
        let routes = &self.plan()?.plan.routes;
        let is_enforced = |route: &&Route| route.rollout.lane(&route.name, tenant, user) == Lane::Enforced;
        let find_on = |route: RouteName| {
            let request = FreezeScope::of_route(tenant.clone(), user.cloned(), route);
            let mut freeze =
                self.show_freeze(self.find_widest_freeze(&request, &OtherNames::default(), labels)?);
            freeze.scope.route = request.route;
            Some(freeze)
        };
        let mut found = routes.iter().filter(is_enforced).filter_map(|route| find_on(route.name.clone()));
        let mut first = found.next()?;
        if found.count().plus(1) < routes.len() {
            return Some(first);
        }
        if routes.len() > 1 {
            first.scope.route = RouteName::all();
        }
        find_on(RouteName::all()).or(Some(first))
    }

    /// As [`Book::find_widest_freeze`], among the freezes with exactly this label.
    fn find_freeze_with_label(
        &self,
        request: &FreezeScope,
        other_names: &OtherNames,
        label: Labels,
    ) -> Option<&Freeze> {
        // A freeze without a user, a model or a region covers all of them. So each is tried as `None` first.
        let mut key = (request.clone(), label);
        let all_routes = (self.header.rules_version >= FREEZE_KINDS).then(RouteName::all);
        let routes = || all_routes.iter().chain([&request.route]);
        let users = iter_none_then_value(&request.user);
        for (user, route) in users.flat_map(|user| routes().map(move |route| (user.clone(), route))) {
            key.0.user = user;
            key.0.route = route.clone();
            let names = other_names.all_names(request.model.as_ref()).cloned();
            for model in std::iter::once(None).chain(names.map(Some)) {
                key.0.model = model;
                for region in iter_none_then_value(&request.region) {
                    key.0.region = region;
                    if let Some(freeze) = self.freezes.get(&key) {
                        return Some(freeze);
                    }
                }
            }
        }
        None
    }
}

/// Yields `None`, and then the value if there is one.
fn iter_none_then_value<T: Clone>(value: &Option<T>) -> impl Iterator<Item = Option<T>> {
    std::iter::once(None).chain(value.clone().map(Some))
}
