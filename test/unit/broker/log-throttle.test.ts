import { expect, test } from "bun:test";
import { LogThrottle } from "../../../src/broker/log-throttle.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";

test("each distinct message is logged at most once a second", () => {
  const time = new SimulatedTime();
  const throttle = new LogThrottle(time);
  expect(throttle.allows("a")).toBeTrue();
  expect(throttle.allows("a")).toBeFalse();
  expect(throttle.allows("b")).toBeTrue();
  time.advance(999);
  expect(throttle.allows("a")).toBeFalse();
  time.advance(1);
  expect(throttle.allows("a")).toBeTrue();
});
