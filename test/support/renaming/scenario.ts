// Uses every feature that takes a name, over every kind of link, and returns what clients saw. The
// results do not depend on the words, apart from the words themselves.

import { expect } from "bun:test";
import { join } from "node:path";
import { credsAuthenticator, wsconnect } from "@nats-io/transport-node";
import { connectAsync, type IPublishPacket } from "mqtt";
import { runProgram } from "../server-process.ts";
import { signToken, TestOperator } from "../tokens.ts";
import { Deployment, far, hubs, leaf } from "./deployment.ts";
import { eventually, field, headersOf, Probe } from "./probe.ts";
import { advanceState, createState, mqttLogin } from "./stored-state.ts";
import { inAscii, type Words } from "./words.ts";

type Results = Record<string, unknown>;

export async function runScenario(
  words: Words,
  command: readonly string[],
  hasExtensions: boolean,
): Promise<Results> {
  await using deployment = new Deployment(words, command, hasExtensions);
  await Promise.all(hubs.map((at) => deployment.start(at)));
  await Promise.all([far, leaf].map((at) => deployment.start(at)));
  await createState(deployment);
  await advanceState(deployment, 1, 1);
  const results: Results = {};
  const steps = [links, mappings, permissions, operatorMode, streamHeaders, consumers, monitoring];
  for (const step of hasExtensions ? [...steps, oidc, mqtt5, http, commands] : steps) {
    results[step.name] = await step(deployment);
  }
  const logs = deployment.servers.flatMap((server) => server.log().split("\n"));
  expect(
    logs.filter((line) => /pars(?:e|er) error|contains whitespace|Protocol Violation/i.test(line)),
  ).toEqual([]);

  const info = await (await deployment.client(0)).api(`STREAM.INFO.${words.word}`);
  const leader = Number(String(field(info, "cluster.leader")).slice(words.name.length));
  deployment.servers[leader]?.signal("SIGKILL");
  await advanceState(deployment, (leader + 1) % hubs.length, 2);
  await Promise.all(hubs.map((at) => deployment.start(at)));
  await advanceState(deployment, leader, 3);
  return inAscii(results, words);
}

/** Queue groups, imports and the JetStream domain over a route, a gateway and a leaf node link. */
async function links(deployment: Deployment): Promise<unknown> {
  const { word, domain } = deployment.words;
  const importer = await deployment.client(0, "b");
  const imported = importer.collect(`in${word}.>`);
  const results: unknown[] = [];
  for (const at of [1, far, leaf]) {
    const client = await deployment.client(at);
    client.connection.subscribe(`ask.${word}.${word}${at}`, {
      queue: word,
      callback: (_, request) =>
        void request.respond(`${request.subject} ${request.headers?.get("Note")}`),
    });
    results.push(
      (await client.reach(`out.${word}.${word}`, imported)).subject,
      (await importer.request(`call.${word}${at}.${word}`, "", { Note: word })).string(),
    );
  }
  const info = await (await deployment.client(leaf)).request(
    `$JS.${domain}.API.STREAM.INFO.${word}`,
    '{"subjects_filter":">"}',
  );
  return [results, field(info.json(), "state.subjects"), field(info.json(), "cluster.name")];
}

async function mappings(deployment: Deployment): Promise<unknown> {
  const { name, word } = deployment.words;
  const servers = `ws://127.0.0.1:${deployment.port(0, "websocket")}`;
  const sender = new Probe(
    await wsconnect({ servers, user: `a${name}`, pass: `a${name}`, reconnect: false }),
  );
  const results: string[] = [];
  for (const at of [1, far, leaf]) {
    const received = (await deployment.client(at)).collect("to.>");
    for (const subject of [
      `fixed.${word}`,
      `split.${word}-${word}`,
      `cut.é${word}`,
      "partition.münchen",
    ]) {
      results.push((await sender.reach(subject, received)).subject);
    }
  }
  await sender.connection.close();
  return results;
}

/** Returns the subjects that get from one client to the other. */
async function passing(word: string, from: Probe, to: Probe, denied = "no"): Promise<string[]> {
  const received = to.collect(`open.${word}.*`);
  const others = to.collect("open.other.*");
  await from.reach(`open.${word}.yes`, received);
  for (const end of [`${word}.${denied}`, `other.${word}`]) {
    from.connection.publish(`open.${end}`);
  }
  await from.reach(`open.${word}.yes`, received);
  expect(received.map(({ subject }) => subject)).not.toContain(`open.${word}.${denied}`);
  return [...new Set([...received, ...others].map(({ subject }) => subject))];
}

async function restricted(word: string, user: Probe, other: Probe): Promise<unknown> {
  const both = [await passing(word, user, other), await passing(word, other, user)];
  expect(both[0]).not.toContain(`open.other.${word}`);
  return both;
}

function jwtPermissions(word: string): Results {
  const lists = { allow: [`open.${word}.>`], deny: [`open.${word}.no`] };
  return { pub: lists, sub: lists, subs: -1, data: -1, payload: -1 };
}

async function permissions(deployment: Deployment): Promise<unknown> {
  const {
    words: { name, word },
    calloutIssuer,
  } = deployment;
  const service = await deployment.client(far, "c");
  const logins: unknown[] = [];
  service.connection.subscribe("$SYS.REQ.USER.AUTH", {
    callback: (_, request) => {
      const { nats } = JSON.parse(
        Buffer.from(request.string().split(".")[1] ?? "", "base64url").toString(),
      );
      logins.push(nats.connect_opts.user, nats.connect_opts.pass, nats.server_id.name);
      const subject = nats.user_nkey;
      const jwt = signToken(calloutIssuer, {
        kind: "user",
        subject,
        nats: jwtPermissions(word),
        more: { aud: `A${name}`, name },
      });
      request.respond(
        signToken(calloutIssuer, {
          kind: "authorization_response",
          subject,
          nats: { jwt },
          more: { aud: nats.server_id.id },
        }),
      );
    },
  });
  await service.connection.flush();
  const [hub, edge] = [await deployment.client(1), await deployment.client(leaf)];
  return {
    leaf: [await passing(word, edge, hub, "up"), await passing(word, hub, edge, "down")],
    configured: await restricted(word, await deployment.client(0, "p"), hub),
    callout: await restricted(word, await deployment.client(far, "x"), hub),
    logins,
  };
}

/** Uses a cluster of its own, because operator mode excludes configured accounts. */
async function operatorMode({ words, command }: Deployment): Promise<unknown> {
  const { name, word } = words;
  const operator = new TestOperator();
  const [exporter, importer] = [operator.account(name), operator.account(word)];
  const shared = { name: word, type: "stream", subject: `out.${word}.*` };
  const accounts = operator.config({
    [exporter.id]: exporter.token({
      exports: [shared],
      mappings: { [word]: [{ subject: `out.${word}.${word}` }] },
    }),
    [importer.id]: importer.token({
      imports: [{ ...shared, account: exporter.id, local_subject: `in.$1.${word}` }],
    }),
  });
  await using pair = new Deployment(words, command, false);
  await Promise.all(
    [0, 1].map((at) =>
      pair.start(at, command, `${accounts}\n${pair.clusterBlock(name, at, [0, 1])}`),
    ),
  );
  const login = (at: number, credentials: Uint8Array): Promise<Probe> =>
    pair.client(at, { authenticator: credsAuthenticator(credentials) });
  const sender = await login(0, exporter.credentials());
  const received = (await login(1, importer.credentials())).collect("in.>");
  const user = await login(1, exporter.credentials(jwtPermissions(word)));
  return [(await sender.reach(word, received)).subject, await restricted(word, user, sender)];
}

async function streamHeaders(deployment: Deployment): Promise<unknown> {
  const { word } = deployment.words;
  const client = await deployment.client(2);
  const [stream, key] = [`h${word}`, `h.${word}.${word}`];
  const copies = client.collect(`again.${word}.>`);
  await client.api(`STREAM.CREATE.${stream}`, {
    name: stream,
    subjects: [`h.${word}.>`],
    num_replicas: 3,
    allow_direct: true,
    allow_atomic: true,
    allow_msg_schedules: true,
    republish: { src: `h.${word}.>`, dest: `again.${word}.>` },
  });
  await client.api(`STREAM.CREATE.n${word}`, {
    name: `n${word}`,
    subjects: [`n.${word}`],
    allow_msg_counter: true,
  });
  await client.api("STREAM.CREATE.sum", {
    name: "sum",
    sources: [{ name: `n${word}` }],
    allow_msg_counter: true,
    allow_direct: true,
  });
  const acks = [
    await client.request(key, "", {
      "Nats-Batch-Id": word,
      "Nats-Batch-Sequence": "1",
      "Nats-Batch-Commit": "1",
    }),
    await client.request(`${key}.next`, "", {
      "Nats-Expected-Last-Subject-Sequence": "1",
      "Nats-Expected-Last-Subject-Sequence-Subject": key,
    }),
    await client.request(`${key}.at`, "", {
      "Nats-Schedule": "@at 2020-01-01T00:00:00Z",
      "Nats-Schedule-Target": `${key}.due`,
    }),
    await client.request(`n.${word}`, "", { "Nats-Incr": "+2" }),
  ];
  const messages = [
    await eventually("the republished copy", () => copies[0]),
    await client.request(`$JS.API.DIRECT.GET.${stream}.${key}.due`),
    await client.request(`$JS.API.DIRECT.GET.${stream}`, `{"seq":1,"next_by_subj":"h.*.${word}"}`),
    await client.request(`$JS.API.DIRECT.GET.${stream}`, `{"multi_last":["${key}"]}`),
    await client.request(`$JS.API.DIRECT.GET.sum.n.${word}`),
  ];
  const keys = ["Nats-Stream", "Nats-Subject", "Nats-Scheduler", "Nats-Counter-Sources"];
  return [
    acks.map((ack) => ack.json()),
    copies[0]?.subject,
    messages.map(({ headers }) => keys.map((one) => headers?.get(one))),
  ];
}

async function consumers(deployment: Deployment): Promise<unknown> {
  const { word } = deployment.words;
  const client = await deployment.client(1);
  const advisories = client.collect("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>");
  const pushed = (await deployment.client(far)).collect(`push.${word}`, word);
  await client.reach(`push.${word}`, pushed);
  const config = {
    durable_name: `push${word}`,
    deliver_subject: `push.${word}`,
    deliver_group: word,
    ack_policy: "explicit",
    filter_subjects: [`s.${word}.${word}`, `s.${word}.other`],
    metadata: { [word]: word },
  };
  const info = await client.api(`CONSUMER.CREATE.${word}.push${word}`, {
    stream_name: word,
    config,
  });
  const delivery = await eventually("a delivery", () => pushed.find(({ reply }) => reply));
  delivery.respond(`+TERM ${word}`);
  const advisory = await eventually("the advisory", () => advisories[0]);
  return [
    field(info, `config.metadata.${word}`),
    delivery.subject,
    advisory.subject,
    ["stream", "consumer", "reason", "domain"].map((key) => field(advisory.json(), key)),
    field(await client.api(`CONSUMER.NAMES.${word}`), "consumers"),
  ];
}

async function monitoring(deployment: Deployment): Promise<unknown> {
  const { name, word } = deployment.words;
  const system = await deployment.client(0, "s");
  const events = system.collect(`$SYS.ACCOUNT.A${name}.CONNECT`);
  await system.connection.flush();
  const client = await deployment.client(0);
  client.collect(`listed.${word}`, word);
  const traces = client.collect(`trace.${word}`);
  client.connection.publish(`listed.${word}`, "", {
    headers: headersOf({ "Nats-Trace-Dest": `trace.${word}` }),
  });
  const trace = (await eventually("the trace", () => traces[0])).json();
  const event = (await eventually("the event", () => events[0])).json();
  const subsz = await deployment.servers[0]?.page(`/subsz?subs=1&acc=A${name}&test=listed.${word}`);
  const account = (
    await system.request(`$SYS.REQ.ACCOUNT.A${name}.INFO`, `{"server_name":"${name}1"}`)
  ).json();
  return [
    ["server.name", "events.0.acc", "events.0.subj", "events.1.queue"].map((path) =>
      field(trace, path),
    ),
    ["client.user", "client.name"].map((path) => field(event, path)),
    ["account", "subject", "qgroup"].map((key) => field(subsz, `subscriptions_list.0.${key}`)),
    ["server.cluster", "server.domain", "data.account_name"].map((path) => field(account, path)),
  ];
}

async function oidc(deployment: Deployment): Promise<unknown> {
  const { name, word } = deployment.words;
  const token = deployment.issuer.token({ sub: word, groups: [name] });
  return await restricted(word, await deployment.client(0, { token }), await deployment.client(1));
}

async function mqtt5(deployment: Deployment): Promise<unknown> {
  const { word } = deployment.words;
  const receiver = await connectAsync({
    ...mqttLogin(deployment, 0, "shared"),
    protocolVersion: 5,
  });
  const sender = await connectAsync({ ...mqttLogin(deployment, 1, "five"), protocolVersion: 5 });
  const packets: IPublishPacket[] = [];
  receiver.on("message", (_topic, _payload, one) => packets.push(one));
  await receiver.subscribeAsync(`$share/${word}/five/${word}/#`, { qos: 1 });
  const properties = {
    responseTopic: word,
    contentType: word,
    correlationData: Buffer.from("c3ff80c3bc", "hex"),
    userProperties: { [word]: word, plain: word.repeat(20) },
  };
  const packet = await eventually("a shared delivery", async () => {
    await sender.publishAsync(`five/${word}/${word}`, word, { qos: 1, properties });
    return packets[0];
  });
  await Promise.all([sender.endAsync(), receiver.endAsync()]);
  expect(packet.properties).toMatchObject(properties);
  return packet.topic;
}

async function http(deployment: Deployment): Promise<unknown> {
  const { name, word } = deployment.words;
  const headers = {
    authorization: `Basic ${Buffer.from(`a${name}:a${name}`).toString("base64")}`,
    "NatsH-Note": Buffer.from(word).toString("latin1"),
  };
  const post = async (path: string): Promise<string> => {
    const response = await fetch(`http://127.0.0.1:${deployment.port(2, "http")}/v1/${path}`, {
      method: "POST",
      headers,
      body: word,
    });
    expect(response.ok).toBe(true);
    return response.text();
  };
  return [
    await post(`nats/subjects/ask.${word}.${word}${leaf}`),
    await post(`streams/h${word}/messages/h.${word}.http`),
  ];
}

/** Creates a dead letter with a consumer that keeps the order per key, and runs the commands. */
async function commands(deployment: Deployment): Promise<unknown> {
  const { word } = deployment.words;
  const client = await deployment.client(0);
  await client.api(`STREAM.CREATE.dead${word}`, {
    name: `dead${word}`,
    subjects: [`dead.${word}`],
    allow_direct: true,
  });
  const metadata = { "midge.dead_letter.subject": `dead.${word}`, "midge.order.key": "subject" };
  await client.api(`CONSUMER.CREATE.${word}.failing${word}`, {
    stream_name: word,
    config: { durable_name: `failing${word}`, ack_policy: "explicit", max_deliver: 1, metadata },
  });
  (await client.request(`$JS.API.CONSUMER.MSG.NEXT.${word}.failing${word}`)).respond("-NAK");
  const letter = await client.request(`$JS.API.DIRECT.GET.dead${word}.dead.${word}`);
  const run = async (...flags: string[]): Promise<unknown> => {
    const { code, stdout, stderr } = await runProgram(
      [...flags, "-s", deployment.url(0)],
      deployment.directory,
      60_000,
    );
    expect(code, stdout + stderr).toBe(0);
    return stdout.split(/\s+/).filter((part) => part.includes(word));
  };
  const record = join(deployment.directory, "record");
  return [
    letter.headers?.keys().map((key) => letter.headers?.get(key).includes(word)),
    await run("dead-letters", "list", `dead${word}`),
    await run("tier", "upload", word),
    await run("tier", "list"),
    await run("verify", "record", record),
    await run("verify", "compare", record),
  ];
}
