// Fuzzes stream and service imports between accounts with random claims. No client may receive a
// message that its account did not import or that its permissions deny. trade-model.ts defines the
// expected result.

import { expect, test } from "bun:test";
import { fromSeed, type KeyPair } from "@nats-io/nkeys";
import * as fc from "fast-check";
import { Authenticator } from "../../src/auth/authenticator.ts";
import { readAccountClaims } from "../../src/auth/jwt/account-claims.ts";
import { definitionAt } from "../../src/auth/jwt/account-definition.ts";
import { decodeJwt, type Jwt } from "../../src/auth/jwt/jwt.ts";
import type { AccountOptions } from "../../src/config/options/options.ts";
import { encodeNkeySeed } from "../support/nkey-seeds.ts";
import { scaled, seedOr } from "../support/seeds.ts";
import { signToken } from "../support/tokens.ts";
import { TestCrypto } from "../unit/auth/test-crypto.ts";
import { type FakeClient, fabrics, openRig, type Rig } from "../unit/broker/broker-rig.ts";
import { allows, type Lists, reachable, type Taking, type Trader } from "./trade-model.ts";

const crypto = new TestCrypto();
const accounts = [1, 2, 3, 4].map((byte) =>
  fromSeed(Buffer.from(encodeNkeySeed("account", new Uint8Array(32).fill(byte)))),
);
const names = accounts.map((keys) => keys.getPublicKey());
const subjects = ["a", "b", "a.a", "a.b", "b.a", "here.a", "here.a.b"];
const patterns = [...subjects, "*", ">", "a.*", "*.a", "a.>", "here.>"];

interface World {
  readonly traders: readonly Trader[];
  readonly rules: readonly { readonly publish: Lists; readonly subscribe: Lists }[];
}

const kind = fc.constantFrom("stream" as const, "service" as const);
const pattern = fc.constantFrom(...patterns);
const wide = fc.oneof(fc.constant(">"), pattern);
/** At most one of each kind, because overlapping ones conflict. */
const oneOfEach = fc
  .tuple(fc.option(wide, { freq: 6 }), fc.option(wide, { freq: 6 }), fc.boolean())
  .map(([stream, service, needsToken]) => [
    ...(stream === null ? [] : [{ kind: "stream" as const, subject: stream, needsToken }]),
    ...(service === null
      ? []
      : [{ kind: "service" as const, subject: service, needsToken: false }]),
  ]);
/** A forged activation JWT causes the whole account to be rejected. */
const tokenKind = fc.oneof(
  { weight: 8, arbitrary: fc.constant("good" as const) },
  { weight: 3, arbitrary: fc.constant("none" as const) },
  { weight: 1, arbitrary: fc.constant("forged" as const) },
);
const taking = fc.record({
  kind,
  from: fc.nat(accounts.length - 1),
  subject: pattern,
  isRenamed: fc.boolean(),
  token: tokenKind,
});
const lists = fc.record({
  allow: fc.option(fc.array(pattern, { minLength: 1, maxLength: 2 }), { freq: 1 }),
  deny: fc.array(pattern, { maxLength: 1 }),
});
const everything = fc.constant({ allow: null, deny: [] });
const oftenAll = fc.oneof({ weight: 2, arbitrary: everything }, { weight: 1, arbitrary: lists });
const trader = fc.record({
  offers: oneOfEach,
  takings: fc.array(taking, { minLength: 1, maxLength: 3 }),
});
const size = { minLength: accounts.length, maxLength: accounts.length };
const world = fc.record({
  traders: fc.array(trader, size),
  rules: fc.array(fc.record({ publish: oftenAll, subscribe: oftenAll }), size),
});

/** Without claims, which are exchanged. */
const bare = accounts.map((keys, index) => {
  const text = signToken(keys, { kind: "account", subject: names[index] ?? "" });
  const decoded = decodeJwt(text, crypto);
  return decoded.ok ? decoded.value : null;
});
const activations = new Map<string, string>();

function activation(importer: number, { from, subject, kind: of, token }: Taking): string {
  const key = [importer, from, subject, of, token].join(" ");
  let text = activations.get(key);
  if (text === undefined) {
    const signer = accounts[token === "good" ? from : (from + 1) % accounts.length] as KeyPair;
    const parts = { kind: "activation", subject: names[importer] ?? "" };
    text = signToken(signer, { ...parts, nats: { subject, kind: of } });
    activations.set(key, text);
  }
  return text;
}

/** Builds the account definition from its claims. Returns null if they conflict. */
function definitionOf(index: number, { offers, takings }: Trader): AccountOptions | null {
  const nats = {
    limits: {
      subs: -1,
      data: -1,
      payload: -1,
      conn: -1,
      imports: -1,
      exports: -1,
      wildcards: true,
    },
    exports: offers.map(({ kind: type, subject, needsToken }) => ({
      name: subject,
      type,
      subject,
      token_req: needsToken,
    })),
    imports: takings.map((one) => ({
      type: one.kind,
      account: names[one.from],
      subject: one.subject,
      ...(one.isRenamed ? { local_subject: `here.${one.subject}` } : {}),
      ...(one.token === "none" ? {} : { token: activation(index, one) }),
    })),
  };
  const claims = readAccountClaims({ ...(bare[index] as Jwt), nats }, crypto);
  return claims.ok ? definitionAt(claims.value, false, 1_700_000_000).options : null;
}

/** Connects one client in each account, subscribed to everything that it is allowed. */
function enter(rig: Rig, { traders, rules }: World): { clients: FakeClient[]; real: Trader[] } {
  const none = { offers: [], takings: [] };
  const real: Trader[] = [];
  const all = rules.map((permissions, index): AccountOptions => {
    const wanted = traders[index] ?? none;
    const defined = definitionOf(index, wanted);
    const changes = defined && rig.accounts.put(defined);
    const isTaken = defined !== null && changes?.ok === true;
    real.push(isTaken ? wanted : none);
    const empty = definitionOf(index, none);
    const put = isTaken ? changes : empty && rig.accounts.put(empty);
    if (empty === null || put?.ok !== true) {
      throw new Error("an account that trades nothing is always good");
    }
    rig.broker.applyAccounts(put.value);
    const user = { nkey: null, allowedConnectionTypes: [], password: "x", name: `user${index}` };
    const grants = { ...permissions, responses: null };
    return { ...(isTaken ? defined : empty), users: [{ ...user, permissions: grants }] };
  });
  const options = { ...rig.options, accounts: all };
  rig.broker.applyAuthentication(new Authenticator(options, rig.crypto), null);
  const clients = all.map((_, index) => {
    const client = rig.client();
    client.connect({ user: `user${index}`, pass: "x" });
    patterns.forEach((subject, sid) => {
      client.sayOnly(`SUB ${subject} ${sid}\r\n`);
    });
    client.hear();
    return client;
  });
  return { clients, real };
}

interface Heard {
  readonly from: number;
  readonly subject: string;
  readonly to: number;
  readonly shown: string;
}

/** Publishes one message on each subject from each client, and yields the deliveries. */
function* exchange(rig: Rig, clients: readonly FakeClient[]): Generator<Heard> {
  for (const [from, publisher] of clients.entries()) {
    for (const subject of subjects) {
      publisher.sayOnly(`PUB ${subject} 1\r\nx\r\n`);
      rig.time.turn();
      for (const [to, client] of clients.entries()) {
        for (const [, shown = ""] of client.socket.take().matchAll(/^MSG (\S+) /gm)) {
          yield { from, subject, to, shown };
        }
      }
    }
  }
}

test.each(fabrics)(
  "random imports and exports never leak messages to other accounts: %s",
  async (_, makeFabric) => {
    let crossed = 0;
    const isSound = (given: World): boolean => {
      const rig = openRig(makeFabric);
      const { clients, real } = enter(rig, given);
      const leaks = [...exchange(rig, clients)].filter(({ from, subject, to, shown }) => {
        crossed += from === to ? 0 : 1;
        const [sender, receiver] = [given.rules[from], given.rules[to]];
        const mayPublish = sender !== undefined && allows(sender.publish, subject);
        const mayHear = receiver !== undefined && allows(receiver.subscribe, shown);
        return !(mayPublish && mayHear && reachable(real, from, subject).has(`${to} ${shown}`));
      });
      rig.broker.stop();
      expect(leaks).toEqual([]);
      return true;
    };
    await fc.assert(fc.property(world, isSound), { seed: seedOr(18), numRuns: scaled(20, 20) });
    expect(crossed).toBeGreaterThan(50);
  },
  60_000,
);
