// The answers of the admin API, from /openapi.json. Do not edit. To write this file again:
//   UPDATE_GOLDEN=1 scripts/test --test gateway console_types

/** The console takes the text of a number above 2^53. */
export type Count = number | string;

export type Activity = {
  at: Instant;
  first_at: Instant | null;
  intervals: Array<ActivityInterval>;
  last: Count;
  rows_left: Count;
};

export type ActivityInterval = {
  errors: Count;
  model?: string;
  other_failures: Count;
  ran: Durations;
  refusals: Count;
  requests: Count;
  start: Instant;
  waited: Durations;
};

export type Adjustment = {
  actor: string;
  after: Standing2;
  at_ms: Count;
  before: Standing2;
  booked_revision: Count;
  epoch: string;
  generation: Count;
  id: string;
  labels?: Labels;
  limit: string;
  model: string | null;
  reason: string;
  region: string | null;
  revision: Count;
  route: string | null;
  tenant: string | null;
  unit: UnitName;
  user: string | null;
  warning?: string;
  what: AdjustmentKind;
};

export type AdjustmentKind = {
  boost?: Count;
  charge?: Count;
  correct?: Count;
  end_boost?: string;
  grant?: Count;
  lasting?: boolean;
  set_used?: Count;
  take?: Count;
  until?: Instant;
};

export type AmountSource = {
  actor: string;
  labels?: Labels;
  limit: string;
  model: string | null;
  region: string | null;
  route: string | null;
  set_at: Instant;
  tenant: string | null;
  user: string | null;
};

export type Audit = {
  nodes: Array<NodeAudit>;
  ok: boolean;
  problems: Array<string>;
};

export type Balance = {
  amount?: Count;
  boosts?: Array<Boost>;
  debt: Count;
  disputed: Count;
  epoch: string;
  forecast: Forecast | null;
  frozen: boolean;
  generation: Count;
  held: Count;
  id: string;
  labels?: Labels;
  lane: LaneName;
  lasting?: Count;
  level: LevelName;
  limit: Count | null;
  model?: string;
  ratio: number;
  refilling?: Count;
  refuses?: "closed" | "frozen" | "debt" | "spent" | "held";
  region?: string;
  remaining: Count | null;
  reset_at: Instant | null;
  route?: string;
  subject: SubjectNames;
  suspended: boolean;
  tier: TierName;
  unit: UnitName;
  unit_name?: string;
  used: Count;
};

export type Balances = {
  at: Instant;
  balances: Array<Balance>;
  currency: string | null;
  subjects: Count;
};

export type Block = {
  balance: Balance | null;
  cause: "spent" | "held" | "debt" | "never fits" | "frozen" | "expired" | "stopped" | "rule";
  changed_by: "holder" | "lead" | "operator";
  keys: Array<string>;
  limit: string | null;
  message: string;
  refused?: RealRefusal;
  until: Instant | null;
};

export type Boost = {
  amount: Count;
  id: string;
  until: Instant;
};

export type Calculation = {
  cost: Decimal | null;
  factors: Array<Factor>;
  lines: Array<PricedItem>;
  sum: Decimal | null;
};

export type Changed = {
  changed: boolean;
  etag?: string;
  generation?: Count;
  revision: Count;
  secret?: string;
  warning?: string;
};

export type ClosedTenant = {
  changed: boolean;
  keys_removed: Array<string>;
};

export type Cluster = {
  cluster_id: string;
  failover?: string;
  leader: Count | null;
  leader_since: Instant | null;
  members: Array<Member>;
  notes: Array<string>;
  now: Instant;
  rules_version: Count | null;
  rules_version_newest: Count | null;
};

export type Coverage = {
  cause: string | null;
  daily_sums_until?: Instant | null;
  from: Instant | null;
  rows_in_gaps: Count;
  until: Instant;
};

export type Decimal = string;

export type Dispute = {
  amounts: Array<DisputedAmount>;
  at: Instant;
  bookings: Count;
  id: string;
  route: string | null;
  tenant: string;
  user: string | null;
};

export type DisputedAmount = {
  amount?: Count;
  epoch: string;
  labels?: Labels;
  limit: string;
  model: string | null;
  region: string | null;
  route: string | null;
  tenant: string | null;
  unit: UnitName;
};

export type Disputes = {
  disputes: Array<Dispute>;
  next: string | null;
};

export type Durations = {
  count: Count;
  longest_ms: Count;
  sum_ms: Count;
};

export type EditedPlan = {
  document: string;
};

export type Event = {
  actor?: string;
  adjustment?: string;
  allowed?: Count;
  amount?: string;
  at: Instant;
  change?: string;
  credential?: string;
  currency?: string;
  disputed?: UnitAmounts;
  epoch?: Instant;
  expires_at?: Instant;
  first_rolled_back?: Count;
  forced?: boolean;
  generation?: Count;
  kind: string;
  labels?: Labels;
  lane?: LaneName;
  limit?: string;
  model?: string;
  percent?: number;
  reason?: string;
  region?: string;
  reservation?: string;
  resets_at?: Instant;
  restored?: Count;
  returned?: UnitAmounts;
  revision: Count;
  route?: string;
  rules_version?: number;
  runs_out_at?: Instant;
  sequence: Count;
  tenant?: string;
  text: string;
  tier?: TierName;
  unit?: UnitName;
  used?: Count;
  user?: string;
};

export type Events = {
  events: Array<Event>;
  next: string | null;
};

export type ExplainedLimit = {
  asked: Count | null;
  labels?: Labels;
  limit: string;
  model: string | null;
  quota: Limit | null;
  refuses: string | null;
  region: string | null;
  route: string | null;
  source: string;
  source_set?: AmountSource;
  source_tier?: string;
  tenant: string | null;
  user: string | null;
};

export type ExplainedRefusal = {
  cause: string;
  labels?: Labels;
  level: LevelName | null;
  limit: string | null;
  message: string;
  raise?: string;
  reason: string;
  reset_at: Instant | null;
  retry_after_ms: Count | null;
  unit: UnitName | null;
  unit_name?: string;
};

export type ExplainedStop = {
  limit: string;
  longest_wait_ms: Count;
  upstream: string | null;
  wait_max_ms: Count;
  waiting: Count;
};

export type Explanation = {
  admitted: boolean;
  at: Instant;
  currency: string | null;
  generation: Count;
  labels: Labels;
  lane: LaneName;
  limits: Array<ExplainedLimit>;
  refusal: ExplainedRefusal | null;
  revision: Count;
  route: string;
  skipped: Array<SkippedLimit>;
  stop?: ExplainedStop;
  tenant: string;
  tier: TierName | null;
  unpriced: boolean;
  user: string | null;
  warning: string | null;
};

export type Factor = {
  name: string;
  percent: Count;
};

export type Finding = {
  line: Count;
  path: string;
  problem: string;
};

export type Findings = Array<Finding>;

export type Forecast = {
  at_reset: Count;
  runs_out_at: Instant | null;
};

export type Freeze = {
  actor?: string;
  at: Instant;
  kind?: "close" | "person";
  labels?: Labels;
  limit?: string;
  model?: string;
  reason?: string;
  region?: string;
  reservation?: string;
  route: string;
  tenant: string;
  unit?: UnitName;
  used?: Count;
  user?: string;
};

export type Freezes = {
  freezes: Array<Freeze>;
  next: string | null;
};

export type Gateway = {
  boot_epoch: Count;
  name: string;
  registered_at: Instant;
};

export type Gateways = {
  gateways: Array<Gateway>;
  next: string | null;
};

export type Group = {
  label: string;
  value: string;
};

export type HiddenAmount = {
  after: LimitAmount | null;
  before: LimitAmount | null;
  by: string;
  in_force: LimitAmount | null;
  labels?: Labels;
  limit: string;
  model: string | null;
  region: string | null;
  remove: string;
  route: string | null;
  tenant: string | null;
  user: string | null;
};

export type HiddenChange = HiddenAmount | HiddenLabel;

export type HiddenLabel = {
  after: string | null;
  by: string;
  in_force: string;
  label: string;
  remove: string;
  tenant: string;
};

export type Instant = string;

export type Key = {
  actor: string;
  created_at: Instant;
  description: string;
  expired: boolean;
  expires_at: Instant | null;
  forward_only: boolean;
  freeze?: KeyFreeze;
  id: string;
  labels: Labels;
  last_use_unknown?: boolean;
  last_used?: string;
  makes_keys?: string;
  names_users: boolean;
  parent?: string;
  role: RoleName | null;
  secret?: string;
  set_at: Instant;
  stopped?: string;
  tenant: string | null;
  user: string | null;
  warning?: string;
};

export type KeyFileCheck = {
  keys: Array<KeyFileRow>;
  problems: Array<string>;
  skipped: Count;
  warnings: Array<string>;
};

export type KeyFileRow = {
  budget: string | null;
  key: PlannedKey;
  row: Count;
};

export type KeyFreeze = {
  kind?: "close" | "person";
  route: string;
};

export type Keys = {
  keys: Array<Key>;
  next: string | null;
};

export type Labels = { [name: string]: string };

export type LaneName = "enforced" | "shadow";

export type LastAudit = {
  at: Instant;
  ok: boolean;
  revision: Count;
  violations: Count;
};

export type LatePeriod = {
  begins_at: Instant;
  limit: string;
  text: string;
};

export type Led = {
  groups: Array<Group>;
  tenants: Array<string>;
};

export type Left = {
  amount: Decimal;
  currency: string;
  limit: string;
  until: Instant | null;
};

export type LevelName = "global" | "tenant" | "user";

export type Limit = {
  amount?: Count;
  boosts?: Array<Boost>;
  debt: Count;
  disputed: Count;
  epoch: string;
  frozen: boolean;
  generation: Count;
  held: Count;
  id: string;
  labels?: Labels;
  lane: LaneName;
  lasting?: Count;
  level: LevelName;
  limit: Count | null;
  model?: string;
  ratio: number;
  refilling?: Count;
  refuses?: "closed" | "frozen" | "debt" | "spent" | "held";
  region?: string;
  remaining: Count | null;
  reset_at: Instant | null;
  route?: string;
  suspended: boolean;
  tier: TierName;
  unit: UnitName;
  unit_name?: string;
  used: Count;
};

export type LimitAmount = {
  amount: Count | null;
  burst?: Count;
};

export type LimitLoss = {
  credits?: Count;
  debt?: Count;
  held?: Count;
  limit: string;
  reservations: Count;
  text: string;
  unit: UnitName;
};

export type ListedTenant = {
  closed: boolean;
  labels: Labels;
  main: Balance | null;
  tenant: string;
  tier: string | null;
};

export type Me = {
  currency: string | null;
  display_name: string | null;
  freezes: Array<Freeze>;
  has_models: boolean;
  has_provider: boolean;
  has_routes: boolean;
  key_days_max: Count | null;
  key_prefix: string | null;
  key_tenants: Array<string>;
  labels: Labels;
  leads: Led;
  left: Left | null;
  limits: Array<Balance>;
  may: Array<string>;
  name: string;
  now: Instant;
  plan: PlanNames | null;
  role: RoleName;
  standing: Standing | null;
  tenant: string | null;
  unit_name: string | null;
  user: string | null;
};

export type Member = {
  access: string | null;
  client: string;
  clock_off_ms: Count | null;
  id: Count;
  lag: Count | null;
  last_audit: LastAudit | null;
  reachable: boolean;
  revision: Count | null;
  role: string | null;
  started_at: Instant | null;
  version: string | null;
  voter: boolean;
};

export type Model = {
  further: Array<string>;
  guessed: boolean;
  key: string;
  model: string;
  own: boolean;
  price: TokenPrices | null;
  priced_as: string | null;
};

export type Models = {
  currency: string | null;
  models: Array<Model>;
};

export type NodeAudit = {
  accounts?: Count;
  client: string;
  clock_ms?: Count;
  digest?: string;
  generation?: Count;
  node: Count;
  ok: boolean;
  problem?: string;
  reservations_open?: Count;
  revision?: Count;
  rules_version?: number;
  sums?: { [name: string]: { [name: string]: Count } };
  violations?: Array<Violation>;
};

export type Overrides = { [name: string]: LimitAmount };

export type People = {
  next: string | null;
  people: Array<Person>;
};

export type Person = {
  display_name: string | null;
  frozen: PersonStop | null;
  labels: Labels;
  leads_groups: Array<string>;
  leads_tenants: Array<string>;
  removed: PersonStop | null;
  role: string | null;
  signed_in_at: Instant | null;
  teams: Array<string>;
  tenant: string | null;
  user: string;
};

export type PersonKey = {
  id: string;
  tenant: string | null;
  user: string | null;
};

export type PersonReport = {
  changed: boolean;
  display_name: string | null;
  frozen: PersonStop | null;
  keys: Array<PersonKey>;
  keys_for_others: Array<PersonKey>;
  keys_removed: Array<string>;
  labels: Labels;
  leads_groups: Array<string>;
  leads_tenants: Array<string>;
  removed: PersonStop | null;
  role: string | null;
  signed_in_at: Instant | null;
  teams: Array<string>;
  tenant: string | null;
  tenants: Array<string>;
  unknown?: boolean;
  user: string;
  warnings?: Array<string>;
};

export type PersonStop = {
  actor: string;
  at: Instant;
  reason: string;
};

export type Plan = {
  actor: string;
  document: string;
  etag: string;
  generation: Count;
  published_at: Instant;
  published_at_ms: Count;
  restored: Count | null;
};

export type PlanChange = {
  after: string | null;
  before: string | null;
  path: string;
};

export type PlanCheck = {
  ok: boolean;
  problems: Findings;
  warnings: Findings;
};

export type PlanDiff = {
  changes: Array<PlanChange>;
  destructive: Array<LimitLoss>;
  effect: Array<Stopped>;
  hidden: Array<HiddenChange>;
  hidden_more: Count;
  late_periods?: Array<LatePeriod>;
  same: boolean;
  warnings: Findings;
};

export type PlanHead = {
  actor: string;
  generation: Count;
  published_at: Instant;
  published_at_ms: Count;
  restored: Count | null;
};

export type PlanLabel = {
  from: string;
  name: string;
  required: boolean;
};

export type PlanLimit = {
  anchored: boolean;
  counts_more: boolean;
  id: string;
  labels: Array<string>;
  ladder?: Thresholds;
  level: string;
  resets: boolean;
  scope: string;
  takes_credits: boolean;
  total: boolean;
  unit: UnitName;
};

export type PlanNames = {
  generation: Count;
  labels: Array<PlanLabel>;
  limits: Array<PlanLimit>;
  models: Array<string>;
  routes: Array<string>;
  tiers: Array<string>;
};

export type PlanStatus = {
  generation: Count;
  revision: Count;
  rollbacks: Array<RollbackStatus>;
  rollouts: Array<RouteRollout>;
};

export type PlannedKey = {
  amounts: { [name: string]: string };
  description: string;
  expires_at: Instant | null;
  forward_only: boolean;
  id: string;
  labels: { [name: string]: string };
  tenant: string;
  user: string;
};

export type Plans = {
  plans: Array<PlanHead>;
};

export type PricedItem = {
  amount: Decimal | null;
  name: string;
  per_million: Decimal | null;
  quantity: Count;
};

export type Rates = {
  at: Instant;
  rates: Array<SharedRate>;
  window_ms: Count;
};

export type RealRefusal = {
  at: Instant;
  limit: string;
  model: string | null;
};

export type RecentError = {
  at: Instant;
  code: string | null;
  id: string;
  message: string | null;
  request: string;
  status: Count;
  tenant: string | null;
  user: string | null;
};

export type RecentErrors = {
  advice: string | null;
  errors: Array<RecentError>;
  gateway: string;
};

export type Record = {
  anchor?: Instant;
  limits: Overrides;
  tier: string | null;
  users: { [name: string]: Overrides };
};

export type RefundPreview = {
  at: Instant;
  booked_at: Instant;
  budgets: Array<RefundedBudget>;
  currency: string | null;
  left: UnitAmounts;
  refunded: UnitAmounts;
};

export type RefundedBudget = {
  epoch: Instant;
  is_running: boolean;
  returned: Count;
  subject: SubjectNames;
  unit: UnitName;
};

export type ReopenedTenant = {
  changed: boolean;
  freezes_left: Count;
};

export type RequestRow = {
  actor?: string;
  adjusted?: Count;
  adjusted_unit?: string;
  answered_model?: string;
  arithmetic?: Calculation;
  asked_model?: string;
  at?: string;
  attempts?: Array<{ duration_ms?: Count; model?: string; outcome?: string; status?: Count; upstream?: string; }>;
  audio_input_tokens?: Count;
  audio_output_tokens?: Count;
  cache_write_hour_tokens?: Count;
  cache_write_tokens?: Count;
  cached_tokens?: Count;
  cost?: string;
  currency?: string;
  disputed?: { [name: string]: Count };
  duration_ms?: Count;
  ended_at?: string;
  fees?: { [name: string]: Count };
  free_attempts?: Count;
  gateway?: string;
  generation?: Count;
  id?: string;
  input_tokens?: Count;
  key?: string;
  kind: string;
  labels?: { [name: string]: string };
  lane?: string;
  legs?: Array<{ balance?: Count; change?: Count | string; epoch_start?: string; generation?: Count; labels?: { [name: string]: string }; limit?: string; model?: string; region?: string; route?: string; tenant?: string; unit?: string; user?: string; }>;
  limit?: string;
  marks?: string;
  micros?: Count;
  model?: string;
  number: Count;
  output_tokens?: Count;
  price_generation?: Count;
  prices?: { factors?: Array<{ name?: string; percent?: Count; }>; fees?: Array<{ name?: string; price_per_million?: string | null; quantity?: Count; }>; tokens?: Array<{ name?: string; price_per_million?: string | null; quantity?: Count; }>; };
  provider_id?: string;
  ran_ms?: Count;
  reason?: string;
  reasoning_tokens?: Count;
  record?: string;
  refused?: Count;
  region?: string;
  requests?: Count;
  revision?: Count;
  route?: string;
  shard?: string;
  source?: string;
  started_at?: string;
  statement?: { columns?: { [name: string]: unknown }; epoch_start?: string; generation?: Count; labels?: { [name: string]: string }; limit?: string; model?: string; region?: string; route?: string; tenant?: string; unit?: string; user?: string; };
  status?: Count;
  tenant?: string;
  text?: string;
  tier?: string;
  tokens?: Count;
  trace_id?: string;
  unpriced?: Count;
  upstream?: string;
  user?: string;
  waited_for?: string;
  waited_ms?: Count;
};

export type RequestRows = {
  id: string;
  rows: Array<RequestRow>;
};

export type Reversal = {
  booking: string;
  changed: boolean;
  currency: string | null;
  id: string;
  left: UnitAmounts;
  returned: UnitAmounts;
  revision: Count;
  stays: Array<ReversalNote>;
  tenant: string;
  user: string | null;
};

export type ReversalNote = {
  command: string | null;
  kind: string;
  text: string;
};

export type RoleName = "caller" | "member" | "lead" | "gateway" | "observer" | "operator" | "admin";

export type RollbackStatus = {
  actor: string;
  at_ms: Count;
  debts: { [name: string]: Count };
  drained: boolean;
  first: Count;
  generation: Count;
  held: { [name: string]: Count };
  last: Count;
  reserved: Count;
  restored: Count;
  started: Count;
  usage_unknown: Count;
};

export type RouteRollout = {
  degraded_heavy: Count;
  degraded_light: Count;
  normal: Count;
  rejected: { [name: string]: Count };
  rejected_by_tenant: { [name: string]: { [name: string]: Count } };
  rollout: string;
  route: string;
  since: Instant | null;
  undecided: Count;
};

export type SetAmounts = {
  amounts: Array<SubjectAmount>;
  next: string | null;
};

export type Shard = {
  amounts: UnitAmounts;
  back: UnitAmounts;
  boot_epoch: Count;
  ended_at: Instant | null;
  expires_at: Instant;
  holder: string;
  id: string;
  issued_at: Instant;
  limiter: boolean;
  lost_at: Instant;
  model: string | null;
  region: string | null;
  route: string;
  schema: string;
  spent: UnitAmounts;
  state: string;
  tenant: string;
  unknown: UnitAmounts;
};

export type Shards = {
  next: string | null;
  shards: Array<Shard>;
};

export type SharedRate = {
  balance: Limit | null;
  ended: Count;
  is_quota: boolean;
  longest_wait_ms: Count;
  refill: Count | null;
  refill_ms: Count | null;
  running: Count;
  subject: SubjectNames;
  tenants: Array<TenantRateUse>;
  tokens: Count;
  upstreams: Array<string>;
  users: Array<UserRateUse>;
  wait_max_ms: Count;
  waiting: Count;
};

export type SkippedLimit = {
  limit: string;
  why: string;
};

export type Standing = {
  blocked: boolean;
  blocks: Array<Block>;
  fullest: Balance | null;
  refused?: RealRefusal;
};

export type Standing2 = {
  debt: Count;
  held: Count;
  lasting?: Count;
  limit: Count | null;
  remaining: Count | null;
  used: Count;
};

export type Stopped = {
  after: Count;
  before: Count | null;
  subject: SubjectNames;
  unit: UnitName;
  used: Count;
};

export type SubjectAmount = {
  actor: string;
  amount: Count | null;
  burst?: Count;
  generation: Count;
  set_at: Instant;
  subject: SubjectNames;
};

export type SubjectLimits = {
  at: Instant;
  currency: string | null;
  freezes: Array<Freeze>;
  limits: Array<Balance>;
  next: string | null;
  plan_tier?: string;
  tenant: string | null;
  user: string | null;
};

export type SubjectNames = {
  labels?: Labels;
  limit: string;
  model: string | null;
  region: string | null;
  route: string | null;
  tenant: string | null;
  user: string | null;
};

export type SumLine = {
  audio_input_tokens: Count;
  audio_output_tokens: Count;
  by: { [name: string]: string | null };
  cache_write_hour_tokens: Count;
  cache_write_tokens: Count;
  cached_tokens: Count;
  cost: Decimal;
  currency: string | null;
  input_tokens: Count;
  micros: Count;
  output_tokens: Count;
  reasoning_tokens: Count;
  refused: Count;
  requests: Count;
  rest?: boolean;
  rows: Count;
  tokens: Count;
};

export type Tenant = {
  actor?: string;
  closed?: Freeze;
  etag: string;
  from: string | null;
  labels: Labels;
  labels_set: Labels;
  record: Record | null;
  set_at?: Instant;
  tenant: string;
};

export type TenantRateUse = {
  ended: Count;
  longest_wait_ms: Count;
  running: Count;
  tenant: string;
  tokens: Count;
  waiting: Count;
};

export type Tenants = {
  next: string | null;
  tenants: Array<ListedTenant>;
  total: Count;
};

export type Thresholds = {
  alert: Count;
  degrade: Count;
  forecast: boolean;
  notify: Array<number>;
};

export type TierName = "NORMAL" | "DEGRADED_LIGHT" | "DEGRADED_HEAVY";

export type TokenPrices = {
  cache_write: Decimal;
  cached: Decimal;
  input: Decimal;
  output: Decimal;
};

export type UnitAmounts = {
  micros?: Count;
  requests?: Count;
  slots?: Count;
  tokens?: Count;
};

export type UnitName = "requests" | "tokens" | "slots" | "micros";

export type Unknown = {
  id: string;
  labels: Labels;
  reserved: UnitAmounts;
  route: string;
  since: Instant;
  tenant: string;
  user: string | null;
};

export type Unknowns = {
  next: string | null;
  unknown: Array<Unknown>;
};

export type Upstream = {
  aliases: Array<string>;
  attempts: Count;
  down_since: Instant | null;
  failing: boolean;
  failures: Count;
  latency_ms_p50: Count | null;
  latency_ms_p95: Count | null;
  models: Array<string>;
  name: string;
  other_models: boolean;
  problem: string | null;
  url: string;
};

export type UpstreamTest = {
  empty_chat: string | null;
  models: Array<string>;
  problem: string | null;
};

export type Upstreams = {
  gateway: string;
  upstreams: Array<Upstream>;
};

export type UsageRow = {
  actor?: string;
  adjusted?: Count | string;
  adjusted_unit?: string;
  answered_model?: string;
  asked_model?: string;
  at?: string;
  attempts?: Array<{ duration_ms?: Count; model?: string; outcome?: string; status?: Count; upstream?: string; }>;
  audio_input_tokens?: Count;
  audio_output_tokens?: Count;
  cache_write_hour_tokens?: Count;
  cache_write_tokens?: Count;
  cached_tokens?: Count;
  cost?: string;
  currency?: string;
  disputed?: { [name: string]: Count };
  duration_ms?: Count;
  ended_at?: string;
  fees?: { [name: string]: Count };
  free_attempts?: Count;
  gateway?: string;
  generation?: Count;
  id?: string;
  input_tokens?: Count;
  key?: string;
  kind: string;
  labels?: { [name: string]: string };
  lane?: string;
  legs?: Array<{ balance?: Count; change?: Count | string; epoch_start?: string; generation?: Count; labels?: { [name: string]: string }; limit?: string; model?: string; region?: string; route?: string; tenant?: string; unit?: string; user?: string; }>;
  limit?: string;
  marks?: string;
  micros?: Count | string;
  model?: string;
  number: Count;
  output_tokens?: Count;
  price_generation?: Count;
  prices?: { factors?: Array<{ name?: string; percent?: Count; }>; fees?: Array<{ name?: string; price_per_million?: string | null; quantity?: Count; }>; tokens?: Array<{ name?: string; price_per_million?: string | null; quantity?: Count; }>; };
  provider_id?: string;
  ran_ms?: Count;
  reason?: string;
  reasoning_tokens?: Count;
  record?: string;
  refused?: Count;
  region?: string;
  requests?: Count | string;
  revision?: Count;
  route?: string;
  shard?: string;
  source?: string;
  started_at?: string;
  statement?: { columns?: { [name: string]: unknown }; epoch_start?: string; generation?: Count; labels?: { [name: string]: string }; limit?: string; model?: string; region?: string; route?: string; tenant?: string; unit?: string; user?: string; };
  status?: Count;
  tenant?: string;
  text?: string;
  tier?: string;
  tokens?: Count | string;
  trace_id?: string;
  unpriced?: Count;
  upstream?: string;
  user?: string;
  waited_for?: string;
  waited_ms?: Count;
};

export type UsageRows = {
  coverage: Coverage | null;
  more: boolean;
  next: string | null;
  rows: Array<UsageRow>;
};

export type UsageSums = {
  adjustments?: Array<SumLine>;
  by: Array<string>;
  coverage: Coverage | null;
  from: Instant | null;
  lines: Array<SumLine>;
  record_began_at: Instant | null;
  until: Instant | null;
  zone: string;
};

export type UserRateUse = {
  ended: Count;
  longest_wait_ms: Count;
  running: Count;
  tenant: string;
  tokens: Count;
  user: string;
  waiting: Count;
};

export type Violation = {
  invariant: string;
  text: string;
};

export type Webhook = {
  actor: string;
  cursor: Count;
  failures: Count;
  format: string;
  last_delivered?: Instant;
  problem: string | null;
  secret_fingerprint: string;
  set_at: Instant;
  tenant: string;
  url: string;
  waiting: Count;
  waiting_since: Instant | null;
};

export type Webhooks = {
  next: string | null;
  webhooks: Array<Webhook>;
};
