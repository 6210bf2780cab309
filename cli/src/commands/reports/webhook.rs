//! `holdfast webhook` and `holdfast tenant webhook`: URLs that receive the events of the whole platform, or of a tenant.

use std::iter::once_with;
use std::path::{Path, PathBuf};

use holdfast_client::{Client, new_webhook, read_webhook_secret};
use holdfast_ledger::command::SetWebhook;
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::webhook::{Webhook, WebhookSecret, WebhookUrl};
use holdfast_proto::json::{self, webhook_format};
use holdfast_proto::v1;
use serde_json::Map;

use crate::calls::{self, named_actor};
use crate::commands::limits::plan::read_document;
use crate::failure::{Failure, Outcome};
use crate::listing::Listing;
use crate::output::{Rows, document, group_digits};
use crate::settings::Settings;
use crate::show::{instant, name};

/// Commands on the webhooks of tenants.
#[derive(Debug, clap::Subcommand)]
pub enum TenantCommand {
    /// Send a tenant's events to a URL from now on, signed (see docs/guides/webhooks.md)
    Set {
        /// The tenant
        tenant: TenantId,
        #[command(flatten)]
        receiver: Receiver,
    },
    /// Show a tenant's webhook and how many events wait for delivery
    Get {
        /// The tenant
        tenant: TenantId,
    },
    /// Stop sending a tenant's events
    Remove {
        /// The tenant
        tenant: TenantId,
    },
    /// List all webhooks and how many events wait for delivery
    List,
}

/// Commands on the webhook of the platform.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Send the events of all tenants, groups and global limits to a URL from now on (see docs/guides/webhooks.md)
    Set(Receiver),
    /// Show the platform's webhook and how many events wait for delivery
    Get,
    /// Stop sending the platform's events. The webhooks of tenants stay
    Remove,
}

/// Where events go.
#[derive(Debug, clap::Args)]
pub struct Receiver {
    /// The URL, http or https
    #[arg(long, required_unless_present = "url_file", conflicts_with = "url_file")]
    url: Option<String>,
    /// File with the URL, for one that is a secret; - is standard input
    #[arg(long, value_name = "FILE")]
    url_file: Option<PathBuf>,
    /// The form of the messages [default: slack for Slack's own addresses, text for Google Chat's, else standard]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// File with the secret: whsec_ and base64, or the plain bytes [default: a new secret, which is printed once]
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// Every event as signed JSON, for a program
    Standard,
    /// Alerts for people, in Slack or Mattermost
    Slack,
    /// Alerts for people as {"text": …}, in Google Chat or a similar service
    Text,
}

impl Receiver {
    /// The webhook, and the text of a new secret that the receiver needs.
    fn read(self) -> Outcome<(Webhook, Option<String>)> {
        let (flag, text) = match self.url_file {
            Some(file) => ("--url-file: the URL", read_document(&file)?.trim().to_owned()),
            None => ("--url", self.url.unwrap_or_default()),
        };
        let url = WebhookUrl::new(&text).map_err(|error| Failure::usage(format!("{flag} {error}")))?;
        let url = match self.format {
            Some(Format::Slack) => url.for_slack(),
            Some(Format::Text) => url.for_text(),
            Some(Format::Standard) if url.is_slack() => {
                return Err(Failure::usage("this URL takes only Slack's form; leave out --format"));
            }
            Some(Format::Standard) if url.is_chat() => {
                return Err(Failure::usage("this URL takes only plain text; leave out --format"));
            }
            Some(Format::Standard) | None => url,
        };
        Ok(new_webhook(url, self.secret_file.as_deref().map(read_secret).transpose()?))
    }
}

/// Runs `tenant webhook`.
pub async fn run_for_tenant(settings: &Settings, client: &Client, command: TenantCommand) -> Outcome {
    match command {
        TenantCommand::Set { tenant, receiver } => {
            let (webhook, new_secret) = receiver.read()?;
            set(settings, client, tenant, Some(webhook), new_secret).await
        }
        TenantCommand::Remove { tenant } => set(settings, client, tenant, None, None).await,
        TenantCommand::Get { tenant } => get(settings, client, &tenant).await,
        TenantCommand::List => list(settings, client).await,
    }
}

/// Runs a command on the webhook of the platform.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    // The platform's webhook is stored under a special tenant id.
    let tenant = TenantId::platform();
    let command = match command {
        Command::Set(receiver) => TenantCommand::Set { tenant, receiver },
        Command::Get => TenantCommand::Get { tenant },
        Command::Remove => TenantCommand::Remove { tenant },
    };
    run_for_tenant(settings, &calls::client(settings)?, command).await
}

/// The name of a command, for its errors.
fn command_name(tenant: &TenantId, verb: &str) -> String {
    format!("{}webhook {verb}", if tenant.is_platform() { "" } else { "tenant " })
}

/// Sets the webhook, or removes it if `webhook` is `None`. `made` is a newly generated secret, which is printed once.
async fn set(
    settings: &Settings,
    client: &Client,
    tenant: TenantId,
    webhook: Option<Webhook>,
    made: Option<String>,
) -> Outcome {
    let actor = named_actor()?;
    let what = command_name(&tenant, if webhook.is_some() { "set" } else { "remove" });
    let set = SetWebhook { tenant, webhook, actor };
    let answer = client.set_webhook(&set).await.map_err(|error| calls::failure(&what, error))?;
    let document = document! { changed: answer.changed, revision: answer.revision, secret?: made };
    settings.output.show(&document, || {
        let tenant = if set.tenant.is_platform() { "the platform" } else { set.tenant.as_str() };
        let done = match (set.webhook.is_some(), answer.changed) {
            (true, true) if set.webhook.as_ref().is_some_and(|webhook| webhook.url.is_chat()) => {
                format!("webhook set; alerts of {tenant} are sent there from now on, a greeting first\n")
            }
            (true, true) => {
                format!("webhook set; events of {tenant} are sent there from now on, WEBHOOK_SET first\n")
            }
            (true, false) => "nothing changed: the webhook was set already\n".to_owned(),
            (false, true) => format!("webhook removed; events of {tenant} are no longer sent\n"),
            (false, false) => format!("nothing changed: {tenant} has no webhook\n"),
        };
        match &made {
            Some(secret) => format!("{done}secret: {secret}\nKeep it: it is not shown again.\n"),
            None => done,
        }
    })
}

async fn get(settings: &Settings, client: &Client, tenant: &TenantId) -> Outcome {
    let answer = client.webhooks(Some(tenant.as_str())).await;
    let answer = answer.map_err(|error| calls::failure(&command_name(tenant, "get"), error))?;
    let Some(entry) = answer.webhooks.first() else {
        let owner = if tenant.is_platform() { "the platform".to_owned() } else { format!("tenant {tenant}") };
        return Err(Failure::failed(format!("{owner} has no webhook")));
    };
    settings.output.show(&json::Webhook::of(entry), || {
        let mut rows = Rows::new(["webhook", "value"]);
        for (name, value) in facts(entry) {
            rows.add_fact(name, value);
        }
        rows.text()
    })
}

async fn list(settings: &Settings, client: &Client) -> Outcome {
    let titles = ["tenant", "url", "delivered up to", "waiting", "since", "failures", "problem"];
    let mut list = Listing::new(settings.output, "webhooks", titles);
    let mut after = String::new();
    loop {
        let page = client.webhooks_page(None, &after).await;
        let page = page.map_err(|error| calls::failure("tenant webhook list", error))?;
        for entry in &page.webhooks {
            list.add(|| json::Webhook::of(entry), once_with(|| row(entry)));
        }
        after = page.next;
        if !list.end_page()? || after.is_empty() {
            return list.end(Map::new(), "no tenant has a webhook\n", "");
        }
    }
}

fn row(entry: &v1::WebhookEntry) -> [String; 7] {
    [
        name(&entry.tenant),
        entry.url.clone(),
        group_digits(entry.cursor),
        group_digits(entry.waiting),
        entry.waiting_since_ms.map(instant).unwrap_or_default(),
        group_digits(entry.failures.into()),
        entry.problem.clone().unwrap_or_default(),
    ]
}

fn facts(entry: &v1::WebhookEntry) -> Vec<(&'static str, String)> {
    let mut facts = vec![
        ("tenant", entry.tenant.clone()),
        ("url", entry.url.clone()),
        ("format", webhook_format(entry).to_owned()),
        ("secret's fingerprint", entry.secret_fingerprint.clone()),
        ("set", format!("{} by {}", instant(entry.set_at_ms), entry.actor)),
        ("delivered up to", group_digits(entry.cursor)),
        ("waiting", group_digits(entry.waiting)),
    ];
    if let Some(since_ms) = entry.waiting_since_ms {
        facts.push(("since", instant(since_ms)));
    }
    if let Some(problem) = &entry.problem {
        facts.push(("failed attempts", group_digits(entry.failures.into())));
        facts.push(("last problem", problem.clone()));
    }
    facts
}

fn read_secret(file: &Path) -> Outcome<WebhookSecret> {
    let secret = read_webhook_secret(read_document(file)?.trim());
    secret.map_err(|problem| Failure::usage(format!("{}: {problem}", file.display())))
}
