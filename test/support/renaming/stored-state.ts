// Creates replicated state with the words in all of its names, and then advances it in rounds. Each
// round asserts that the state of the earlier ones is complete, and that nothing was repeated.

import { expect } from "bun:test";
import { connectAsync, connect as connectMqtt, type IClientOptions } from "mqtt";
import type { Deployment } from "./deployment.ts";
import { eventually, field, type Probe } from "./probe.ts";

/** The state is also kept as a fixture, whose message IDs must not expire. */
const centuryNanos = 100 * 365 * 86_400e9;

export function mqttLogin(deployment: Deployment, at: number, id: string): IClientOptions {
  const { name, word } = deployment.words;
  const login = { username: `a${name}`, password: `a${name}`, clientId: id + word };
  return { host: "127.0.0.1", port: deployment.port(at, "mqtt"), reconnectPeriod: 0, ...login };
}

export async function createState(deployment: Deployment): Promise<void> {
  const { name, word } = deployment.words;
  const client = await deployment.client(0);
  const transform = { src: `s.${word}.*`, dest: `t${word}.{{wildcard(1)}}` };
  const streams = [
    {
      name: word,
      subjects: [`s.${word}.>`],
      allow_direct: true,
      duplicate_window: centuryNanos,
      placement: { cluster: `hub${name}`, tags: [name] },
      metadata: deployment.hasExtensions ? { "midge.tier.local_age": "1s" } : {},
    },
    { name: `mirror${word}`, mirror: { name: word, filter_subject: `s.${word}.*` } },
    { name: `source${word}`, sources: [{ name: word, subject_transforms: [transform] }] },
    { name: `queue${word}`, subjects: [`q.${word}`], retention: "interest" },
    { name: `drain${word}`, sources: [{ name: `queue${word}` }] },
  ];
  for (const config of streams) {
    await client.api(`STREAM.CREATE.${config.name}`, { ...config, num_replicas: 3 });
  }
  const config = {
    durable_name: word,
    ack_policy: "explicit",
    ack_wait: 3e9,
    filter_subject: `s.*.${word}`,
  };
  await client.api(`CONSUMER.CREATE.${word}.${word}`, { stream_name: word, config });
  const device = await eventually("an MQTT login", () =>
    connectAsync({ ...mqttLogin(deployment, 0, "kept"), clean: false }),
  );
  await device.subscribeAsync(`m/${word}/+`, { qos: 1 });
  await device.publishAsync(`retained/${word}`, word, { qos: 1, retain: true });
  await device.endAsync();
}

/** Rounds are numbered from 1. */
export async function advanceState(
  deployment: Deployment,
  at: number,
  round: number,
): Promise<void> {
  const { word, domain } = deployment.words;
  const client = await deployment.client(at);
  const subject = `s.${word}.${word}`;
  const publish = async (number: number): Promise<unknown> =>
    (
      await client.request(subject, word + number, {
        "Nats-Msg-Id": word + number,
        "Nats-Expected-Stream": word,
      })
    ).json();
  expect(await publish(round)).toMatchObject({ stream: word, domain, seq: round });
  expect(await publish(1)).toMatchObject({ seq: 1, duplicate: true });
  const job = await client.request(
    `$JS.API.CONSUMER.MSG.NEXT.${word}.${word}`,
    '{"batch":1,"expires":2000000000}',
  );
  expect([job.subject, job.string()]).toEqual([subject, word + round]);
  await client.request(job.reply ?? "");
  const first = await client.request(`$JS.API.DIRECT.GET.${word}`, '{"seq":1}');
  expect([first.headers?.get("Nats-Subject"), first.string()]).toEqual([subject, `${word}1`]);
  await expectLast(client, `mirror${word}`, subject, word + round, round);
  await expectLast(client, `source${word}`, `t${word}.${word}`, word + round, round);
  if (deployment.hasExtensions) {
    // Without messages, the source's position survives only in its stored state.
    await client.api(`STREAM.PURGE.source${word}`, { filter: `t${word}.*` });
  }
  await eventually("the list of streams", async () => {
    const list = await client.api("STREAM.LIST", { subject });
    return field(list, "streams.0.config.name") === word;
  });
  await advanceQueue(client, word, round);
  await advanceMqtt(deployment, at, round);
}

/** A source's consumer on an interest stream is durable, and a leftover one would keep messages. */
async function advanceQueue(client: Probe, word: string, round: number): Promise<void> {
  const state = async (key: string): Promise<unknown> =>
    field(await client.api(`STREAM.INFO.queue${word}`), `state.${key}`);
  await eventually("the source's only consumer", async () => (await state("consumer_count")) === 1);
  await client.request(`q.${word}`, word + round, { "Nats-Msg-Id": word + round });
  await expectLast(client, `drain${word}`, `q.${word}`, word + round, round);
  await eventually(
    "the removal of the sourced message",
    async () => (await state("messages")) === 0,
  );
}

async function expectLast(
  client: Probe,
  stream: string,
  subject: string,
  body: string,
  seq: number,
): Promise<void> {
  const message = await eventually(`the copy in ${stream}`, async () => {
    const reply = await client.api(`STREAM.MSG.GET.${stream}`, { last_by_subj: subject });
    return field(reply, "message.data") === Buffer.from(body).toString("base64") && reply;
  });
  expect(message).toMatchObject({ message: { subject, seq } });
}

async function advanceMqtt(deployment: Deployment, at: number, round: number): Promise<void> {
  const { word } = deployment.words;
  const received = new Set<string>();
  const note = (topic: string, payload: Buffer): unknown => received.add(`${topic} ${payload}`);
  const sender = await eventually("an MQTT login", () =>
    connectAsync(mqttLogin(deployment, at, `sender${round}`)),
  );
  sender.on("message", note);
  await sender.subscribeAsync("retained/+");
  await sender.publishAsync(`m/${word}/${word}`, word + round, { qos: 1 });
  const device = connectMqtt({
    ...mqttLogin(deployment, at, "kept"),
    clean: false,
    reconnectPeriod: 200,
    reconnectOnConnackError: true,
  });
  device.on("message", note).on("error", () => undefined);
  try {
    for (const wanted of [`retained/${word} ${word}`, `m/${word}/${word} ${word}${round}`]) {
      await eventually(wanted, () => received.has(wanted));
    }
  } finally {
    await Promise.all([sender.endAsync(), device.endAsync()]);
  }
}
