import { expect, test } from "bun:test";
import { maxSocketBufferBytes, ObjectUploads } from "../../../../src/broker/rate/object-uploads.ts";

test("input is as old as the first pause that the socket buffers reach back to", () => {
  const uploads = new ObjectUploads();
  expect(uploads.sentAtMillis(0, 500, false)).toBe(500);
  for (const second of [1, 2, 3]) {
    uploads.onPaused(second * 1_000_000, second * 1000);
    uploads.onResumed(second * 1000 + 990);
  }
  expect(uploads.sentAtMillis(3_000_000, 4000, true)).toBe(1000);
  expect(uploads.sentAtMillis(1_500_000 + maxSocketBufferBytes, 5000, true)).toBe(2000);
  // The backlog has run empty while the socket was read.
  expect(uploads.sentAtMillis(1_500_000 + maxSocketBufferBytes, 5000, false)).toBe(5000);
});
