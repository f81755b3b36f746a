// Reads everything that clients can see of a deployment's streams and consumers, and then how they
// continue.

import { ApiSession, type Json } from "./api-session.ts";
import { users } from "./deployment.ts";
import { publishToOrigin } from "./random-store.ts";

/** Keyed by user, stream and aspect. It changes the streams. */
export async function viewOf(url: string): Promise<Record<string, Json>> {
  const view: Record<string, Json> = {};
  for (const user of users) {
    await using session = await ApiSession.open(url, user);
    const names: string[] = (await session.require("STREAM.NAMES")).streams ?? [];
    for (const name of names) {
      for (const [aspect, value] of Object.entries(await streamView(session, name))) {
        view[`${user} ${name} ${aspect}`] = value;
      }
    }
    if (names.includes("ORIGIN")) {
      await publishToOrigin(session, 1);
      for (const name of ["MIRROR", "SOURCED", "DRAINED"]) {
        const { messages, last_seq } = (await session.require(`STREAM.INFO.${name}`)).state;
        view[`${user} ${name} continues`] = { messages, last_seq };
      }
    }
  }
  return JSON.parse(JSON.stringify(view));
}

async function streamView(session: ApiSession, name: string): Promise<Record<string, Json>> {
  const { config, created, state } = await session.require(`STREAM.INFO.${name}`, {
    subjects_filter: ">",
  });
  const messages: Json[] = [];
  const get = (seq: number): Promise<Json> =>
    session.api(`STREAM.MSG.GET.${name}`, { seq, next_by_subj: ">" });
  for (
    let found = await get(1);
    found.message !== undefined;
    found = await get(found.message.seq + 1)
  ) {
    messages.push(found.message);
  }
  const isInMemory = config.storage === "memory";
  const view: Record<string, Json> = {
    config: settingsOf(config),
    created: isInMemory ? "" : created,
    state: [
      state.messages,
      state.bytes,
      state.messages > 0 ? state.first_seq : "",
      state.last_seq,
      state.subjects,
    ],
    messages: messages.map(
      ({ seq, subject, time, hdrs, data }) =>
        `${seq} ${subject} ${time} ${Bun.hash(`${hdrs} ${data}`)}`,
    ),
  };
  const consumers: string[] = (await session.require(`CONSUMER.NAMES.${name}`)).consumers ?? [];
  for (const consumer of consumers.filter((one) => !/^(mirror|src|JS_)/.test(one))) {
    const info = await session.require(`CONSUMER.INFO.${name}.${consumer}`);
    view[`consumer ${consumer}`] = {
      config: settingsOf(info.config),
      created: isInMemory ? "" : info.created,
      deliveries: info.delivered.consumer_seq,
      unacknowledged: info.num_ack_pending,
      remaining: info.num_pending,
      // The delivery count, the stream sequence and the consumer sequence.
      next: (await session.next(name, consumer))?.reply?.split(".").slice(4, 7),
    };
  }
  const identified = messages.findLast(({ hdrs = "" }) => /Nats-Msg-Id: id-/.test(atob(hdrs)));
  if (identified !== undefined) {
    const id = /id-\d+/.exec(atob(identified.hdrs))?.[0] ?? "";
    const { seq, duplicate } = await session.publish(identified.subject, "", { "Nats-Msg-Id": id });
    view["duplicate"] = { seq, duplicate };
  }
  return view;
}

/**
 * Leaves out what depends on the server's version: its own metadata, and settings that are reported
 * although they are unset.
 */
function settingsOf({ metadata = {}, ...config }: Json): Json {
  const own = Object.entries(metadata).filter(([key]) => !key.startsWith("_nats."));
  return {
    ...Object.fromEntries(Object.entries(config).filter(([, value]) => value !== false)),
    own,
  };
}
