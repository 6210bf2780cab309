// The company's identity provider: the package oidc-provider, with a page that asks only for a name.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

/** The claims of each account. */
const PEOPLE = {
  ada: { team: "web", groups: [] },
  lena: { team: "web", groups: ["lead-web"] },
  fin: { groups: ["finance"] },
  olga: { groups: ["platform"] },
  omar: { groups: ["platform"] },
  guest: { groups: [] },
};

/** How nodes and gateways read these claims. */
const settingsFor = (issuer) => `
[oidc]
issuer = "${issuer}"
client_id = "holdfast"
rules = [
  { claim = "team", tenant = "$1" },
  { claim = "groups", value = "lead-*", leads_tenant = "$1" },
  { claim = "groups", value = "finance", role = "observer" },
  { claim = "groups", value = "platform", role = "operator" },
]
`;

const FORM = `<!doctype html><title>Company sign-in</title><link rel="icon" href="data:,">
<form method="post"><label>Account <input name="account"></label><button>Continue</button></form>`;

/** Serves on a free port of loopback. To a browser, `localhost` is another site than the gateway's 127.0.0.1. */
export async function serve(handle) {
  const server = createServer(handle).listen(0, "127.0.0.1");
  await once(server, "listening");
  const stop = () => server.close().closeAllConnections();
  return { port: server.address().port, stop };
}

/** Starts the provider for the console of a gateway. `settings` is the table [oidc] for it. A test may change its `people` later. */
export async function startProvider(gateway, { people = PEOPLE, tokenSeconds = 3600, hasThinTokens = false } = {}) {
  const { port, stop } = await serve((request, response) => (request.url.startsWith("/interaction/") ? ask : answer)(request, response));
  const issuer = `http://localhost:${port}`;
  const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
  const provider = new Provider(issuer, {
    clients: [{ client_id: "holdfast", token_endpoint_auth_method: "none", redirect_uris: [`${gateway}/console/callback`] }],
    jwks: { keys: [key] },
    cookies: { keys: [randomUUID()] },
    claims: { profile: ["name", "team", "groups"], email: ["email"] },
    conformIdTokenClaims: hasThinTokens,
    ttl: { AccessToken: 3600, Grant: 3600, IdToken: tokenSeconds, Interaction: 3600, Session: 3600 },
    // The package's own pages load a font from the internet.
    features: { devInteractions: { enabled: false } },
    renderError: (context, problem) => void (context.body = problem),
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...people[sub] }) }),
  });
  const answer = provider.callback();

  async function ask(request, response) {
    if (request.method === "GET") return response.setHeader("Content-Type", "text/html").end(FORM);
    const accountId = new URLSearchParams(await text(request)).get("account");
    const { params } = await provider.interactionDetails(request, response);
    const grant = new provider.Grant({ accountId, clientId: params.client_id });
    grant.addOIDCScope(params.scope);
    await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
  }
  return { settings: settingsFor(issuer), stop };
}
