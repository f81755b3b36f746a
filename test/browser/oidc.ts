// Checks an OpenID Connect login end to end: a page with nats.js signs in at a real provider
// (`oidc-provider`) with the authorization code flow, and stays connected through a key rotation
// and the expiry of its token.

import { createServer, type RequestListener } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { SigningKey } from "../support/oidc-issuer.ts";
import { ServerProcess } from "../support/server-process.ts";
import { type BrowserChecks, ensure } from "./browser-checks.ts";

type Exchange = Parameters<RequestListener>;

/** The part of `oidc-provider` that is used here. The package has no types. */
interface Provider {
  callback(): RequestListener;
  interactionDetails(...exchange: Exchange): Promise<{ readonly params: { client_id: string } }>;
  interactionFinished(...args: [...Exchange, result: object]): Promise<void>;
  readonly Grant: new (
    owner: object,
  ) => {
    addOIDCScope(scope: string): void;
    addResourceScope(resource: string, scope: string): void;
    save(): Promise<string>;
  };
}

const resource = "urn:nats";
/** Long enough for the steps before the expiry, and shorter than a page's timeout. */
const firstTokenSeconds = 12;

/**
 * The application. It signs in, connects, and lists what happens. The authenticator always presents
 * the latest token.
 */
const application = `
  import { tokenAuthenticator, wsconnect } from "@nats-io/nats-core";

  const show = (text) => document.querySelector("ul").append(Object.assign(document.createElement("li"), { textContent: text }));
  const client = { client_id: "shop", redirect_uri: location.origin + "/", resource: "${resource}" };
  const code = new URLSearchParams(location.search).get("code");
  let tokens;

  async function obtain(grant) {
    tokens = await (await fetch("/token", { method: "POST", body: new URLSearchParams({ ...client, ...grant }) })).json();
    show("token signed with " + JSON.parse(atob(tokens.access_token.split(".")[0].replaceAll("-", "+").replaceAll("_", "/"))).kid);
  }

  async function signIn() {
    sessionStorage.verifier = crypto.randomUUID() + crypto.randomUUID();
    const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(sessionStorage.verifier));
    const code_challenge = btoa(String.fromCharCode(...new Uint8Array(digest))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
    location = "/auth?" + new URLSearchParams({ ...client, response_type: "code", scope: "openid orders", code_challenge, code_challenge_method: "S256" });
  }

  async function run() {
    await obtain({ grant_type: "authorization_code", code, code_verifier: sessionStorage.verifier });
    const nats = await wsconnect({ servers: document.body.dataset.server, authenticator: tokenAuthenticator(() => tokens.access_token), reconnectTimeWait: 100 });
    nats.subscribe("orders.ann.>", { callback: (_, message) => show("received " + message.subject) });
    window.publish = (subject) => nats.publish(subject);
    window.refresh = () => obtain({ grant_type: "refresh_token", refresh_token: tokens.refresh_token });
    show("connected");
    for await (const { type, error } of nats.status()) {
      show(error?.message ?? type);
    }
  }

  code === null ? signIn() : run();`;

async function bundle(): Promise<string> {
  const path = `${import.meta.dir}/application.js`;
  const built = await Bun.build({ entrypoints: [path], files: { [path]: application } });
  return (await built.outputs[0]?.text()) ?? "";
}

/**
 * Instances share their sessions and refresh tokens, so a new one acts like a restart of the
 * provider with another key.
 */
function openProvider(
  issuer: string,
  key: SigningKey,
  tokenSeconds: number,
  stored: Map<string, object>,
): Provider {
  const { Provider: Real } = createRequire(import.meta.url)("oidc-provider");
  const adapter = (model: string): object => ({
    upsert: async (id: string, value: { uid?: string }) =>
      void stored.set(`${model} ${id}`, value).set(`${model} uid ${value.uid}`, value),
    find: async (id: string) => stored.get(`${model} ${id}`),
    findByUid: async (uid: string) => stored.get(`${model} uid ${uid}`),
    destroy: async (id: string) => void stored.delete(`${model} ${id}`),
    consume: async (id: string) => void stored.delete(`${model} ${id}`),
  });
  const hour = 3600;
  return new Real(issuer, {
    adapter,
    jwks: { keys: [{ ...key.privateKey.export({ format: "jwk" }), kid: key.id }] },
    cookies: { keys: ["test"] },
    clients: [
      {
        client_id: "shop",
        token_endpoint_auth_method: "none",
        grant_types: ["authorization_code", "refresh_token"],
        redirect_uris: [`${issuer}/`],
      },
    ],
    findAccount: (_: unknown, sub: string) => ({ accountId: sub, claims: () => ({ sub }) }),
    clientBasedCORS: () => true,
    issueRefreshToken: () => true,
    ttl: {
      AccessToken: tokenSeconds,
      Grant: hour,
      IdToken: hour,
      Interaction: hour,
      RefreshToken: hour,
      Session: hour,
    },
    features: {
      // The built-in login page loads fonts from another host.
      devInteractions: { enabled: false },
      resourceIndicators: {
        getResourceServerInfo: () => ({
          scope: "orders",
          audience: "nats",
          accessTokenFormat: "jwt",
        }),
      },
    },
  });
}

/** Shows a login form, and then grants the application access for the user that was entered. */
async function interact(provider: Provider, ...[request, response]: Exchange): Promise<void> {
  const accountId = new URL(request.url ?? "", "http://provider").searchParams.get("user");
  if (accountId === null) {
    response.setHeader("content-type", "text/html");
    response.end('<form><input name="user"><button>Sign in</button></form>');
    return;
  }
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope("openid");
  grant.addResourceScope(resource, "orders");
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

export async function checkOidc(checks: BrowserChecks): Promise<void> {
  await using web = createServer();
  await new Promise<void>((resolve) => web.listen(0, "127.0.0.1", resolve));
  const issuer = `http://127.0.0.1:${(web.address() as AddressInfo).port}`;
  const stored = new Map<string, object>();
  let provider = openProvider(issuer, new SigningKey("old", "RS256"), firstTokenSeconds, stored);
  let html = "";
  const script = await bundle();
  web.on("request", (request, response) => {
    const { pathname } = new URL(request.url ?? "", issuer);
    if (pathname === "/" || pathname === "/favicon.ico") {
      response.setHeader("content-type", "text/html").end(html);
    } else if (pathname === "/application.js") {
      response.setHeader("content-type", "text/javascript").end(script);
    } else if (pathname.startsWith("/interaction/")) {
      void interact(provider, request, response);
    } else {
      provider.callback()(request, response);
    }
  });
  await using server = await ServerProcess.start({
    config: `
      websocket { listen: "127.0.0.1:-1", no_tls: true }
      accounts { SHOP {} }
      authorization { timeout: 15 }
      oidc: [{
        issuer: "${issuer}", audience: nats
        rules: [{ match: { scope: orders }, account: SHOP, permissions: { publish: "orders.{{sub}}.>", subscribe: "orders.{{sub}}.>" } }]
      }]`,
  });
  html = `<body data-server="${server.websocketUrl}"><ul></ul><script type="module" src="/application.js"></script>`;
  const page = await checks.open(issuer);
  const shown = (text: string): Promise<void> => page.getByText(text, { exact: true }).waitFor();
  await checks.check("nats.js logs in with a token of a real OIDC provider", async () => {
    await page.locator("[name=user]").fill("ann");
    await page.getByRole("button", { name: "Sign in" }).click();
    await shown("token signed with old");
    await shown("connected");
    await page.evaluate('publish("orders.bob.1"); publish("orders.ann.1")');
    await shown('Permissions Violation for Publish to "orders.bob.1"');
    await shown("received orders.ann.1");
  });
  await checks.check(
    "after a key rotation and an expiry, it reconnects with a fresh token",
    async () => {
      provider = openProvider(issuer, new SigningKey("new", "RS256"), 3600, stored);
      await page.evaluate("refresh()");
      await shown("token signed with new");
      await shown("User Authentication Expired");
      await shown("reconnect");
      await page.evaluate('publish("orders.ann.2")');
      await shown("received orders.ann.2");
      ensure(!server.log().includes("rejected"), `a token was rejected: ${server.log()}`);
    },
  );
  await page.close();
  web.closeAllConnections();
}
