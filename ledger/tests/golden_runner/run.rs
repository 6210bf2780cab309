//! Runs a script on a book.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;

use holdfast_ledger::answer::{Answer, Refusal};
use holdfast_ledger::capacity::{ReserveOptions, WorstCase};
use holdfast_ledger::command::{
    AdvanceWebhook, Command, Correct, EntryHeader, EpochBounds, Freeze, LowerHold, PublishPlan, Release,
    RemoveCredential, Renew, Report, ReportUnknown, Request, Reserve, ResolveUnknown, RollBack, Sender,
    SetCredential, SetTenant, SetWebhook, Settle, Start, Unfreeze,
};
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_ledger::dispute::{ResolveDispute, Verdict};
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::plan::{Calendar, Period, Plan, TenantRecord};
use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::record::{FreezeKind, FreezeScope, Lane};
use holdfast_ledger::usage::reversal::{Recorded, Reverse};
use holdfast_ledger::webhook::{Webhook, WebhookSecret, WebhookUrl};
use holdfast_ledger::{
    Adjust, Adjustment, AdjustmentId, Book, Effect, OtherNames, ReservationId, ShardId, UnknownUsage,
};

use super::recorded::Bookings;
use super::script::{Line, Words, read};
use super::{labels, shards, show, time, traffic};

/// A change of a reservation's state.
pub type Transition = (String, String);

/// The default start time of a script.
const START: &str = "2026-07-01T12:00:00Z";

/// Whose webhook it is.
fn owner(word: &str) -> TenantId {
    if word == TenantId::PLATFORM { TenantId::platform() } else { word.parse().unwrap() }
}

pub struct Run {
    name: String,
    now_ms: u64,
    index: u64,
    book: Book,
    /// A replica that is restored from a snapshot after each command.
    twin: Book,
    ids: BTreeMap<String, ReservationId>,
    adjustment_ids: BTreeMap<String, AdjustmentId>,
    shard_ids: shards::Ids,
    bounds: Vec<EpochBounds>,
    /// The statements in the rows of the usage record.
    statements: Vec<std::sync::Arc<holdfast_ledger::event::Statement>>,
    bookings: Bookings,
    /// The booking that `read` has read, for the next `reverse`.
    read: Option<Recorded>,
    states: BTreeMap<ReservationId, String>,
    pub transitions: BTreeSet<Transition>,
}

impl Run {
    pub fn new(name: &str) -> Run {
        Run {
            name: name.to_owned(),
            now_ms: time::parse(START, 0),
            index: 0,
            book: Book::new(),
            twin: Book::new(),
            ids: BTreeMap::new(),
            adjustment_ids: BTreeMap::new(),
            shard_ids: shards::Ids::default(),
            bounds: Vec::new(),
            statements: Vec::new(),
            bookings: Bookings::default(),
            read: None,
            states: BTreeMap::new(),
            transitions: BTreeSet::new(),
        }
    }

    /// Runs the script. Returns it with the answers of this book.
    pub fn play(&mut self, script: &str) -> String {
        let mut out = String::new();
        for line in read(script) {
            match line {
                Line::Text(text) => writeln!(out, "{text}").unwrap(),
                Line::Command(text, document) => {
                    writeln!(out, "{text}").unwrap();
                    let has_document = text.ends_with(':');
                    for line in &document {
                        writeln!(out, "{line}").unwrap();
                    }
                    if has_document {
                        writeln!(out, "end").unwrap();
                    }
                    for answer in self.play_line(&text, &document) {
                        writeln!(out, "> {answer}").unwrap();
                    }
                }
            }
        }
        out
    }

    fn play_line(&mut self, text: &str, document: &[String]) -> Vec<String> {
        let words = Words::of(text);
        match words.verb.as_str() {
            "at" => {
                self.now_ms = time::parse(&words.plain[0], self.now_ms);
                Vec::new()
            }
            "bounds" => {
                self.bounds.push(bounds(&words, self.now_ms));
                Vec::new()
            }
            "losses" => {
                let plan = Plan::parse(&document.join("\n")).unwrap();
                let losses = self.book.losses(&plan);
                if losses.is_empty() {
                    vec!["none".to_owned()]
                } else {
                    losses.iter().map(show::loss).collect()
                }
            }
            "quota" => {
                let tenant = words.plain[0].parse().unwrap();
                let user = words.plain.get(1).map(|user| user.parse().unwrap());
                let lane = if words.option("lane") == Some("shadow") { Lane::Shadow } else { Lane::Enforced };
                let (tenant, named) =
                    ((words.plain[0] != "global").then_some(&tenant), labels::named(&words));
                let subject = QuerySubject { tenant, user: user.as_ref(), labels: &named };
                let lines = self.book.quota_part_of(subject, lane, self.now_ms, None, usize::MAX).0;
                lines.iter().map(show::quota).collect()
            }
            "drains" => {
                let drains: Vec<String> = self.book.drains(self.now_ms).iter().map(show::drain).collect();
                if drains.is_empty() { vec!["none".to_owned()] } else { drains }
            }
            "shadow" => {
                let counts: Vec<String> = self.book.shadow_counts().map(show::shadow_counts).collect();
                if counts.is_empty() { vec!["none".to_owned()] } else { counts }
            }
            "events" => {
                let from = words.option("from").map_or(0, |number| number.parse().unwrap());
                let (first, last) = (self.book.first_event(), self.book.last_event());
                let mut lines = vec![format!("first kept {first}, last {last}")];
                let kept = self.book.events_from(from);
                lines.extend(kept.map(|event| format!("{}: {}", event.sequence, show::event(&event.kind))));
                lines
            }
            "webhooks" => {
                let found: Vec<String> = self.book.webhooks().map(show::webhook).collect();
                if found.is_empty() { vec!["none".to_owned()] } else { found }
            }
            "credentials" => {
                let found: Vec<String> = self.book.credentials().map(show::credential).collect();
                if found.is_empty() { vec!["none".to_owned()] } else { found }
            }
            "who" => {
                let found = self.book.find_credential(&SecretHash::of(&words.plain[0]), self.now_ms);
                vec![found.map_or("nobody".to_owned(), show::credential)]
            }
            "disputes" => {
                let found: Vec<String> =
                    self.book.disputes_after(None).map(|found| show::dispute(&self.book, found)).collect();
                if found.is_empty() { vec!["none".to_owned()] } else { found }
            }
            "shards" => {
                let found: Vec<String> = self.book.shards_from(ShardId(0)).map(shards::shard).collect();
                if found.is_empty() { vec!["none".to_owned()] } else { found }
            }
            "traffic" => traffic::rows(&self.book),
            "statements" => {
                let tenant = words.plain[0].parse().unwrap();
                let user = words.plain.get(1).map(|user| user.parse().unwrap());
                let (tenant, named) =
                    ((words.plain[0] != "global").then_some(&tenant), labels::named(&words));
                let mut draft = self.book.draft_statements(
                    QuerySubject { tenant, user: user.as_ref(), labels: &named },
                    self.now_ms,
                );
                for statement in &self.statements {
                    draft.add(statement);
                }
                let mut lines: Vec<String> =
                    self.book.finish_statements(draft).iter().map(show::statement).collect();
                if self.book.statements_from_ms() > 0 {
                    let from = time::show(self.book.statements_from_ms());
                    lines.push(format!("complete of epochs that began at {from} or later"));
                }
                lines
            }
            "get" => {
                let id = self.ids[&words.plain[0]];
                let found = self.book.reservation(id, self.now_ms);
                if let Some(receipt) = &found {
                    self.note_state(id, receipt.state.as_str());
                }
                vec![found.as_ref().map_or("none".to_owned(), show::receipt)]
            }
            "unknowns" => {
                let found = self.book.unknowns(None, None, self.now_ms, 100);
                let line = |usage: &UnknownUsage| {
                    format!("since {}: {}", time::show(usage.since_ms), show::receipt(&usage.receipt))
                };
                if found.is_empty() { vec!["none".to_owned()] } else { found.iter().map(line).collect() }
            }
            "counts" => {
                let counts = self.book.counts();
                vec![format!(
                    "reserved {}, started {}, unknown {}, remembered {}, tombstones {}, accounts {}, lineages {}, indebted {}, frozen {}",
                    counts.reserved,
                    counts.started,
                    counts.usage_unknown,
                    counts.remembered,
                    counts.tombstones,
                    counts.accounts,
                    counts.lineages,
                    counts.indebted,
                    counts.frozen
                )]
            }
            "preview" => {
                let refusal = self
                    .described(text, |book, command, now_ms| Some(book.preview_command(command, now_ms)?.0));
                vec![refusal.as_ref().map_or("would be admitted".to_owned(), show::refusal)]
            }
            "explain" => match self.described(text, |book, command, now_ms| {
                let Command::Reserve(reserve) = command else { unreachable!() };
                book.explain(&reserve.request, command.options().rate_tokens, now_ms)
            }) {
                Ok(found) => labels::explanation(&found),
                Err(refusal) => vec![show::refusal(&refusal)],
            },
            "lines" => self.described(text, |book, command, now_ms| {
                let Command::Reserve(reserve) = command else { unreachable!() };
                let lines = book.quota_of_request(&reserve.request, now_ms);
                lines.iter().map(show::quota).collect()
            }),
            "amounts" => self.book.amounts_after(None, None).map(labels::amount).collect(),
            "hidden" => {
                let plan = Plan::parse(&document.join("\n")).unwrap();
                labels::hidden(&self.book.set_by_commands().hide(&self.book.plan().unwrap().plan, &plan))
            }
            "read" => {
                self.read = Some(self.booking(&words));
                Vec::new()
            }
            "repeat" => self.repeat(&words, text),
            _ => {
                let command = self.command(&words, document);
                let before = show::accounts(&mut self.book);
                let answer = self.apply(&command);
                let mut lines = vec![show::answer(&answer)];
                lines.extend(self.changes(&before));
                lines
            }
        }
    }

    /// Asks the book about the reserve that a line would be with that verb.
    fn described<T>(&mut self, text: &str, query: impl Fn(&Book, &Command, u64) -> T) -> T {
        let command = self.command(&Words::of(&format!("reserve {}", text.split_once(' ').unwrap().1)), &[]);
        query(&self.book, &command, self.now_ms)
    }

    /// `repeat 50 reserve r{i} …`: runs a command several times and counts equal answers.
    fn repeat(&mut self, words: &Words, text: &str) -> Vec<String> {
        let times: u64 = words.plain[0].parse().unwrap();
        let rest = text.splitn(3, ' ').nth(2).unwrap();
        let before = show::accounts(&mut self.book);
        let mut counted: BTreeMap<String, u64> = BTreeMap::new();
        for i in 1..=times {
            let command = self.command(&Words::of(&rest.replace("{i}", &i.to_string())), &[]);
            *counted.entry(show::answer(&self.apply(&command))).or_default() += 1;
        }
        let mut lines: Vec<String> =
            counted.iter().map(|(answer, times)| format!("{times} × {answer}")).collect();
        lines.extend(self.changes(&before));
        lines
    }

    fn apply(&mut self, command: &Command) -> Answer {
        self.index += 1;
        let header = EntryHeader {
            index: self.index,
            term: 1,
            stamp_ms: self.now_ms,
            epoch_bounds: std::mem::take(&mut self.bounds),
            rules_version: None,
        };
        // The other replica previews the command first. The preview must match the answer and change nothing.
        let is_previewed = command.sender().is_none()
            || command.options() != ReserveOptions::none()
            || !command.other_names().is_empty();
        let previewed = match command {
            Command::Reserve(_) if is_previewed && header.epoch_bounds.is_empty() && !self.timers_due() => {
                Some(self.twin.preview_command(command, self.now_ms).map(|(refusal, _)| refusal))
            }
            _ => None,
        };
        let answers = self.book.apply_entry(&header, std::slice::from_ref(command));
        let twins = self.twin.apply_entry(&header, std::slice::from_ref(command));
        self.bookings.take(&self.book);
        let location = format!("{} revision {}", self.name, self.book.revision());
        assert_eq!(answers, twins, "{location}: the replicas answer differently");
        assert_eq!(self.book.digest(), self.twin.digest(), "{location}: the replicas' digests differ");
        let audit = self.book.audit();
        assert!(audit.ok, "{location}: {:#?}", audit.violations);
        let snapshot = self.book.snapshot();
        self.twin = Book::restore(snapshot.records()).unwrap_or_else(|error| panic!("{location}: {error}"));
        let answer = answers.into_iter().next().unwrap();
        if let Some(previewed) = previewed {
            let refused = match &answer {
                // Only the log decides about shares.
                Answer::Refused(Refusal::OverShare { .. } | Refusal::TooManyValues { .. }) => None,
                Answer::Refused(refusal) => Some(refusal.clone()),
                _ => None,
            };
            assert_eq!(previewed, refused, "{location}: the preview said otherwise");
        }
        if let Answer::Reservation(receipt) = &answer {
            self.note_state(receipt.id, receipt.state.as_str());
        }
        answer
    }

    fn timers_due(&self) -> bool {
        self.book.next_timer_ms().is_some_and(|due| due <= self.now_ms)
    }

    fn note_state(&mut self, id: ReservationId, state: &str) {
        let before = self.states.insert(id, state.to_owned()).unwrap_or("-".to_owned());
        if before != state {
            self.transitions.insert((before, state.to_owned()));
        }
    }

    /// What a command changed in the book.
    fn changes(&mut self, before: &BTreeMap<(String, u32), String>) -> Vec<String> {
        let after = show::accounts(&mut self.book);
        let changed = after.iter().filter(|(key, line)| before.get(key) != Some(line));
        let mut lines: Vec<String> =
            changed.map(|((lineage, number), line)| format!("  {lineage} #{number} {line}")).collect();
        let gone = before.keys().filter(|key| !after.contains_key(key));
        lines.extend(gone.map(|(lineage, number)| format!("  {lineage} #{number} gone")));
        self.twin.drain_effects();
        for row in &self.book.rows().rows {
            if let holdfast_ledger::usage::Content::Statement(statement) = &row.content {
                self.statements.push(statement.clone());
            }
        }
        for effect in self.book.drain_effects() {
            match effect {
                Effect::Event(event) => lines.push(format!("  event: {}", show::event(&event.kind))),
                Effect::Ended(receipt) => self.note_state(receipt.id, receipt.state.as_str()),
                Effect::Statement(_) => {}
            }
        }
        lines
    }

    fn id(&mut self, words: &Words) -> ReservationId {
        let name = &words.plain[0];
        let time_ms = words.option("id_time").map_or(self.now_ms, |text| time::parse(text, self.now_ms));
        let random = self.ids.len() as u128 + 1;
        *self.ids.entry(name.clone()).or_insert_with(|| ReservationId::from_parts(time_ms, random))
    }

    fn booking(&mut self, words: &Words) -> Recorded {
        let id = self.id(words);
        self.bookings.read(&self.book, id, time::duration(words.option("window").unwrap_or("100d"))).unwrap()
    }

    fn adjustment_id(&mut self, name: &str, words: &Words) -> AdjustmentId {
        if let Some(key) = words.option("idempotency_key") {
            return AdjustmentId::from_key(None, key);
        }
        let time_ms = words.option("id_time").map_or(self.now_ms, |text| time::parse(text, self.now_ms));
        let random = self.adjustment_ids.len() as u128 + 1;
        let known = self.adjustment_ids.entry(name.to_owned());
        *known.or_insert_with(|| AdjustmentId::from_parts(time_ms, random))
    }

    /// `adjust NAME LIMIT grant=50 tenant=acme …`; without a tenant the limit is a global one.
    fn adjust(&mut self, words: &Words) -> Adjust {
        let amount = |key: &str| words.option(key).map(|text| text.replace('_', "").parse().unwrap());
        let moment = |key: &str| words.option(key).map(|text| time::parse(text, self.now_ms));
        let lineage = labels::key(&words.plain[1], words);
        let boost = |amount| Adjustment::Boost { amount, until_ms: moment("until").unwrap() };
        let what = None
            .or(amount("grant").map(Adjustment::Grant))
            .or(amount("take").map(Adjustment::Take))
            .or(amount("grant_lasting").map(Adjustment::GrantLasting))
            .or(amount("take_lasting").map(Adjustment::TakeLasting))
            .or(amount("charge").map(Adjustment::Charge))
            .or(amount("correct").map(Adjustment::Correct))
            .or(amount("set_used").map(Adjustment::SetUsed))
            .or(amount("boost").map(boost));
        let epoch_start_ms = moment("epoch");
        let what = what.unwrap_or_else(|| {
            let boost = self.adjustment_id(words.option("end_boost").unwrap(), words);
            Adjustment::EndBoost { boost }
        });
        Adjust {
            id: self.adjustment_id(&words.plain[0], words),
            lineage: Arc::new(lineage),
            epoch_start_ms,
            what,
            actor: words.option("by").unwrap_or("ops").parse().unwrap(),
            reason: words.option("reason").unwrap_or("asked").to_owned(),
            labels: Default::default(),
        }
    }

    /// `from=gateway`, `from=operator`, or `from=TENANT` for a caller, names the sender. `upstream=NAME`, `rate=full` and `only=key` are options
    /// of a reserve. `names=A,B` are the other names of the model. `rate_tokens=N` goes with a reserve or a settlement.
    /// `prompt_tokens=N`, `capped_tokens=N`, `uncapped_tokens=N` and `has=waited` are a worst case, and `needs=money` is an option too.
    fn command(&mut self, words: &Words, document: &[String]) -> Command {
        let sender = words.option("from").map(|name| match name {
            "gateway" => Sender::Gateway,
            "operator" => Sender::Operator("ops".parse().unwrap()),
            tenant => Sender::Caller(tenant.parse().unwrap()),
        });
        let options = ReserveOptions {
            wait: None,
            upstream: words.option("upstream").map(|name| name.parse().unwrap()),
            full_rate: words.option("rate") == Some("full"),
            key_only: words.option("only") == Some("key"),
            rate_tokens: words.option("rate_tokens").map(|amount| amount.parse().unwrap()),
            next_attempt: None,
            worst_case: Some(WorstCase {
                prompt: words.amounts_with("prompt_"),
                capped: words.amounts_with("capped_"),
                uncapped: words.amounts_with("uncapped_"),
                has_waited: words.option("has") == Some("waited"),
            })
            .filter(|worst_case| *worst_case != WorstCase::default())
            .map(Box::new),
            needs_money: words.option("needs") == Some("money"),
        };
        let other_names =
            OtherNames::new(words.option("names").into_iter().flat_map(|list| list.split(','))).unwrap();
        labels::command(words).unwrap_or_else(|| {
            let mut command = self.plain_command(words, document);
            match &mut command {
                Command::Reserve(reserve) => reserve.options = options.into_shared(),
                Command::Settle(settle) => settle.rate_tokens = options.rate_tokens,
                _ => {}
            }
            command.with_labels(labels::sent(words)).with_other_names(other_names).sent_by(sender.as_ref())
        })
    }

    fn plain_command(&mut self, words: &Words, document: &[String]) -> Command {
        let actor = || words.option("by").unwrap_or("ops").parse().unwrap();
        let expected_generation = words.option("expect").map(|generation| generation.parse().unwrap());
        let operation = || words.option("op").unwrap_or("op").parse().unwrap();
        let text = document.join("\n");
        match words.verb.as_str() {
            "plan" => {
                let plan = Plan::parse(&text).unwrap_or_else(|errors| panic!("{}: {errors:#?}", self.name));
                let document = text.as_str().into();
                let plan = Arc::new(plan);
                let force = words.option("force").is_some();
                Command::PublishPlan(PublishPlan {
                    expected_generation,
                    force,
                    document,
                    plan,
                    actor: actor(),
                })
            }
            "rollback" => {
                let to = words.option("to").unwrap().parse().unwrap();
                Command::RollBack(RollBack { to, expected_generation, actor: actor() })
            }
            "tenant" => {
                let unchecked = words.option("unchecked").is_some();
                let record = (!document.is_empty()).then(|| {
                    if unchecked {
                        Arc::new(unchecked_record(&text))
                    } else {
                        let plan = &self.book.plan().unwrap().plan;
                        Arc::new(TenantRecord::parse(&text, plan).unwrap())
                    }
                });
                let tenant = words.plain[0].parse().unwrap();
                Command::SetTenant(SetTenant { tenant, record, expected_generation, actor: actor() })
            }
            "reserve" | "used" => {
                let id = self.id(words);
                let request = Request {
                    tenant: words.option("tenant").unwrap_or("acme").parse().unwrap(),
                    user: words.option("user").map(|user| user.parse().unwrap()),
                    route: words.option("route").unwrap_or("chat").parse().unwrap(),
                    model: words.option("model").map(|model| model.parse().unwrap()),
                    region: words.option("region").map(|region| region.parse().unwrap()),
                    other_names: Default::default(),
                    labels: Default::default(),
                    amounts: words.amounts(),
                    minimum: words.amounts_with("min_"),
                    hold_ttl_ms: words.option("ttl").map(time::duration),
                };
                let request_digest = request.digest();
                let key = words.option("key").map(|key| key.parse().unwrap());
                match words.verb.as_str() {
                    "used" => Command::Report(Box::new(Report { key, ..Report::new(id, request) })),
                    _ => Command::Reserve(Reserve { key, ..Reserve::new(id, request_digest, request) }),
                }
            }
            "confirm" | "void" => Command::ResolveDispute(ResolveDispute {
                id: self.id(words),
                verdict: match words.verb.as_str() {
                    "void" => Verdict::Void,
                    _ => Verdict::Confirm {
                        bookings: words.option("bookings").map_or(1, |text| text.parse().unwrap()),
                    },
                },
                actor: actor(),
                reason: "checked".to_owned(),
            }),
            "start" => Command::Start(Start::new(self.id(words), operation())),
            "settle" | "estimate" => {
                let id = self.id(words);
                let (actual, estimated) = (words.amounts(), words.verb == "estimate");
                Command::Settle(Settle { estimated, ..Settle::new(id, operation(), actual) })
            }
            "correct" => {
                let id = self.id(words);
                Command::Correct(Correct::new(id, operation(), words.amounts()))
            }
            "lower" => {
                let id = self.id(words);
                Command::LowerHold(LowerHold {
                    id,
                    operation: operation(),
                    amounts: words.amounts(),
                    on_budgets: words.amounts_with("budget_"),
                    caller: None,
                })
            }
            "release" => Command::Release(Release::new(self.id(words))),
            "renew" => {
                let extend_ms = time::duration(words.option("extend").unwrap());
                Command::Renew(Renew::new(self.id(words), extend_ms))
            }
            "unknown" => Command::ReportUnknown(ReportUnknown::new(self.id(words), operation())),
            "resolve" => Command::ResolveUnknown(ResolveUnknown {
                id: self.id(words),
                actual: words.amounts(),
                actor: actor(),
                reason: words.option("reason").unwrap_or("asked").to_owned(),
            }),
            "freeze" => Command::Freeze(Freeze {
                scope: scope(words),
                actor: actor(),
                reason: words.option("reason").unwrap_or("abuse").replace('+', " "),
                labels: Default::default(),
            }),
            "unfreeze" => Command::Unfreeze(Unfreeze {
                scope: scope(words),
                actor: actor(),
                reason: words.option("reason").unwrap_or("checked").to_owned(),
                labels: Default::default(),
            }),
            "adjust" => Command::Adjust(Box::new(self.adjust(words))),
            "reverse" => Command::Reverse(Box::new(Reverse {
                id: self.adjustment_id(words.option("as").unwrap(), words),
                amounts: words.amounts(),
                actor: actor(),
                reason: "wrong".to_owned(),
                booking: self.read.take().unwrap_or_else(|| self.booking(words)),
            })),
            "entry" => super::registry::write(words, self.now_ms),
            "webhook" => {
                let webhook = words.option("url").map(|url| Webhook {
                    url: WebhookUrl::new(url).unwrap(),
                    secret: WebhookSecret::new(words.option("secret").unwrap().as_bytes()).unwrap(),
                });
                let tenant = owner(&words.plain[0]);
                Command::SetWebhook(SetWebhook { tenant, webhook, actor: actor() })
            }
            "delivered" => Command::AdvanceWebhook(AdvanceWebhook {
                tenant: owner(&words.plain[0]),
                cursor: words.plain[1].parse().unwrap(),
            }),
            "credential" => {
                let holder = match words.option("tenant") {
                    Some(tenant) => Holder::Tenant {
                        tenant: tenant.parse().unwrap(),
                        user: words.option("user").map(|user| user.parse().unwrap()),
                    },
                    None => Holder::Operator,
                };
                let credential = Credential {
                    secret_hash: SecretHash::of(words.option("secret").unwrap()),
                    holder,
                    label: words.option("label").unwrap_or_default().to_owned(),
                    expires_at_ms: words.option("until").map(|until| time::parse(until, self.now_ms)),
                };
                let id = words.plain[0].parse().unwrap();
                labels::credential(SetCredential { id, credential, actor: actor() }, words)
            }
            "key-expiry" => Command::SetKeyExpiry(holdfast_ledger::credential::SetKeyExpiry {
                id: words.plain[0].parse().unwrap(),
                expires_at_ms: words.option("until").map(|until| time::parse(until, self.now_ms)),
                actor: actor(),
            }),
            "child" => Command::SetChildKey(Box::new(holdfast_ledger::credential::SetChildKey {
                id: words.plain[0].parse().unwrap(),
                parent_secret_hash: SecretHash::of(words.option("parent").unwrap()),
                secret_hash: SecretHash::of(words.option("secret").unwrap()),
                expires_at_ms: words.option("until").map(|until| time::parse(until, self.now_ms)),
                amounts: labels::key_amounts(words),
            })),
            "remove-credential" => Command::RemoveCredential(RemoveCredential {
                id: words.plain[0].parse().unwrap(),
                actor: actor(),
            }),
            "report" => traffic::command(words),
            "act" => Command::RecordAct(Box::new(holdfast_ledger::event::Act {
                kind: words.plain[0].clone(),
                actor: actor(),
                what: words.plain[1..].join(" "),
            })),
            "tick" => Command::Tick,
            "rules" => Command::RaiseRules {
                rules_version: words.plain[0].parse().unwrap(),
                actor: words.option("by").map(|by| by.parse().unwrap()),
            },
            other => shards::command(words, &mut self.shard_ids, self.now_ms)
                .unwrap_or_else(|| panic!("{}: {other:?} is no command", self.name)),
        }
    }
}

fn scope(words: &Words) -> FreezeScope {
    FreezeScope {
        tenant: words.plain[0].parse().unwrap(),
        user: words.option("user").map(|user| user.parse().unwrap()),
        route: words.option("route").unwrap_or("chat").parse().unwrap(),
        model: words.option("model").map(|model| model.parse().unwrap()),
        region: words.option("region").map(|region| region.parse().unwrap()),
        kind: match words.option("kind") {
            None => FreezeKind::Ordinary,
            Some("close") => FreezeKind::Close,
            Some(_) => FreezeKind::Person,
        },
    }
}

/// Reads `tier NAME` or `limit ID AMOUNT`, without checking it against the plan.
fn unchecked_record(text: &str) -> TenantRecord {
    let mut record = TenantRecord::default();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[0] {
            "tier" => record.tier = Some(words[1].parse().unwrap()),
            _ => {
                let amount = words[2].parse().unwrap();
                let found = holdfast_ledger::plan::Override::Amount { amount, burst: None };
                record.overrides.insert(words[1].parse().unwrap(), found);
            }
        }
    }
    record
}

fn bounds(words: &Words, now_ms: u64) -> EpochBounds {
    let period = match words.plain[0].as_str() {
        "hour" => Period::Hour,
        "day" => Period::Day,
        "month" => Period::Month(1),
        "week" => Period::Week(1),
        "year" => Period::Year(1),
        days if days.ends_with('d') => Period::Days(days.trim_end_matches('d').parse().unwrap()),
        other => panic!("{other:?} is no period"),
    };
    let calendar = Arc::new(Calendar { period, zone: words.plain[1].clone() });
    let bounds_ms = words.plain[2..].iter().map(|text| time::parse(text, now_ms)).collect();
    EpochBounds { calendar, bounds_ms }
}
