import { expect, test } from "bun:test";
import { matchesHostName } from "../../../src/formats/alternative-names.ts";

test.each([
  ["*.nats-headless", "nats-0.nats-headless", true],
  ["*.my_net.test", "hub_1.my_net.test", true],
  ["HUB.Example.test", "hub.example.TEST.", true],
  ["*.example.test", "example.test", false],
  ["*.example.test", "a.b.example.test", false],
  ["*.example.test", ".example.test", false],
  ["h*.example.test", "hub.example.test", false],
  ["a.*.test", "a.b.test", false],
  ["*", "localhost", false],
  ["", "", false],
])("the DNS name %p matches the host %p: %p", (name, host, expected) => {
  expect(matchesHostName(name, host)).toBe(expected);
});
