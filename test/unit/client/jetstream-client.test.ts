import { expect, test } from "bun:test";
import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { requestApi } from "../../../src/client/api-request.ts";
import { ClientConnection, timeoutError } from "../../../src/client/client-connection.ts";
import { JetStreamClient, type RetryPolicy } from "../../../src/client/jetstream-client.ts";
import { Simulation } from "../../simulation/host/simulation.ts";

/** Returns what the server sends in response to a request. */
type Respond = (inbox: string, millis: number) => string;

const message = (inbox: string, json: string): string =>
  `MSG ${inbox} 1 ${json.length}\r\n${json}\r\n`;
const success: Respond = (inbox) => message(inbox, "{}");
const silence: Respond = () => "";
const error =
  (code: number): Respond =>
  (inbox) =>
    message(inbox, `{"error":{"err_code":${code},"description":"error ${code}"}}`);
const until =
  (endMillis: number, before: Respond, after: Respond): Respond =>
  (inbox, millis) =>
    (millis < endMillis ? before : after)(inbox, millis);

/** Returns the outcome and the whole seconds of each of `count` consecutive requests. */
async function outcomes(
  policy: Omit<RetryPolicy, "host">,
  respond: Respond,
  count = 1,
): Promise<readonly string[]> {
  const simulation = new Simulation(1);
  const host = simulation.machine("10.0.0.1").begin();
  const now = (): number => host.clock.monotonicMillis();
  const startMillis = now();
  const connection = new ClientConnection(
    host,
    ({ data }) => ({
      send: (bytes) => {
        const [verb, , inbox = ""] = utf8Text(bytes).split(" ");
        if (verb === "PUB") {
          host.timers.after(1, () => data(utf8Bytes(respond(inbox, now() - startMillis))));
        }
      },
      end: () => undefined,
    }),
    () => undefined,
  );
  const client = new JetStreamClient({
    send: (request) => requestApi(connection, request),
    prefix: "$JS.API",
    timeoutMillis: 10_000,
    retries: { host, ...policy },
  });
  const results: string[] = [];
  const run = async (): Promise<void> => {
    while (results.length < count) {
      const sentMillis = now();
      const reply = await client.request("INFO");
      const repeated = !reply.ok && reply.refusal.isRepeated ? ", repeated" : "";
      const seconds = Math.floor((now() - sentMillis) / 1000);
      results.push(`${reply.ok ? "ok" : reply.refusal.description}${repeated}: ${seconds} s`);
    }
  };
  void run();
  await simulation.time.until(() => results.length === count);
  return results;
}

test.each([
  ["an election", "resend", until(9000, error(10_008), success), "ok: 9 s"],
  ["an election that drops requests", "resend", until(5000, silence, success), "ok: 6 s"],
  ["an election that drops requests", "repeat", until(9000, silence, success), "ok: 10 s"],
  [
    "silence after an error",
    "wait",
    until(50, error(10_009), until(5000, silence, success)),
    "ok: 10 s",
  ],
  ["a link that denies it", "resend", silence, `${timeoutError}, repeated: 10 s`],
  ["a slow server", "wait", silence, `${timeoutError}: 10 s`],
  ["a refusal", "resend", error(10_039), "error 10039: 0 s"],
  ["its own effect", "resend", until(1000, silence, error(10_043)), "error 10043, repeated: 2 s"],
] as const)(
  "a request that meets %s, with the policy %s",
  async (_, onSilence, respond, result) => {
    expect(await outcomes({ onSilence }, respond)).toEqual([result]);
  },
);

test("a denied request fails at once", async () => {
  const text = 'Permissions Violation for Publish to "$JS.API.INFO"';
  expect(await outcomes({ onSilence: "repeat" }, () => `-ERR '${text}'\r\n`)).toEqual([
    `${text}: 0 s`,
  ]);
});

test.each([
  [false, "error 10008: 0 s"],
  [true, "error 10008, repeated: 30 s"],
])("without a quorum, the second request is repeated too: %p", async (isPerRequest, second) => {
  expect(await outcomes({ onSilence: "resend", isPerRequest }, error(10_008), 2)).toEqual([
    "error 10008, repeated: 30 s",
    second,
  ]);
});
