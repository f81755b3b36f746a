// Tests that confined users of an auth callout stay separate although the service does not give
// them distinct names.

import { expect, test } from "bun:test";
import { Permissions } from "../../../src/accounts/permissions.ts";
import type { Client } from "../../../src/broker/session/client.ts";
import { MessageIdScopes } from "../../../src/broker/session/message-id-scopes.ts";
import { hasOwnName, loginOf, mayTakeOver } from "../../../src/mqtt/session/session-ownership.ts";
import type { StoredSession } from "../../../src/mqtt/store/stored-session.ts";

function user(name: string, publish: string[], subscribe: string, isConfined = true): Client {
  const permissions = {
    publish: { allow: publish, deny: [] },
    subscribe: { allow: [subscribe], deny: [] },
    responses: null,
    isConfined,
  };
  const token = { isByCallout: true, user: { name } };
  return {
    identity: { account: "A", claim: { name: name || "sent" }, nkey: null, permissions, token },
    permissionSet: { permissions: new Permissions(permissions) },
  } as unknown as Client;
}

test.each([
  ["no name and other subjects", user("", ["a"], "in"), user("", ["b"], "in"), false],
  ["no name and other inboxes", user("", ["a"], "in.1"), user("", ["a"], "in.2"), false],
  ["one name and other subjects", user("n", ["a"], "in"), user("n", ["b"], "in"), false],
  ["other names", user("n", ["a"], "in"), user("m", ["a"], "in"), false],
  ["one name and a new inbox", user("n", ["a"], "in.1"), user("n", ["a"], "in.2"), true],
  ["reordered subjects", user("", ["a", "b"], "in"), user("", ["b", "a"], "in"), true],
])("only logins of one user share message ids: %s", (_, one, other, isShared) => {
  const scopes = new MessageIdScopes({ sha256: (bytes) => Bun.CryptoHasher.hash("sha256", bytes) });
  const header = "Nats-Msg-Id: 1\r\n";
  expect(scopes.apply(one, header) === scopes.apply(other, header)).toBe(isShared);
});

test("the name that a client sends does not give it another user's MQTT session", () => {
  const subscriptions = new Map([["ann", { subject: "ann", queue: "" }]]);
  const session = { user: "sent", subscriptions } as unknown as StoredSession;
  expect(
    [user("", [], "ann"), user("", [], "bob"), user("sent", [], "bob")].map((one) =>
      mayTakeOver(one, { login: [], hasOwnName: false }, session),
    ),
  ).toEqual([true, false, false]);
});

test.each([
  ["the same login", "ann", ["a"], "news", true],
  ["more permissions", "ann", ["b", "a"], ">", true],
  ["another user name", "bob", ["a"], "news", false],
  ["other publish permissions", "ann", ["b"], "news", false],
  ["no publish permissions", "ann", [], "news", false],
  ["other subscribe permissions", "ann", ["a"], "other", false],
])(
  "a namesake with %s gets the MQTT session only if it is the same user",
  (_, sent, publish, subscribe, isOwn) => {
    const crypto = { sha256: (bytes: Uint8Array) => Bun.CryptoHasher.hash("sha256", bytes) };
    const login = loginOf(crypto, user("n", ["a"], "news").identity, "ann");
    const subscriptions = new Map([["news", { subject: "news", queue: "" }]]);
    const session = { user: "n", login, subscriptions } as unknown as StoredSession;
    const other = user("n", publish, subscribe);
    expect(
      mayTakeOver(
        other,
        { login: loginOf(crypto, other.identity, sent), hasOwnName: false },
        session,
      ),
    ).toBe(isOwn);
  },
);

test.each([
  ["is not confined", false, "token", "token", "phone", true],
  ["is named after its user name", true, "n", "n", "phone", true],
  ["is named after its client id", true, "", "", "n", true],
  ["may share its name", true, "token", "token", "phone", false],
  ["sends the shared name to pass for the owner", true, "ann", "n", "phone", false],
  ["is not confined, and sends another name", false, "ann", "bob", "phone", false],
])(
  "the MQTT session after a change of permissions, for a user that %s",
  (_, isConfined, first, sent, id, isKept) => {
    const crypto = { sha256: (bytes: Uint8Array) => Bun.CryptoHasher.hash("sha256", bytes) };
    const login = loginOf(crypto, user("n", ["a"], "news").identity, first);
    const subscriptions = new Map([["news", { subject: "news", queue: "" }]]);
    const session = { user: "n", login, subscriptions } as unknown as StoredSession;
    const changed = user("n", ["b"], "other", isConfined);
    const claimant = {
      login: loginOf(crypto, changed.identity, sent),
      hasOwnName: hasOwnName(changed.identity, sent, id),
    };
    expect(mayTakeOver(changed, claimant, session)).toBe(isKept);
  },
);
