import { expect, test } from "bun:test";
import type { SubscriptionHandlers } from "../../../src/client/client-connection.ts";
import { LiveSubscriptions } from "../../../src/dashboard/session/live-subscriptions.ts";

class Stage {
  readonly subscribers: Set<SubscriptionHandlers> = new Set();
  readonly timers: Set<() => void> = new Set();
  readonly live: LiveSubscriptions = new LiveSubscriptions(
    {
      subscribe: (_subject, handlers) => ({
        ...register(this.subscribers, handlers),
        limitTo: () => undefined,
      }),
    },
    { after: (_millis, run) => register(this.timers, run) },
  );

  publish(count: number, bytes: number): void {
    const message = { subject: "a", sid: "", reply: "", header: new Uint8Array(0) };
    for (let sent = 0; sent < count; sent++) {
      for (const { onMessage } of this.subscribers) {
        onMessage({ kind: "message", ...message, payload: new Uint8Array(bytes) });
      }
    }
  }

  poll(subject = "a", id = 1): string {
    const batch = this.live.poll(id, subject);
    return batch.ok
      ? `${batch.value.messages.length}${batch.value.isFull ? " full" : ""}`
      : batch.refusal;
  }
}

function register<Item>(set: Set<Item>, item: Item): Disposable {
  set.add(item);
  return { [Symbol.dispose]: () => void set.delete(item) };
}

test.each([
  [1, "200 full"],
  [600_000, "2 full"],
])("a buffer full of %d-byte messages unsubscribes until the next poll", (bytes, batch) => {
  const stage = new Stage();
  expect(stage.poll()).toBe("0");
  stage.publish(1000, bytes);
  expect(stage.subscribers.size).toBe(0);
  expect(stage.poll()).toBe(batch);
  stage.publish(1, 1);
  expect(stage.poll()).toBe("1");
});

test("a subscription that is not polled ends", () => {
  const stage = new Stage();
  stage.poll();
  stage.poll();
  expect(stage.timers.size).toBe(1);
  for (const expire of stage.timers) {
    expire();
  }
  expect(stage.subscribers.size).toBe(0);
});

test("invalid subjects, denied subjects and a fifth subscription are rejected", () => {
  const stage = new Stage();
  for (const subject of ["a b", "a..b", ">.a", "a\r\nPUB x 0", "a".repeat(5000)]) {
    expect(stage.poll(subject)).toBe("invalid subject");
  }
  stage.poll();
  [...stage.subscribers][0]?.onError("denied");
  expect(stage.poll()).toBe("denied");
  expect([1, 2, 3, 4, 5].map((id) => stage.poll("a", id)).at(-1)).toContain("too many");
  stage.live[Symbol.dispose]();
  expect(stage.subscribers.size + stage.timers.size).toBe(0);
});
