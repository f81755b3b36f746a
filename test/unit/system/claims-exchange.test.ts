import { beforeEach, describe, expect, test } from "bun:test";
import { ClaimsExchange } from "../../../src/system/claims-exchange.ts";
import type { ClaimsStore } from "../../../src/system/claims-requests.ts";
import { SystemRig } from "./system-rig.ts";

const intervalMillis = 60_000;
const pack = "$SYS.REQ.CLAIMS.PACK";
const digest = "$SYS.REQ.CLAIMS.DIGEST";

/** A fake store that accepts any text as a JWT, and uses the number of JWTs as its digest. */
class FakeStore implements ClaimsStore {
  readonly tokens: Map<string, string> = new Map([["A", "a1"]]);
  readonly merged: string[] = [];
  readonly storesJwts: boolean = true;
  readonly knowsAll: boolean;
  readonly catchUpMillis: number = intervalMillis;

  constructor(knowsAll = true) {
    this.knowsAll = knowsAll;
  }

  update(): never {
    throw new Error("nothing is pushed here");
  }

  remove(): never {
    throw new Error("nothing is deleted here");
  }

  lookup(account: string): string | null {
    return this.tokens.get(account) ?? null;
  }

  list(): readonly string[] {
    return [...this.tokens.keys()];
  }

  digest(): Uint8Array {
    return Uint8Array.of(this.tokens.size);
  }

  merge(account: string, token: string): void {
    this.merged.push(`${account}=${token}`);
  }

  listDeleted(): readonly string[] {
    return [];
  }

  softDeletionOf(): null {
    return null;
  }

  deletionOf(): null {
    return null;
  }

  undoneDeletionOf(): null {
    return null;
  }

  mergeRestored(): never {
    throw new Error("nothing is deleted here");
  }

  mergeDeletion(): never {
    throw new Error("nothing is deleted here");
  }
}

describe("JWTs exchanged between servers", () => {
  let rig: SystemRig;
  let store: FakeStore;

  beforeEach(() => {
    rig = new SystemRig();
    store = new FakeStore();
  });

  function open(own = store): ClaimsExchange {
    const { channel, time } = rig;
    return new ClaimsExchange({ channel, store: own, timers: time, serverId: "NID" });
  }

  /** Another server, which answers each request with these bodies. */
  function answer(subject: string, bodies: readonly string[], queue = ""): string[] {
    const heard: string[] = [];
    const deliver = (message: { subject: string; reply: string }): void => {
      heard.push(message.subject);
      for (const body of bodies) {
        rig.operator.publish(message.reply, body);
      }
    };
    rig.operator.subscribe(subject, { deliver }, queue);
    return heard;
  }

  const lookup = "$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP";

  test("a single JWT is fetched from any server that has it", async () => {
    const exchange = open();
    answer(lookup, [""]);
    const heard = answer(lookup, ["b1\n"]);
    expect(await exchange.lookUp("B", 1000)).toBe("b1");
    expect(heard).toEqual(["$SYS.REQ.ACCOUNT.B.CLAIMS.LOOKUP"]);
  });

  test("a lookup ends as soon as all servers answer that they do not have the JWT", async () => {
    const exchange = open();
    expect(await exchange.lookUp("B", 1000)).toBeNull();
    answer(lookup, [""]);
    expect(await exchange.lookUp("B", 1000)).toBeNull();
  });

  test("a silent server is waited for until the timeout", async () => {
    const exchange = open();
    answer(lookup, []);
    let found: string | null | undefined;
    const done = exchange.lookUp("B", 1000).then((token) => {
      found = token;
    });
    rig.time.advance(999);
    await Promise.resolve();
    expect(found).toBeUndefined();
    rig.time.advance(1);
    await done;
    expect(found).toBeNull();
  });

  test("all JWTs of another server are requested each interval, never from the server itself", () => {
    using _exchange = open();
    rig.time.advance(intervalMillis);
    expect(store.merged).toEqual([]);
    const heard = answer(pack, ["A|a2\nB|b1", "C|c1", ""], "responder");
    for (let times = 1; times <= 5; times++) {
      rig.time.advance(intervalMillis);
      expect(heard).toHaveLength(times);
    }
    expect(store.merged.slice(0, 3)).toEqual(["A=a2", "B=b1", "C=c1"]);
  });

  test("after a link is established, JWTs are requested repeatedly until a server responds", () => {
    using exchange = open();
    exchange.catchUpSoon();
    rig.time.advance(200);
    const heard = answer(pack, ["B|b1", ""], "responder");
    rig.time.advance(200);
    rig.time.advance(5000);
    expect([heard.length, store.merged]).toEqual([1, ["B=b1"]]);
  });

  test("JWTs are requested once from a distant server, although the nearest has nothing new", () => {
    using exchange = open();
    answer(pack, [""], "responder");
    const heard = answer("distant.*", ["B|b1", ""]);
    const deliver = ({ reply }: { reply: string }): void => {
      rig.operator.publish(reply, Uint8Array.of(2), { reply: "distant.first" });
      rig.operator.publish(reply, Uint8Array.of(2), { reply: "distant.second" });
    };
    rig.operator.subscribe(digest, { deliver });
    exchange.catchUpSoon();
    rig.time.advance(intervalMillis - 1);
    expect([heard, store.merged]).toEqual([["distant.first"], ["B=b1"]]);
    rig.time.advance(1);
    expect(heard).toHaveLength(2);
  });

  test("a server replies to a different digest with a subject on which it serves its JWTs", () => {
    using _exchange = open();
    const replies: string[] = [];
    rig.operator.subscribe("inbox", { deliver: ({ reply }) => void replies.push(reply) });
    rig.operator.publish(digest, store.digest(), { reply: "inbox" });
    expect(replies).toEqual([]);
    rig.operator.publish(digest, Uint8Array.of(9), { reply: "inbox" });
    const bodies: string[] = [];
    rig.operator.subscribe("all", { deliver: (message) => void bodies.push(message.bodyText()) });
    rig.operator.publish(replies[0] ?? "", Uint8Array.of(9), { reply: "all" });
    expect(bodies).toEqual(["A|a1", ""]);
  });

  test("a server with different JWTs is sent all of them, and one with the same JWTs is sent none", () => {
    using _exchange = open();
    const bodies: string[] = [];
    const deliver = (message: { bodyText(): string }): void => void bodies.push(message.bodyText());
    rig.operator.subscribe("inbox", { deliver });
    rig.operator.publish(pack, Uint8Array.of(9), { reply: "inbox" });
    expect(bodies).toEqual(["A|a1", ""]);
    rig.operator.publish(pack, store.digest(), { reply: "inbox" });
    expect(bodies).toEqual(["A|a1", "", ""]);
  });

  test("a server that only caches JWTs answers no requests", async () => {
    const exchange = open(new FakeStore(false));
    exchange.catchUpSoon();
    rig.time.advance(intervalMillis);
    expect(rig.ask(pack)).toBeNull();
    expect(rig.ask("$SYS.REQ.ACCOUNT.A.CLAIMS.LOOKUP")).toBeNull();
    answer(lookup, ["b1"]);
    expect(await exchange.lookUp("B", 1000)).toBe("b1");
  });
});
