// Tests the transitions between the states of a connection, and the reason that each state keeps.

import { expect, test } from "bun:test";
import {
  open,
  reasonAfterInput,
  recordedReason,
  toClosed,
  toEnding,
} from "../../../../src/broker/connection/life-cycle.ts";
import { closedReason } from "../../../../src/protocol/closed-reason.ts";

const { clientClosed, kicked, readError, serverShutdown } = closedReason;

test("a connection closes after its input for the reason with which its ending began", () => {
  const ended = toEnding(open, "inputEnded", clientClosed);
  expect(reasonAfterInput(open)).toBeNull();
  expect(reasonAfterInput(toEnding(ended, "socketClosed", readError))).toBe(clientClosed);
  expect(recordedReason(ended, kicked)).toBe(kicked);
});

test("a half-closed connection waits for its peer, and keeps its reason", () => {
  const halfClosed = toEnding(open, "halfClosed", serverShutdown);
  expect(reasonAfterInput(halfClosed)).toBeNull();
  const later = toEnding(halfClosed, "socketClosed", clientClosed);
  expect(recordedReason(later, clientClosed)).toBe(serverShutdown);
});

test("a connection never returns to an earlier state", () => {
  const socketClosed = toEnding(open, "socketClosed", clientClosed);
  expect(() => toEnding(socketClosed, "halfClosed", serverShutdown)).toThrow();
  expect(() => toEnding(toClosed(open), "socketClosed", clientClosed)).toThrow();
  expect(() => toClosed(toClosed(socketClosed))).toThrow();
});
