// Valid use of a stream from its creation to its deletion, with as many kinds of request, field and
// header as is practical. Replies are not checked, because any request may have been damaged on its
// way.

import type { SimulatedClient } from "../../simulation/host/simulated-client.ts";
import type { World } from "./world.ts";

type Request = readonly [subject: string, body?: object | string, headers?: string];

const second = 1e9;
const time = "2026-11-22T23:33:20Z";

export async function useStream(
  world: World,
  client: SimulatedClient,
  name: string,
  replicas: number,
): Promise<void> {
  const acks = ['-NAK {"delay":1000000}', "+TERM reason", '+NXT {"batch":1}', "+WPI", "+ACK"];
  using _acknowledging = client.subscribe(`deliver.${name}`, ({ reply }) => {
    if (reply !== "") {
      client.publish(reply, world.random.pick(acks));
    }
  });
  const requests = [
    ...setUp(world, name, replicas),
    ...publishes(name),
    ...reads(name),
    ...administration(name, replicas),
  ];
  for (const [subject, body = "", headers = ""] of requests) {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    if (subject.includes("MSG.NEXT")) {
      client.publish(subject, text, `deliver.${name}`);
    } else {
      await world.settled(client.request(subject, text, headers, 500));
    }
  }
}

function streamConfig(name: string, replicas: number): object {
  return {
    name,
    subjects: [`${name}.>`],
    num_replicas: replicas,
    max_msgs: 100,
    max_bytes: 1_000_000,
    max_age: 600 * second,
    max_msgs_per_subject: 10,
    duplicate_window: second,
    metadata: { a: "b" },
    republish: { src: `${name}.a`, dest: `again.${name}` },
    subject_transform: { src: `${name}.t.*`, dest: `${name}.u.{{wildcard(1)}}` },
    consumer_limits: { max_ack_pending: 1000 },
    allow_direct: true,
    allow_rollup_hdrs: true,
    allow_msg_ttl: true,
    allow_atomic: true,
    allow_msg_schedules: true,
  };
}

function setUp({ random }: World, name: string, replicas: number): readonly Request[] {
  const consumer = {
    ack_policy: "explicit",
    ack_wait: second,
    max_deliver: 3,
    backoff: [second, 2 * second],
    filter_subjects: [`${name}.a`, `${name}.b`],
    sample_freq: "100%",
    inactive_threshold: 60 * second,
  };
  const origin = { name, opt_start_seq: 1, subject_transforms: [{ src: `${name}.a`, dest: "x" }] };
  const copy = random.isOne(2) ? { mirror: origin } : { sources: [origin] };
  const push = { deliver_subject: `deliver.${name}`, idle_heartbeat: second, flow_control: true };
  const pull = { priority_groups: ["g"], priority_policy: "overflow", max_waiting: 10 };
  const storage = random.pick(["file", "memory"]);
  const counter = { name: `${name}N`, subjects: [`count.${name}`], allow_msg_counter: true };
  return [
    [`$JS.API.STREAM.CREATE.${name}`, streamConfig(name, replicas)],
    [`$JS.API.STREAM.CREATE.${name}C`, { name: `${name}C`, storage, ...copy }],
    [`$JS.API.STREAM.CREATE.${name}N`, { ...counter, storage }],
    ...Object.entries({ push, pull }).map(
      ([kind, config]): Request => [
        `$JS.API.CONSUMER.CREATE.${name}.${kind}`,
        { stream_name: name, config: { durable_name: kind, ...consumer, ...config } },
      ],
    ),
  ];
}

function publishes(name: string): readonly Request[] {
  const headers = [
    "Nats-Msg-Id: 1\r\nNats-Expected-Last-Sequence: 0\r\n",
    "Nats-TTL: 1s\r\nNats-Expected-Last-Subject-Sequence: 1\r\n",
    "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1\r\n",
    "Nats-Trace-Dest: trace\r\nNats-Trace-Only: false\r\nAccept-Encoding: gzip\r\n",
    'Nats-Request-Info: {"acc":"A","rtt":1,"alts":["B"]}\r\n',
  ];
  const schedule = `Nats-Schedule-Target: ${name}.b\r\nNats-Schedule-TTL: 1s\r\n`;
  const sources = 'Nats-Counter-Sources: {"S":{"a":"1"}}\r\n';
  return [
    ...headers.map((lines): Request => [`${name}.a`, { a: 1 }, lines]),
    [`${name}.t.1`, "x", "Nats-Rollup: sub\r\n"],
    [`${name}.s1`, "x", `Nats-Schedule: @every 1s\r\n${schedule}`],
    [
      `${name}.s2`,
      "x",
      `Nats-Schedule: 0 * * * * *\r\nNats-Schedule-Time-Zone: UTC\r\n${schedule}`,
    ],
    [`count.${name}`, "", "Nats-Incr: +1\r\n"],
    [`count.${name}`, "", `Nats-Incr: -1\r\n${sources}`],
  ];
}

function reads(name: string): readonly Request[] {
  const next = { batch: 2, max_bytes: 9999, expires: second, idle_heartbeat: second / 4 };
  return [
    [`$JS.API.CONSUMER.MSG.NEXT.${name}.pull`, { ...next, group: "g", min_pending: 1 }],
    [`$JS.API.DIRECT.GET.${name}`, { seq: 1, next_by_subj: `${name}.>`, batch: 3, max_bytes: 999 }],
    [`$JS.API.DIRECT.GET.${name}`, { multi_last: [`${name}.*`], up_to_time: time }],
    [`$JS.API.STREAM.MSG.GET.${name}`, { start_time: time, next_by_subj: `${name}.a` }],
    [`$JS.API.STREAM.INFO.${name}`, { subjects_filter: ">", offset: 0, deleted_details: true }],
    [`$JS.API.CONSUMER.INFO.${name}.pull`, "", "Nats-Required-Api-Level: 1\r\n"],
    [`$JS.API.CONSUMER.LIST.${name}`, { offset: 0 }],
    ["$JS.API.STREAM.LIST", { offset: 0, subject: `${name}.a` }],
    ["$JS.API.STREAM.NAMES", { offset: 0, subject: ">" }],
    ["$JS.API.INFO", {}],
  ];
}

function administration(name: string, replicas: number): readonly Request[] {
  const state = { messages: 1, bytes: 1, first_seq: 1, last_seq: 1, first_ts: time };
  return [
    [`$JS.API.CONSUMER.PAUSE.${name}.push`, { pause_until: time }],
    [`$JS.API.CONSUMER.UNPIN.${name}.pull`, { group: "g" }],
    [`$JS.API.CONSUMER.RESET.${name}.pull`, { seq: 2 }],
    [`$JS.API.STREAM.UPDATE.${name}`, { ...streamConfig(name, replicas), max_msgs: 5 }],
    [`$JS.API.STREAM.SNAPSHOT.${name}`, { deliver_subject: `deliver.${name}`, chunk_size: 1024 }],
    [`$JS.API.STREAM.RESTORE.${name}R`, { config: { name: `${name}R` }, state }],
    [`$JS.API.STREAM.MSG.DELETE.${name}`, { seq: 2, no_erase: true }],
    [`$JS.API.STREAM.PURGE.${name}`, { filter: `${name}.a`, keep: 1 }],
    [`$JS.API.STREAM.LEADER.STEPDOWN.${name}`, { placement: { preferred: "s1", tags: ["a"] } }],
    [`$JS.API.STREAM.PEER.REMOVE.${name}`, { peer: "none" }],
    ...["C", "N", ""].map((suffix): Request => [`$JS.API.STREAM.DELETE.${name}${suffix}`]),
  ];
}
