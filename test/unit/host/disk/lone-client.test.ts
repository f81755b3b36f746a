import { expect, test } from "bun:test";
import { LoneClient } from "../../../../src/host/disk/lone-client.ts";

const [publisher, other] = [{}, {}];

class Stage {
  readonly lone: LoneClient = new LoneClient();
  now = 0;

  constructor() {
    this.lone.isEnabled = true;
    this.publish();
    this.now += 1000;
  }

  /**
   * One publish and its sync, which takes `millis`. Returns whether the sync ran on the main
   * thread.
   */
  publish(millis = 0.3, bytes = 1024): boolean {
    this.lone.onRead(publisher, bytes);
    const isBlocking = this.lone.onSyncStarted(this.now);
    this.now += millis;
    this.lone.onSyncEnded(this.now, millis);
    return isBlocking;
  }

  /** Returns how many of `count` publishes were synced on the main thread. */
  blocking(count: number, millisOf: (index: number) => number): number {
    return Array.from({ length: count }, (_, index) => this.publish(millisOf(index))).filter(
      Boolean,
    ).length;
  }
}

test("a lone publisher's syncs run on the main thread, if that is enabled", () => {
  const stage = new Stage();
  expect(stage.blocking(100, () => 0.3)).toBe(100);
  stage.lone.isEnabled = false;
  expect(stage.publish()).toBe(false);
});

test("no sync runs on the main thread while another client pings twice a second", () => {
  const stage = new Stage();
  for (let ping = 0; ping < 10; ping++) {
    stage.lone.onRead(other, 6);
    expect(stage.blocking(500, () => 1)).toBe(0);
  }
  stage.now += 1000;
  expect(stage.publish()).toBe(true);
});

test("a client that pipelines, or sends traffic that needs no sync, is not alone", () => {
  expect(new Stage().publish(0.3, 64 * 1024)).toBe(false);
  const stage = new Stage();
  for (let request = 0; request < 10; request++) {
    stage.lone.onRead(publisher, 100);
  }
  expect([stage.publish(), stage.publish()]).toEqual([false, false]);
});

test("background work, and a sync beside another one, stay off the main thread", () => {
  const stage = new Stage();
  expect(stage.lone.onSyncStarted(stage.now)).toBe(false);
  expect(stage.publish()).toBe(false);
});

test("a disk that becomes slow blocks the main thread once, until it is fast again", () => {
  const stage = new Stage();
  expect(stage.blocking(1000, () => 20)).toBe(1);
  stage.blocking(30, () => 0.3);
  expect(stage.publish()).toBe(true);
});

test("a disk that keeps stalling between fast syncs blocks the main thread only in the first stall", () => {
  const stage = new Stage();
  expect(stage.publish(2000)).toBe(true);
  expect(stage.blocking(500_000, (index) => (index % 100_000 === 0 ? 2000 : 1))).toBe(0);
  stage.now += 600_000;
  expect(stage.publish()).toBe(true);
});
