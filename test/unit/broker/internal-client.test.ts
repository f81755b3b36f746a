import { describe, expect, test } from "bun:test";
import { InterestFeed } from "../../../src/broker/interest-feed.ts";
import { InternalClient, type InternalDelivery } from "../../../src/broker/internal-client.ts";
import type { KeptMessage, PassingMessage } from "../../../src/broker/message.ts";
import { Router } from "../../../src/broker/router.ts";
import type { Subscriber } from "../../../src/broker/subscriber.ts";
import type { Fabric } from "../../../src/wasm/fabric.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { bytesOf, CountingRandom, fabrics } from "./broker-rig.ts";

class RemovalGuard implements Subscriber {
  readonly kept: KeptMessage[] = [];
  readonly #then: (message: PassingMessage) => void;

  constructor(then: (message: PassingMessage) => void = () => undefined) {
    this.#then = then;
  }

  deliver(message: PassingMessage): void {
    this.kept.push(message.keep());
    this.#then(message);
  }

  get subjects(): readonly string[] {
    return this.kept.map((message) => message.subject);
  }
}

function openClient(makeFabric: () => Fabric): {
  readonly client: InternalClient;
  readonly fabric: Fabric;
  readonly time: SimulatedTime;
  readonly forwarder: InternalDelivery;
} {
  const fabric = makeFabric();
  const time = new SimulatedTime();
  const router = new Router(fabric);
  const forwarder = {
    fabric,
    router,
    timers: time,
    random: new CountingRandom(),
    interests: new InterestFeed(fabric, () => undefined),
    wantFlush: () => {},
    whenWritable: () => {},
  };
  return { client: new InternalClient(forwarder, fabric.openAccount()), fabric, time, forwarder };
}

describe.each(fabrics)("the subscriptions of an internal client over %s", (_name, makeFabric) => {
  test("a kept one is opened once for each owner, and ends with the client", () => {
    const { client } = openClient(makeFabric);
    for (const owner of [client, client, {}]) {
      client.keep(owner, () => client.subscribe("a", new RemovalGuard()));
    }
    expect(client.publish("a", "")).toBe(2);
    client[Symbol.dispose]();
    expect([client.isClosed, client.publish("a", "")]).toEqual([true, 0]);
  });

  test("a literal one is more specific than a wildcard of the same length", () => {
    const { client } = openClient(makeFabric);
    client.subscribe("a.*", new RemovalGuard());
    client.subscribe("a.b", new RemovalGuard());
    expect(client.locateInbox("a.b")).toEqual(["local"]);
  });
});

describe.each(fabrics)("an internal client over %s", (_name, makeFabric) => {
  test("a subscriber is given whole messages, and may keep them", () => {
    const { client } = openClient(makeFabric);
    const stateWriter = new RemovalGuard();
    client.subscribe("a.*", stateWriter);
    const headers = bytesOf("NATS/1.0\r\nA: b\r\n\r\n");
    expect(client.publish("a.b", "hello", { reply: "r", headers })).toBe(1);
    expect(client.publish("a.c", new Uint8Array(0))).toBe(1);
    expect(client.publish("b", "x")).toBe(0);
    const [first, second] = stateWriter.kept;
    expect(first).toMatchObject({ subject: "a.b", reply: "r", headers, body: bytesOf("hello") });
    expect(second).toMatchObject({ subject: "a.c", reply: "", origin: 0 as never });
    expect(second?.headers).toHaveLength(0);
    expect(second?.body).toHaveLength(0);
  });

  test("a subscriber's own publishes are routed after the messages it is being given", () => {
    const { client } = openClient(makeFabric);
    const order: string[] = [];
    const note = (name: string): Subscriber => ({
      deliver: (message): void => {
        order.push(`${name} ${message.subject}`);
      },
    });
    client.subscribe("a", {
      deliver: (message): void => {
        order.push(`first ${message.subject}`);
        client.publish("b", message.body);
        order.push("published");
      },
    });
    client.subscribe("a", note("second"));
    client.subscribe("b", note("third"));
    client.publish("a", "x");
    expect(order[0]).toBe("first a");
    expect(order[1]).toBe("published");
    expect(order.slice(2).sort()).toEqual(["second a", "third b"]);
    expect(order.at(-1)).toBe("third b");
  });

  test("a disposed subscription is given nothing more", () => {
    const { client, fabric } = openClient(makeFabric);
    const stateWriter = new RemovalGuard();
    const subscription = client.subscribe("a", stateWriter);
    client.publish("a", "1");
    subscription[Symbol.dispose]();
    subscription[Symbol.dispose]();
    expect(client.publish("a", "2")).toBe(0);
    expect(stateWriter.kept).toHaveLength(1);
    expect(fabric.totals().subscriptions).toBe(0);
  });

  test("a subscription disposed while rows wait is given none of them", () => {
    const { client } = openClient(makeFabric);
    const late = new RemovalGuard();
    const other = new RemovalGuard();
    client.subscribe("a", new RemovalGuard(() => subscription[Symbol.dispose]()));
    const subscription = client.subscribe("a", late);
    client.subscribe("b", other);
    client.publish("a", "x");
    client.publish("b", "y");
    expect(late.kept).toHaveLength(0);
    expect(other.subjects).toEqual(["b"]);
  });

  test("each message goes to one member of a queue group", () => {
    const { client } = openClient(makeFabric);
    const members = [new RemovalGuard(), new RemovalGuard()];
    for (const member of members) {
      client.subscribe("a", member, "q");
    }
    for (let count = 0; count < 40; count++) {
      expect(client.publish("a", "x")).toBe(1);
    }
    const counts = members.map((member) => member.kept.length);
    expect((counts[0] ?? 0) + (counts[1] ?? 0)).toBe(40);
    expect(Math.min(...counts)).toBeGreaterThan(0);
  });

  test("a request is answered once, with the first answer", () => {
    const { client, time } = openClient(makeFabric);
    client.subscribe("service", {
      deliver: (message): void => {
        client.publish(message.reply, `${message.bodyText()}!`);
        client.publish(message.reply, "again");
      },
    });
    const answers: (string | null)[] = [];
    client.request("service", "hello", 1000, (reply) => answers.push(reply?.bodyText() ?? null));
    expect(answers).toEqual(["hello!"]);
    time.advance(2000);
    expect(answers).toEqual(["hello!"]);
    expect(time.armedCount).toBe(0);
  });

  test("a request without responders or without a response ends with null", () => {
    const { client, time } = openClient(makeFabric);
    const answers: (string | null)[] = [];
    const onReply = (reply: PassingMessage | null): void => {
      answers.push(reply?.bodyText() ?? null);
    };
    client.request("nobody", "", 1000, onReply);
    expect(answers).toEqual([null]);
    client.subscribe("silent", new RemovalGuard());
    client.request("silent", "", 1000, onReply);
    time.advance(999);
    expect(answers).toHaveLength(1);
    time.advance(1);
    expect(answers).toEqual([null, null]);
  });

  test("a disposed request is not answered", () => {
    const { client, time } = openClient(makeFabric);
    client.subscribe("silent", new RemovalGuard());
    let answers = 0;
    client
      .request("silent", "", 1000, () => {
        answers += 1;
      })
      [Symbol.dispose]();
    time.advance(2000);
    expect(answers).toBe(0);
  });

  test("accounts are isolated from each other", () => {
    const { client, fabric, forwarder } = openClient(makeFabric);
    const other = new InternalClient(forwarder, fabric.openAccount());
    const stateWriter = new RemovalGuard();
    client.subscribe(">", stateWriter);
    other.publish("a", "x");
    expect(stateWriter.kept).toHaveLength(0);
  });
});
