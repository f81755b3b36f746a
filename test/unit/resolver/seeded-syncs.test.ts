// Pushes, deletes and restores an account at random while one of three full resolvers is down.
// After a sync in any order, all of them must hold the result of the operator's last request. With
// some seeds, the servers are restarted with another `hard_delete` setting between the requests.

import { expect, test } from "bun:test";
import { previewJwt } from "../../../src/auth/jwt/jwt.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import { JwtDirectory } from "../../../src/resolver/jwt-directory.ts";
import { JwtUpdates, type PushTarget } from "../../../src/resolver/jwt-updates.ts";
import { ClaimsExchange } from "../../../src/system/claims-exchange.ts";
import { SimulatedDisk } from "../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { seeds } from "../../support/seeds.ts";
import { signToken, TestOperator } from "../../support/tokens.ts";
import { SystemRig } from "../system/system-rig.ts";

const crypto = new BunCrypto();
const operator = new TestOperator();
const account = operator.account("A");
const serverInbox = "$SYS._INBOX_.N.CLAIMS.ALL";
const firstSecond = 1_700_000_000;

type Deletion = "removes" | "renames";

class Member {
  readonly #rig = new SystemRig();
  readonly #time: SimulatedTime;
  readonly disk: SimulatedDisk;
  readonly store: JwtUpdates;

  /** With `former`, that member is restarted on its disk. */
  constructor(deletion: Deletion, former?: Member) {
    this.#time = former === undefined ? new SimulatedTime(0) : former.#time;
    this.disk =
      former?.disk ?? new SimulatedDisk({ random: new SimulatedRandom(1), timers: this.#time });
    const options = { kind: "full", directory: "/jwt", deletion, limit: 0 } as const;
    const directory = new JwtDirectory(
      { disk: this.disk, crypto, clock: this.#time },
      { ...options, intervalMillis: 60_000, timeoutMillis: 1000 },
    );
    directory.open();
    const target: PushTarget = {
      systemAccount: operator.system.id,
      directory,
      trusts: () => true,
      keyOf: () => undefined,
      preview: (text) => previewJwt("account", text, crypto),
      isKnown: () => true,
      runningFetch: () => null,
      errorOf: () => null,
      updateErrorOf: () => null,
      exchange: (_account, _text, keep) => keep().then(() => null),
      drop: () => Promise.resolve(),
    };
    this.store = new JwtUpdates(target, { crypto, log: new SilentLog() });
    const { channel, time } = this.#rig;
    new ClaimsExchange({ channel, store: this.store, timers: time, serverId: "N" });
  }

  pack(reply: string, digest: Uint8Array = new Uint8Array(0)): readonly string[] {
    const lines: string[] = [];
    using _replies = this.#rig.operator.subscribe(reply, {
      deliver: (message) => void lines.push(message.bodyText()),
    });
    this.#rig.operator.publish("$SYS.REQ.CLAIMS.PACK", digest, { reply });
    return lines;
  }

  /** The inbox has the prefix that a gateway adds. */
  async syncFrom(other: Member): Promise<void> {
    for (const line of other.pack(`_GR_.a.b.${serverInbox}`, this.store.digest())) {
      this.#rig.operator.publish(serverInbox, line);
    }
    await this.settle();
  }

  /**
   * Requests run in order, so the reply to an invalid one marks the end of all earlier ones. It
   * overtakes waiting merges, so it is repeated until it needs no time, and thus follows no work.
   */
  async settle(): Promise<void> {
    for (let isBusy = true; isBusy;) {
      await new Promise((resolve) => setImmediate(resolve));
      const done = this.store.remove("");
      await new Promise((resolve) => setImmediate(resolve));
      isBusy = Bun.peek.status(done) === "pending";
      this.#time.advance(isBusy ? 60_000 : 0);
    }
  }
}

function deleteRequest(iat: number): string {
  const parts = { subject: operator.keys.getPublicKey(), nats: { accounts: [account.id] } };
  return signToken(operator.keys, { kind: "generic", ...parts, more: { iat } });
}

/** Some random syncs, and then two rounds between all pairs. */
async function syncAll(members: readonly Member[], random: SimulatedRandom): Promise<void> {
  const pairs = members.flatMap((one) => members.map((other) => [one, other] as const));
  for (const [one, other] of [...pairs.map(() => random.pick(pairs)), ...pairs, ...pairs]) {
    await one.syncFrom(other);
  }
}

/** Half of the seeds change the setting, and a quarter keep each of its values. */
function settingsOf(seed: number): readonly Deletion[] {
  if (seed % 2 === 1) {
    return ["renames", "removes"];
  }
  return seed % 4 === 0 ? ["renames"] : ["removes"];
}

/** Sends the operator's request to each of the members, and waits until they have applied it. */
async function sendTo(members: readonly Member[], isDelete: boolean, text: string): Promise<void> {
  for (const member of members) {
    void (isDelete ? member.store.remove(text) : member.store.update(null, text));
    await member.settle();
  }
}

test.each(seeds(24))("all resolvers follow the operator's last request, seed %d", async (seed) => {
  const random = new SimulatedRandom(seed);
  const settings = settingsOf(seed);
  let members = [0, 1, 2].map(() => new Member("removes"));
  let deletion: Deletion = "removes";
  let latest = account.token({}, { iat: firstSecond });
  /** A member that has recorded a soft delete of `latest`. It does not lose its disk. */
  let witness: number | null = null;
  for (let step = 1; step <= 16; step++) {
    const setting = random.pick(settings);
    if (setting !== deletion) {
      deletion = setting;
      members = members.map((member) => new Member(setting, member));
    }
    const iat = firstSecond + step;
    const isDelete = random.isOne(2);
    const down = random.below(members.length);
    if (isDelete && deletion === "renames") {
      witness = (down + 1) % members.length;
    } else if (!isDelete && (deletion === "renames" || random.isOne(3))) {
      latest = account.token({ revocations: { "*": iat } }, { iat });
      witness = null;
    }
    if (random.isOne(5) && down !== witness) {
      members[down] = new Member(deletion);
    }
    await sendTo(members.toSpliced(down, 1), isDelete, isDelete ? deleteRequest(iat) : latest);
    await syncAll(members, random);
    // nsc and nats-server accept only lines with an account and its JWT.
    const lines = isDelete || witness !== null ? [""] : [`${account.id}|${latest}`, ""];
    expect(members.map((member) => member.pack("_INBOX.nsc"))).toEqual([lines, lines, lines]);
  }
});

test.each(["deletion", "removal"])("a hard delete stored as .jwt.%s applies", async (suffix) => {
  const [deleting, stale] = [new Member("removes"), new Member("removes")];
  deleting.disk.writeText(`/jwt/${account.id}.jwt.${suffix}`, deleteRequest(firstSecond));
  void stale.store.update(null, account.token({}, { iat: firstSecond }));
  await stale.settle();
  await deleting.syncFrom(stale);
  await stale.syncFrom(deleting);
  expect([deleting.store.list(), stale.store.list()]).toEqual([[], []]);
});
