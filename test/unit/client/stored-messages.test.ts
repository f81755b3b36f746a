import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { utf8Text } from "../../../src/base/bytes.ts";
import { accepted } from "../../../src/base/result.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import type { Request } from "../../../src/client/client-connection.ts";
import { defaultQuery, StoredMessages } from "../../../src/client/stored-messages.ts";

const plain = { ...defaultQuery, stream: "S", count: 5 };

/**
 * A fake JetStream API for a stream with these sequences. Like an earlier release, it ignores the
 * search header.
 */
function apiOf(sequences: readonly number[], data = ""): { reads: number; request: typeof answer } {
  const api = { reads: 0, request: answer };
  function answer({
    payload,
    headers,
  }: Request): Promise<ReturnType<typeof accepted<readonly object[]>>> {
    api.reads += headers === undefined ? 1 : 0;
    const { seq: from } = JSON.parse(utf8Text(payload)) as { seq: number };
    const seq = sequences.find((one) => one >= from);
    const body =
      seq === undefined
        ? { error: { err_code: 10_037, description: "no message found" } }
        : { message: { seq, subject: "a", time: "", data } };
    return Promise.resolve(accepted([{ payload: utf8Bytes(JSON.stringify(body)) }]));
  }
  return api;
}

type Client = ConstructorParameters<typeof StoredMessages>[0];

async function read(api: object, wanted: Partial<typeof plain>): Promise<readonly number[]> {
  const clock = { monotonicMillis: () => 0 };
  const found = await new StoredMessages(api as Client, clock, { ...plain, ...wanted }).read();
  return found.ok ? found.value.map(({ seq }) => seq) : [];
}

describe("stored messages", () => {
  test("are the latest ones below a sequence, skipping removed messages", async () => {
    await fc.assert(
      fc.property(
        fc.uniqueArray(fc.integer({ min: 1, max: 300 }), { maxLength: 60 }),
        fc.integer({ min: 1, max: 310 }),
        async (some, before) => {
          const sequences = some.toSorted((one, other) => one - other);
          const latest = sequences.filter((seq) => seq < before).slice(-5);
          expect(await read(apiOf(sequences), { before })).toEqual(latest.toReversed());
        },
      ),
      { seed: 22, numRuns: 200 },
    );
  });

  test("are read by their sequences", async () => {
    expect(await read(apiOf([1, 2, 3, 4]), { sequences: [4, 2, 9] })).toEqual([4, 2]);
  });

  test("cost one request each when they are close together, and few across a wide gap", async () => {
    const dense = Array.from({ length: 100_000 }, (_, index) => index + 1);
    const near = apiOf(dense);
    expect(await read(near, { before: 100_001 })).toEqual([
      100_000, 99_999, 99_998, 99_997, 99_996,
    ]);
    expect(near.reads).toBe(5);
    const far = apiOf(dense);
    expect(await read(far, { before: 5_000_000 })).toEqual([
      100_000, 99_999, 99_998, 99_997, 99_996,
    ]);
    expect(far.reads).toBeLessThan(60);
  });

  test("say whether a limit has ended the listing early", async () => {
    const sparse = Array.from({ length: 50 }, (_, index) => 1 + index * 10_000);
    const isPartial = async (count: number): Promise<boolean> => {
      const api = apiOf(sparse) as object as Client;
      const wanted = { ...plain, before: 500_000, count };
      const messages = new StoredMessages(api, { monotonicMillis: () => 0 }, wanted);
      await messages.read();
      return messages.hasReachedLimit;
    };
    expect(await isPartial(5)).toBe(false);
    expect(await isPartial(50)).toBe(true);
  });

  test("are truncated when long, and report their full length", async () => {
    const clock = { monotonicMillis: () => 0 };
    const data = "AAAA".repeat(100_000);
    const wanted = { ...plain, from: 1, count: 1 };
    const messages = async (isWhole: boolean): Promise<unknown> => {
      const api = apiOf([1], data) as object as Client;
      const found = await new StoredMessages(api, clock, { ...wanted, isWhole }).read();
      return found.ok ? found.value[0] : null;
    };
    expect(await messages(false)).toMatchObject({ size: 300_000, isTruncated: true });
    expect(await messages(true)).toMatchObject({ size: 300_000, isTruncated: false, data });
  });
});

describe("a search", () => {
  const base64 = (text: string): string => utf8Bytes(text).toBase64();
  const stored = [
    { data: "first", hdrs: "NATS/1.0\r\nRegion: Europe\r\n\r\n" },
    { data: `${"x".repeat(100_000)} Größe`, hdrs: "" },
    { data: "Region: Europe", hdrs: "NATS/1.0\r\nRegions: Europe\r\n\r\n" },
    { data: "größer", hdrs: "NATS/1.0\r\nRegion: Asia\r\nRegion: a:b\r\n\r\n" },
  ].map(({ data, hdrs }, at) => ({
    seq: at + 1,
    time: `2026-01-01T00:00:0${at + 1}Z`,
    data: base64(data),
    hdrs: base64(hdrs),
  }));
  const api = {
    request: ({ payload }: Request) => {
      const message = stored[(JSON.parse(utf8Text(payload)) as { seq: number }).seq - 1];
      const body = message === undefined ? { error: { err_code: 10_037 } } : { message };
      return Promise.resolve(accepted([{ payload: utf8Bytes(JSON.stringify(body)) }]));
    },
  };

  test.each([
    [{ text: "GRÖßE" }, [2, 4]],
    [{ text: "größe", before: 5 }, [4, 2]],
    [{ header: "region" }, [1, 4]],
    [{ header: "Region: euro" }, [1]],
    [{ header: "Region:a:b" }, [4]],
    [{ header: "Region", text: "first" }, [1]],
    [{ until: "2026-01-01T00:00:03Z" }, [1, 2, 3]],
  ])("for %j finds %j", async (wanted, sequences) => {
    expect(await read(api, wanted)).toEqual(sequences);
  });

  test("that finds nothing ends after a limited time or number of messages, and reports its position", async () => {
    const many = apiOf(Array.from({ length: 5000 }, (_, index) => index + 1));
    for (const [millisPerRead, searched] of [
      [0, 1000],
      [100, 5],
    ] as const) {
      const clock = { monotonicMillis: () => many.reads * millisPerRead };
      const wanted = { ...plain, before: 5001, text: "absent" };
      const search = new StoredMessages(many as object as Client, clock, wanted);
      expect(await search.read()).toEqual(accepted([]));
      expect(search.hasReachedLimit).toBe(true);
      expect(search.progress).toEqual({ searched, lastSearched: 5001 - searched });
    }
  });
});
