// Defines what the input of a connection waits for when the connection or the server ends, and the
// configuration and services that force each of these states.

import { createPrivateKey, randomBytes, sign } from "node:crypto";
import { fromSeed } from "@nats-io/nkeys";
import { encodeNkeySeed } from "../support/nkey-seeds.ts";
import { type Signer, signToken, type TestAccount, TestOperator } from "../support/tokens.ts";
import type { Login, Peer } from "./peer.ts";

export const waitingStates = [
  "nothing",
  "turn budget",
  "full receiver",
  "stream backlog",
  "rate limit",
  "bcrypt",
  "auth callout",
  "account lookup",
] as const;
export type WaitingState = (typeof waitingStates)[number];

export interface Waiting extends Disposable {
  readonly config: string;
  /** The login of every peer but the publishers. */
  readonly observer: Login;
  /** Set if the publishers send their messages behind a login that is still being checked. */
  readonly refusedLogin: Login | null;
  /** Links have no rate limits, and send no messages before they are accepted. */
  readonly appliesToLinks: boolean;
  /** Whether the publishers' account has JetStream. */
  readonly hasJetStream: boolean;
  readonly publisher: Login;
  /** The burst of each of so many publishers. */
  burst(publishers: number): { readonly count: number; readonly size: number };
  /** Starts a service that the logins need. */
  serve?(connect: () => Promise<Peer>): Promise<void>;
  /** Lets the service respond. */
  release?(): void;
}

export const largeBytes = 16_000;

const open: Waiting = {
  // The system account of a cell makes the server expect a login.
  config: "authorization { timeout: 30 }",
  observer: {},
  publisher: {},
  refusedLogin: null,
  appliesToLinks: true,
  hasJetStream: true,
  burst: () => ({ count: 100, size: 16 }),
  [Symbol.dispose]: () => undefined,
};

const observer = { user: "observer", pass: "secret" };
const publisher = { user: "publisher", pass: "secret" };
const withUsers = { ...open, observer, publisher, appliesToLinks: false };
const refusedLogin = { ...publisher, pass: "wrong" };
/** A publisher may send its login only at the ending, after the whole set-up of its cell. */
const lateLogins = "timeout: 300";
let hash: string | null = null;

function users(ofPublisher: string, more = ""): string {
  const entries = `{ user: observer, password: secret }, { user: publisher, ${ofPublisher} }`;
  return `authorization { ${lateLogins}, users: [${entries}]\n${more} }`;
}

/** The library signs in JavaScript, which would take the CPU from an embedded server. */
function nativeIssuer(): Signer {
  const seed = randomBytes(32);
  const publicKey = fromSeed(Buffer.from(encodeNkeySeed("account", seed))).getPublicKey();
  const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");
  const key = createPrivateKey({
    key: Buffer.concat([pkcs8Prefix, seed]),
    format: "der",
    type: "pkcs8",
  });
  return { getPublicKey: () => publicKey, sign: (bytes) => sign(null, bytes, key) };
}

/** `delay` replaces the wait for `release` before each response. */
export function authCallout(delay?: () => Promise<void>): Waiting {
  const issuer = nativeIssuer();
  const released = Promise.withResolvers<void>();
  const responseTo = (token: string): string => {
    const { nats } = JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
    const subject = nats.user_nkey;
    const isRight = nats.connect_opts.pass === publisher.pass;
    const jwt = signToken(issuer, { kind: "user", subject, more: { aud: "$G" } });
    const result = isRight ? { jwt } : { error: "wrong password" };
    const more = { aud: nats.server_id.id };
    return signToken(issuer, { kind: "authorization_response", subject, nats: result, more });
  };
  const callout = `auth_callout { issuer: ${issuer.getPublicKey()}, auth_users: [observer] }`;
  return {
    ...withUsers,
    config: users("password: unused", callout),
    refusedLogin,
    serve: async (connect) => {
      const service = await connect();
      service.onMessage = async ({ reply, body }): Promise<void> => {
        await (delay?.() ?? released.promise);
        service.line.send(service.publication(reply, responseTo(body)));
      };
      await service.subscribe("$SYS.REQ.USER.AUTH");
    },
    release: released.resolve,
  };
}

/** The publishers' account is fetched at their login. It reaches the observers by imports. */
function accountLookup(): Waiting {
  const operator = new TestOperator();
  const [known, fetched] = [operator.account("known"), operator.account("fetched")];
  const services = ["data.>", "will.>", "probe"].map((subject) => ({ subject, type: "service" }));
  const imports = services.map((service) => ({ ...service, account: known.id }));
  const tokens = new Map([
    [operator.system.id, operator.system.token()],
    [known.id, known.token({ exports: services })],
    [fetched.id, fetched.token({ imports })],
  ]);
  const released = Promise.withResolvers<void>();
  const accountServer = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: async ({ url }) => {
      const id = url.split("/").at(-1) ?? "";
      if (id === fetched.id) {
        await released.promise;
      }
      return new Response(tokens.get(id) ?? "", {
        status: id === "" || tokens.has(id) ? 200 : 404,
      });
    },
  });
  const loginTo = (account: TestAccount): Login => {
    const credentials = new TextDecoder().decode(account.credentials({ bearer_token: true }));
    return { jwt: credentials.split("\n")[1] ?? "" };
  };
  return {
    ...withUsers,
    config: `operator: ${operator.token()}\nresolver: URL(${accountServer.url}accounts/)\nauthorization { ${lateLogins} }`,
    observer: loginTo(known),
    publisher: loginTo(fetched),
    refusedLogin: loginTo(operator.account("unknown")),
    hasJetStream: false,
    release: released.resolve,
    [Symbol.dispose]: () => void accountServer.stop(true),
  };
}

/** The cell adds the receivers and streams that the first states need. */
export function waitingFor(state: WaitingState): Waiting {
  switch (state) {
    case "nothing":
      return open;
    case "turn budget":
      return { ...open, burst: (publishers) => ({ count: Math.ceil(3000 / publishers), size: 8 }) };
    case "full receiver":
      return { ...open, burst: () => ({ count: 8, size: largeBytes }) };
    case "stream backlog":
      return { ...open, burst: () => ({ count: 400, size: 100 }) };
    case "rate limit":
      return {
        ...withUsers,
        config: users("password: secret, rate_limit { messages: 400, message_burst: 20 }"),
        burst: (publishers) => ({ count: Math.ceil(200 / publishers), size: 16 }),
      };
    case "bcrypt":
      hash ??= Bun.password.hashSync(publisher.pass, { algorithm: "bcrypt", cost: 8 });
      return { ...withUsers, config: users(`password: "${hash}"`), refusedLogin };
    case "auth callout":
      return authCallout();
    case "account lookup":
      return accountLookup();
  }
}
