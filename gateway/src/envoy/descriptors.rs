//! Converts a rate limit request from Envoy into a request for the ledger. Its descriptors name the tenant, user,
//! route, model and labels.

use std::fmt::Display;
use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;

use holdfast_client::usage::Details;
use holdfast_client::{Amounts, ErrorReason, Failure, Labels, SentLabels, Unit};
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::RegionName;
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::ledger::limits::TEXT_NAME_BYTES_MAX;
use holdfast_proto::ledger::plan::{LabelSource, Level, Plan};
use quick_cache::sync::Cache;
use sha2::{Digest, Sha256};

use super::api::extensions::common::ratelimit::v3::RateLimitDescriptor;
use super::api::service::ratelimit::v3::RateLimitRequest;
use super::hold::{self, HoldMarker};
use super::statuses::DescriptorSubject;
use crate::config::{Envoy, EnvoyCount};
use crate::limits::ENVOY_QUESTIONS_MAX;

/// The request that all descriptors describe together.
#[derive(Debug)]
pub(super) struct DescribedRequest {
    /// What is reserved. The ledger reserves at least 1 of a unit, even for a question that counts nothing.
    pub(super) request: Request,
    /// What is booked.
    pub(super) used: Amounts,
    /// The part of `used` that Envoy reports after the answer. It is booked even if a limit refuses.
    pub(super) reported: Amounts,
    /// Set in both calls for a request with a hold.
    pub(super) hold: Option<HoldMarker>,
    /// A hash of the id of the request that Envoy serves, if a descriptor has this id. The id itself may be as long as a header,
    /// and many reports may wait for the ledger.
    pub(super) request_id: Option<[u8; 32]>,
    /// What each descriptor is about, in their order.
    pub(super) shown: Vec<DescriptorSubject>,
    /// For its row in the usage record.
    pub(super) details: Details,
}

/// Why the ledger cannot count a request.
#[derive(Debug)]
pub(super) struct InvalidRequest {
    /// A word for the metric.
    pub(super) reason: &'static str,
    /// The explanation for the caller. It has no value of a descriptor.
    pub(super) detail: String,
}

impl InvalidRequest {
    pub(super) fn new(reason: &'static str, detail: impl Into<String>) -> Self {
        InvalidRequest { reason, detail: detail.into() }
    }

    /// What the ledger says about an invalid request. `None`: the request is right, and this gateway or the cluster has a fault,
    /// for example a wrong clock.
    pub(super) fn from_ledger_failure(failure: &Failure) -> Option<InvalidRequest> {
        (failure.reason == ErrorReason::Invalid)
            .then(|| InvalidRequest::new("ledger", failure.message.as_str()))
    }
}

/// Descriptors that Envoy has asked about with 0 hits. Nothing in a message says whether it comes before or after the answer. But
/// a filter that asks with 0 hits reports the hits of the same descriptor afterwards.
pub(super) struct Questions {
    descriptor_hashes: Cache<u64, ()>,
    hasher: RandomState,
}

impl Questions {
    pub(super) fn new() -> Self {
        Questions { descriptor_hashes: Cache::new(ENVOY_QUESTIONS_MAX), hasher: RandomState::new() }
    }

    /// Whether the hits of a descriptor are reported after the answer. Remembers the descriptor if it has 0 hits.
    fn is_report(&self, names: &Envoy, descriptor: &RateLimitDescriptor) -> bool {
        let Some(hits) = descriptor.hits_addend else { return false };
        let entries = descriptor.entries.iter().filter(|entry| entry.key != names.request_id);
        let digest = self.hasher.hash_one(entries.collect::<Vec<_>>());
        if hits == 0 {
            self.descriptor_hashes.insert(digest, ());
        }
        hits > 0 && self.descriptor_hashes.get(&digest).is_some()
    }
}

impl DescribedRequest {
    /// Makes one request from all descriptors. The error names the key that is wrong. Without a plan, no entry is a label.
    pub(super) fn read(
        names: &Envoy,
        plan: Option<&Plan>,
        region: Option<RegionName>,
        questions: &Questions,
        request: &RateLimitRequest,
    ) -> Result<DescribedRequest, InvalidRequest> {
        let descriptors = &request.descriptors;
        if descriptors.iter().any(|descriptor| descriptor.is_negative_hits) {
            let detail = "is_negative_hits is not supported: counted requests are not given back";
            return Err(InvalidRequest::new("negative_hits", detail));
        }

        // Read the names.
        let tenant = value(descriptors, &names.tenant)?;
        let widest = if tenant.is_some() { Level::Global } else { Level::Tenant };
        let tenant = tenant.or_else(|| names.default_tenant.parse().ok()).ok_or_else(|| {
            let detail = format!("no descriptor has the key {:?}, which names the tenant", names.tenant);
            InvalidRequest::new("no_tenant", detail)
        })?;
        let route = value::<String>(descriptors, &names.route)?;
        let route = route.as_deref().map_or(names.default_route.as_str(), |route| path_of(route, plan));
        let route = parse(&names.route, route)?;
        let user = value(descriptors, &names.user)?;
        let model = value(descriptors, &names.model)?;

        // Read the labels.
        let plan = plan.filter(|plan| plan.has_labels);
        let mut labels = plan.map_or(Ok(SentLabels::NONE), |plan| labels(names, plan, descriptors))?;
        let counted_labels = labels.all();
        if plan.is_none() && names.credential_labels {
            // No limit counts the key, but the usage record names it. So a wrong value refuses nothing.
            let key = value::<String>(descriptors, KEY).ok().flatten();
            labels.of_credential = Labels::new(key.map(|key| (KEY, key))).unwrap_or_default();
        }

        // Read the amounts.
        let hold = value::<String>(descriptors, hold::KEY)?.as_deref().and_then(HoldMarker::read);
        let (used, reported) = match (hits(names, questions, request), hold) {
            ((used, _), Some(hold)) => adjust_for_hold(used, hold),
            (hits, None) => hits,
        };
        let amounts = compute_amounts_to_reserve(used, reported);

        let minimum = Amounts::NONE;
        let hold_ttl_ms = None;
        Ok(DescribedRequest {
            request: Request {
                tenant,
                user,
                route,
                model,
                other_names: Default::default(),
                region,
                labels,
                amounts,
                minimum,
                hold_ttl_ms,
            },
            // The ledger counts one request if the amount of requests is not given.
            used: used.with(Unit::Requests, used.get(Unit::Requests).unwrap_or(0)),
            reported,
            hold,
            // An empty id would make different reports look the same.
            request_id: entry(descriptors, &names.request_id)
                .filter(|id| !id.is_empty())
                .map(|id| Sha256::digest(id).into()),
            shown: descriptors
                .iter()
                .map(|descriptor| read_subject(names, &counted_labels, widest, descriptor))
                .collect(),
            details: Details::NONE,
        })
    }

    /// Whether the request has run already.
    pub(super) fn has_run(&self) -> bool {
        !self.reported.is_empty()
            || matches!(self.hold, Some(HoldMarker::InLedger(_) | HoldMarker::OnShard(..)))
    }

    /// Whether Envoy only asks if the subject could be admitted now.
    pub(super) fn is_question(&self) -> bool {
        self.used.iter().all(|(_, amount)| amount == 0)
    }
}

/// For a call with a hold: the amounts to count, and the part of them that is reported after the answer.
fn adjust_for_hold(used: Amounts, hold: HoldMarker) -> (Amounts, Amounts) {
    match hold {
        // The first call of a hold counts at least one request.
        HoldMarker::New => {
            (used.with(Unit::Requests, used.get(Unit::Requests).unwrap_or(0).max(1)), Amounts::NONE)
        }
        // The last call of a hold. The first call has counted the request already.
        HoldMarker::InLedger(_) => (used.with(Unit::Requests, 0), Amounts::NONE),
        // The last call of a hold that was admitted without the ledger, on an emergency shard. The shard has booked
        // the estimate, so only the usage beyond it is reported.
        HoldMarker::OnShard(tokens, micros) => {
            let find_excess =
                |(unit, booked)| Some((unit, used.get(unit)?.checked_sub(booked).filter(|over| *over > 0)?));
            let over = [(Unit::Tokens, tokens), (Unit::Micros, micros)].into_iter().filter_map(find_excess);
            let over = over.fold(Amounts::NONE, |all, (unit, over)| all.with(unit, over));
            (over, over)
        }
    }
}

/// The amounts for the reservation: at least 1 of each unit in `used`.
fn compute_amounts_to_reserve(used: Amounts, reported: Amounts) -> Amounts {
    let mut amounts = Amounts::NONE;
    for (unit, hits) in used.iter() {
        // A report is booked even if less quota is left, so it needs only the minimum.
        let least = if reported.get(unit).is_some() { 1 } else { hits.max(1) };
        amounts.set(unit, Some(least));
    }
    amounts
}

/// The entries whose keys are labels of the plan. Other entries are ignored.
fn labels(
    names: &Envoy,
    plan: &Plan,
    descriptors: &[RateLimitDescriptor],
) -> Result<SentLabels, InvalidRequest> {
    let mut pairs = Vec::new();
    for name in plan.labels.keys().map(String::as_str).chain([KEY]) {
        let Some(value) = value::<String>(descriptors, name)? else { continue };
        let from = match plan.source_of(name) {
            Some(LabelSource::Tenant) => "the tenant; a descriptor cannot set it",
            Some(LabelSource::Credential) if !names.credential_labels => {
                "the credential; a descriptor can set it only with envoy.credential_labels"
            }
            _ => {
                pairs.push((name, shorten_address(&value).to_owned()));
                continue;
            }
        };
        return Err(InvalidRequest::new("wrong_label", format!("the label {name} comes from {from}")));
    }
    let labels = Labels::new(pairs).map_err(|error| InvalidRequest::new("wrong_name", error.to_string()))?;
    Ok(plan.sort_labels(&labels))
}

/// Removes the query from a route that is a URL path, because the caller chooses the query freely. The query stays if a
/// route pattern of the plan contains a query.
fn path_of<'a>(route: &'a str, plan: Option<&Plan>) -> &'a str {
    let reads_queries = |plan: &Plan| {
        let of_limits = plan.limits.iter().map(|limit| &limit.matches);
        let matches = plan.routes.iter().map(|route| &route.matches).chain(of_limits);
        matches.flat_map(|matches| &matches.route).any(|pattern| pattern.contains('?'))
    };
    match route.split_once('?') {
        Some((path, _)) if path.starts_with('/') && !plan.is_some_and(reads_queries) => shorten_address(path),
        _ => shorten_address(route),
    }
}

/// Cuts a URL path that is too long for a name, at a character boundary.
fn shorten_address(value: &str) -> &str {
    if value.len() <= TEXT_NAME_BYTES_MAX || !value.starts_with('/') {
        return value;
    }
    (0..=TEXT_NAME_BYTES_MAX).rev().find_map(|end| value.get(..end)).unwrap_or(value).trim_end()
}

/// The first value of a key.
fn entry<'a>(descriptors: &'a [RateLimitDescriptor], key: &str) -> Option<&'a [u8]> {
    let mut entries = descriptors.iter().flat_map(|descriptor| &descriptor.entries);
    entries.find(|entry| entry.key == key).map(|entry| entry.value.as_slice())
}

/// The value of a key in all descriptors. Two different values are an error.
fn value<T: FromStr<Err: Display>>(
    descriptors: &[RateLimitDescriptor],
    key: &str,
) -> Result<Option<T>, InvalidRequest> {
    let Some(first) = entry(descriptors, key) else { return Ok(None) };
    let mut entries = descriptors.iter().flat_map(|descriptor| &descriptor.entries);
    if entries.any(|other| other.key == key && other.value != first) {
        return Err(InvalidRequest::new("two_values", format!("the key {key:?} has two different values")));
    }
    let text = std::str::from_utf8(first);
    let text = text.map_err(|_| {
        InvalidRequest::new("wrong_name", format!("the value of the key {key:?} is not UTF-8"))
    })?;
    parse(key, text).map(Some)
}

fn parse<T: FromStr<Err: Display>>(key: &str, value: &str) -> Result<T, InvalidRequest> {
    value
        .parse()
        .map_err(|error| InvalidRequest::new("wrong_name", format!("the value of the key {key:?} {error}")))
}

/// The amounts to count, and the part of them that is reported after the answer. All limits share one reservation, so this is the
/// largest number of any descriptor for each unit.
fn hits(names: &Envoy, questions: &Questions, request: &RateLimitRequest) -> (Amounts, Amounts) {
    let raised =
        |amounts: Amounts, unit, hits: u64| amounts.with(unit, amounts.get(unit).unwrap_or(0).max(hits));
    let mut used = Amounts::NONE;
    let mut reported = Amounts::NONE;
    for descriptor in &request.descriptors {
        let rule = rule(names, descriptor);
        let unit = unit(rule);
        // In this field, the protocol does not distinguish 0 from no number.
        let default_hits = u64::from(request.hits_addend).max(u64::from(unit == Unit::Requests));
        let hits = descriptor.hits_addend.unwrap_or(default_hits);
        used = raised(used, unit, hits);
        let is_report = match rule {
            Some(rule) => rule.reported,
            None => questions.is_report(names, descriptor),
        };
        if is_report && hits > 0 {
            reported = raised(reported, unit, hits);
        }
    }
    (used, reported)
}

/// The first rule of the configuration that matches a descriptor.
fn rule<'a>(names: &'a Envoy, descriptor: &RateLimitDescriptor) -> Option<&'a EnvoyCount> {
    names.counts.iter().find(|rule| {
        let has_value = |value: &[u8]| rule.value.is_empty() || value == rule.value.as_bytes();
        descriptor.entries.iter().any(|entry| entry.key == rule.key && has_value(&entry.value))
    })
}

fn unit(rule: Option<&EnvoyCount>) -> Unit {
    rule.map_or(Unit::Requests, |rule| rule.unit.into())
}

/// `labels`: those of the whole request. `widest`: the level of a descriptor that names neither tenant nor user.
fn read_subject(
    names: &Envoy,
    labels: &Labels,
    widest: Level,
    descriptor: &RateLimitDescriptor,
) -> DescriptorSubject {
    let has = |key: &str| descriptor.entries.iter().any(|entry| entry.key == key);
    let level = match (has(&names.user), has(&names.tenant)) {
        (true, _) => Level::User,
        (false, true) => Level::Tenant,
        (false, false) => widest,
    };
    DescriptorSubject { level, unit: unit(rule(names, descriptor)), labels: labels.filter(has) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use prost::Message;

    use super::super::api::extensions::common::ratelimit::v3::rate_limit_descriptor::Entry;
    use super::*;
    use crate::config::EnvoyUnit;

    fn descriptor(entries: &[(&str, &str)]) -> RateLimitDescriptor {
        let entry = |(key, value): &(&str, &str)| Entry { key: (*key).into(), value: (*value).into() };
        RateLimitDescriptor { entries: entries.iter().map(entry).collect(), ..Default::default() }
    }

    fn read_all(descriptors: Vec<RateLimitDescriptor>) -> Result<DescribedRequest, InvalidRequest> {
        let request = RateLimitRequest { descriptors, hits_addend: 0 };
        DescribedRequest::read(&Envoy::default(), None, None, &Questions::new(), &request)
    }

    fn read(descriptors: &[&[(&str, &str)]]) -> Result<DescribedRequest, InvalidRequest> {
        read_all(descriptors.iter().map(|entries| descriptor(entries)).collect())
    }

    #[test]
    fn descriptors_make_one_subject_together() {
        let described = read(&[
            &[("tenant", "acme")],
            &[("route", "search"), ("remote_address", "10.0.0.1")],
            &[("tenant", "acme"), ("user", "ada"), ("model", "large")],
        ])
        .unwrap();
        let Request { tenant, user, route, model, .. } = &described.request;
        assert_eq!((tenant.as_str(), route.as_str()), ("acme", "search"));
        assert_eq!((user.as_ref().unwrap().as_str(), model.as_ref().unwrap().as_str()), ("ada", "large"));
        assert_eq!(
            described.shown.iter().map(|shown| shown.level).collect::<Vec<_>>(),
            [Level::Tenant, Level::Global, Level::User]
        );

        let described = read(&[&[("tenant", "acme")]]).unwrap();
        assert_eq!((described.request.route.as_str(), described.request.user.as_ref()), ("http", None));
    }

    #[test]
    fn an_address_counts_as_its_path() {
        let route = |text: &str| {
            read(&[&[("tenant", "acme"), ("route", text)]])
                .map(|described| described.request.route.to_string())
                .ok()
        };
        assert_eq!(route(&format!("/login?next={}", "x".repeat(300))).unwrap(), "/login");
        assert_eq!(route(&format!("/{}", "é".repeat(300))).unwrap(), format!("/{}", "é".repeat(127)));
        assert_eq!(route("what?").unwrap(), "what?");
        assert_eq!(route(&"x".repeat(300)), None);
    }

    #[test]
    fn what_is_wrong_is_named_by_its_key() {
        let wrong = |descriptors: &[&[(&str, &str)]]| {
            let InvalidRequest { reason, detail } = read(descriptors).unwrap_err();
            format!("{reason}: {detail}")
        };
        assert!(wrong(&[]).starts_with("no_tenant: no descriptor has the key \"tenant\""));
        assert!(wrong(&[&[("user", "ada")]]).starts_with("no_tenant"));
        let two = wrong(&[&[("tenant", "acme"), ("user", "ada")], &[("user", "bob")]]);
        assert_eq!(two, "two_values: the key \"user\" has two different values");
        let long = "a".repeat(100_000);
        assert!(
            wrong(&[&[("tenant", "acme"), ("route", long.as_str())]])
                .starts_with("wrong_name: the value of the key \"route\"")
        );
        let back = RateLimitDescriptor { is_negative_hits: true, ..descriptor(&[("tenant", "acme")]) };
        assert_eq!(read_all(vec![back]).unwrap_err().reason, "negative_hits");
        let mut bytes = descriptor(&[("tenant", "acme"), ("user", "")]);
        bytes.entries[1].value = vec![0xff];
        assert!(read_all(vec![bytes]).unwrap_err().detail.contains("is not UTF-8"));
    }

    /// A later Envoy may send fields that this gateway does not know.
    #[test]
    fn unknown_fields_do_not_change_what_counts() {
        // Field 15, a number.
        let unknown = [0x78_u8, 1];
        let mut one = descriptor(&[("tenant", "acme"), ("later", "x")]).encode_to_vec();
        one.extend(unknown);
        let mut request = vec![0x12, u8::try_from(one.len()).unwrap()];
        request.extend(one);
        request.extend(unknown);
        let request = RateLimitRequest::decode(request.as_slice()).unwrap();
        let described = read_all(request.descriptors).unwrap();
        assert_eq!(
            (described.request.tenant.as_str(), described.used.get(Unit::Requests)),
            ("acme", Some(1))
        );
    }

    #[test]
    fn the_largest_number_of_hits_counts() {
        let hits_of = |hits_addend: u32, own: &[Option<u64>]| {
            let with = |own: &Option<u64>| RateLimitDescriptor { hits_addend: *own, ..Default::default() };
            let request = RateLimitRequest { descriptors: own.iter().map(with).collect(), hits_addend };
            hits(&Envoy::default(), &Questions::new(), &request).0.get(Unit::Requests).unwrap()
        };
        assert_eq!(hits_of(0, &[None]), 1);
        assert_eq!(hits_of(7, &[None, None]), 7);
        assert_eq!(hits_of(7, &[Some(3)]), 3, "a descriptor's own number takes precedence");
        assert_eq!(hits_of(7, &[Some(3), None, Some(5_000_000_000)]), 5_000_000_000);
        assert_eq!(hits_of(7, &[Some(0)]), 0, "a question");
        assert_eq!(hits_of(0, &[Some(0), None]), 1);
    }

    #[test]
    fn each_unit_has_its_own_number() {
        let rule = |value: &str, unit, reported| EnvoyCount {
            key: "usage".into(),
            value: value.into(),
            unit,
            reported,
        };
        let counts =
            vec![rule("tokens", EnvoyUnit::Tokens, true), rule("estimate", EnvoyUnit::Micros, false)];
        let names = Envoy { counts, ..Envoy::default() };
        let with = |usage: &str, hits| RateLimitDescriptor {
            hits_addend: hits,
            ..descriptor(&[("tenant", "acme"), ("usage", usage)])
        };
        let read = |descriptors: Vec<RateLimitDescriptor>| {
            let request = RateLimitRequest { descriptors, hits_addend: 0 };
            DescribedRequest::read(&names, None, None, &Questions::new(), &request).unwrap()
        };
        let described = read(vec![with("other", None), with("tokens", Some(0)), with("estimate", Some(70))]);
        let amounts = |requests, tokens, micros| {
            Amounts::NONE.with(Unit::Requests, requests).with(Unit::Tokens, tokens).with(Unit::Micros, micros)
        };
        assert_eq!((described.used, described.request.amounts), (amounts(1, 0, 70), amounts(1, 1, 70)));
        assert!(described.reported.is_empty() && !described.is_question());

        let report = read(vec![with("tokens", Some(500))]);
        let tokens = |amount| Amounts::NONE.with(Unit::Tokens, amount);
        assert_eq!((report.reported, report.request.amounts), (tokens(500), tokens(1)));
        assert_eq!(report.used, tokens(500).with(Unit::Requests, 0), "a report is not a request");
    }

    #[test]
    fn a_number_after_a_question_is_a_report() {
        let questions = Questions::new();
        let read = |user: &str, id: &str, hits| {
            let entries = [("tenant", "acme"), ("user", user), ("request_id", id)];
            let descriptor = RateLimitDescriptor { hits_addend: Some(hits), ..descriptor(&entries) };
            let request = RateLimitRequest { descriptors: vec![descriptor], hits_addend: 0 };
            DescribedRequest::read(&Envoy::default(), None, None, &questions, &request).unwrap()
        };
        assert!(read("ada", "1", 5).reported.is_empty());
        assert!(read("ada", "2", 0).is_question());
        assert_eq!(read("ada", "3", 5).reported.get(Unit::Requests), Some(5));
        assert!(read("bob", "4", 5).reported.is_empty());
    }
}
