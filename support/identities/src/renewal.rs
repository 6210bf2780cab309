//! Keeps a credential fresh in a background task, so that no request waits for a token service.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::credential::Credential;
use crate::recipe::Recipe;
use crate::settings::IdentitySource;
use crate::transport::Transport;
use crate::{aws, aws_roles, azure, google};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// The bounds of the pause after a failure. Two renewals are also at least the minimum apart.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_mins(1);

/// The longest pause after a success.
const PAUSE_MAX: Duration = Duration::from_hours(12);

/// Requests can cause one renewal in this time.
const EARLY_RENEWAL_INTERVAL: Duration = Duration::from_mins(1);

/// Running requests may still have an earlier credential, and a provider may repeat it in an error.
const CREDENTIALS_KEPT: usize = 3;

/// A credential that is renewed until this is dropped.
pub struct Identity {
    renewal: Arc<Renewal>,
    task: JoinHandle<()>,
}

struct Renewal {
    recipe: Recipe,
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// The newest first.
    credentials: VecDeque<Arc<Credential>>,
    /// Why the last renewal has failed.
    problem: Option<String>,
    failures: u64,
    last_early_renewal: Option<Instant>,
}

impl Identity {
    /// Begins to fetch the first credential.
    pub fn start(recipe: Recipe, runtime: &Handle) -> Identity {
        let renewal = Arc::new(Renewal { recipe, state: Mutex::default(), wake: Notify::new() });
        Identity { task: runtime.spawn(Arc::clone(&renewal).run()), renewal }
    }

    /// What it was started with.
    pub fn recipe(&self) -> &Recipe {
        &self.renewal.recipe
    }

    /// The valid credential. This never waits.
    ///
    /// # Errors
    /// Why there is none.
    pub fn credential(&self) -> Result<Arc<Credential>, String> {
        let state = self.renewal.state.lock();
        let why = match (state.credentials.front(), state.problem.clone()) {
            (Some(credential), _) if !credential.time_left().is_zero() => return Ok(Arc::clone(credential)),
            (_, Some(problem)) => problem,
            (None, None) => "the first one has not arrived yet".to_owned(),
            (Some(_), None) => {
                // Timers stand still while a machine is suspended.
                drop(state);
                self.renew_early();
                "the last one has expired".to_owned()
            }
        };
        Err(format!("the gateway has no credential from {}: {why}", self.recipe().source.as_str()))
    }

    /// Whether the first attempt has ended, with any result.
    pub fn has_tried(&self) -> bool {
        let state = self.renewal.state.lock();
        state.failures > 0 || !state.credentials.is_empty()
    }

    /// The number of failed renewals since the start.
    pub fn count_failures(&self) -> u64 {
        self.renewal.state.lock().failures
    }

    /// Call this if a provider has refused the credential.
    pub fn renew_early(&self) {
        let mut state = self.renewal.state.lock();
        if state.last_early_renewal.is_none_or(|last| last.elapsed() >= EARLY_RENEWAL_INTERVAL) {
            state.last_early_renewal = Some(Instant::now());
            // An attempt that runs now needs no second one.
            self.renewal.wake.notify_waiters();
        }
    }

    /// The texts that must reach no log and no caller.
    pub fn list_secrets(&self) -> Vec<String> {
        self.renewal
            .state
            .lock()
            .credentials
            .iter()
            .flat_map(|credential| credential.list_secrets())
            .map(str::to_owned)
            .collect()
    }
}

impl Drop for Identity {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Renewal {
    async fn run(self: Arc<Self>) {
        let mut backoff = PAUSE_MIN;
        loop {
            let fetched = timeout(ATTEMPT_TIMEOUT, self.fetch()).await;
            let late = |_| Err(format!("there is no answer within {} s", ATTEMPT_TIMEOUT.as_secs()));
            let pause = match fetched.unwrap_or_else(late) {
                Ok(credential) => {
                    let half_life = credential.time_left() / 2;
                    self.store(credential);
                    backoff = PAUSE_MIN;
                    half_life.min(PAUSE_MAX)
                }
                Err(problem) => {
                    self.record_failure(problem);
                    let pause = backoff;
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                    pause
                }
            };
            // Gateways that have started together should not renew together.
            let pause = pause.mul_f64(rand::random_range(0.9..=1.0)).max(PAUSE_MIN);
            _ = timeout(pause, self.wake.notified()).await;
        }
    }

    async fn fetch(&self) -> Result<Credential, String> {
        let Recipe { source, settings, role } = &self.recipe;
        let transport = &Transport::new(*source);
        let credential = match source {
            IdentitySource::AwsWebIdentity => aws_roles::fetch_for_web_identity(settings, transport).await?,
            IdentitySource::AwsContainer => aws::fetch_for_container(settings, transport).await?,
            IdentitySource::AwsInstance => aws::fetch_for_instance(settings, transport).await?,
            IdentitySource::AwsEnvironment => aws::read_environment()?,
            IdentitySource::GoogleMetadata => google::fetch_from_metadata(settings, transport).await?,
            IdentitySource::GoogleFile => google::fetch_by_file(settings, transport).await?,
            IdentitySource::AzureWorkload => azure::fetch_for_workload(settings, transport).await?,
            IdentitySource::AzureManaged => azure::fetch_managed(settings, transport).await?,
            IdentitySource::AzureSecret => azure::fetch_by_secret(settings, transport).await?,
        };
        let credential = match role {
            Some(role) => role.assume(&credential).await?,
            None => credential,
        };
        if credential.time_left().is_zero() {
            return Err("the new credential has expired already; check the clock of this machine".to_owned());
        }
        Ok(credential)
    }

    fn store(&self, credential: Credential) {
        let mut state = self.state.lock();
        let is_news = state.problem.take().is_some() || state.credentials.is_empty();
        // A metadata service repeats its credential until shortly before the end.
        state.credentials.retain(|earlier| earlier.list_secrets() != credential.list_secrets());
        state.credentials.push_front(Arc::new(credential));
        state.credentials.truncate(CREDENTIALS_KEPT);
        drop(state);
        if is_news {
            tracing::info!(
                source = self.recipe.source.as_str(),
                "the gateway has a credential for an upstream"
            );
        }
    }

    fn record_failure(&self, why: String) {
        tracing::warn!(
            source = self.recipe.source.as_str(),
            why,
            "the credential for an upstream cannot be renewed"
        );
        let mut state = self.state.lock();
        state.problem = Some(why);
        state.failures += 1;
    }
}
