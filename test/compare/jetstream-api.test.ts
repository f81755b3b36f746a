// Compares the JetStream API with nats-server. Both receive the same requests in the same order,
// and must return identical JSON except for times, versions and generated names.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import type { ServerProcess } from "../support/server-process.ts";
import { type Both, hasReference, skipNote, startBoth } from "./both-servers.ts";
import { type ApiRequest, requestGroups } from "./jetstream-requests.ts";

const config = `server_name: compared
jetstream { store_dir: "js", max_mem: 1G, max_file: 1G }
`;

/** Each hides noise, or a difference that docs/compatibility.md lists. */
const replacements: readonly (readonly [RegExp, string])[] = [
  [/"(?!0001-)\d{4}-\d\d-\d\dT[\d:.]+Z"/g, '"TIME"'],
  [/"_nats\.ver":"[^"]*"/g, '"_nats.ver":"X"'],
  [/"pause_remaining":\d+/g, '"pause_remaining":1'],
  // Whether a source has been contacted yet, and found missing, depends on timing.
  [/"active":-?\d+(?:,"error":\{[^}]*\})?/g, '"active":1'],
  // Listed: nats-server counts the API requests and consumers of its own mirrors and sources.
  [/"total":\d+,"errors":\d+/g, '"total":1,"errors":1'],
  [/("streams":\d+),"consumers":\d+,"limits"/g, '$1,"consumers":0,"limits"'],
];

/** The progress of each source, which nats-server lists in arbitrary order. */
const sourceStates = /"sources":\[([^\]]*"lag":[^\]]*)\]/g;

function normalized(json: string): string {
  return replacements
    .reduce((text, [form, by]) => text.replace(form, by), json)
    .replace(sourceStates, (_, states: string) => {
      const each = states.split(/(?<=\}),(?=\{"name")/);
      return `"sources":[${each.sort().join(",")}]`;
    });
}

async function answer(client: NatsConnection, [subject, body]: ApiRequest): Promise<string> {
  const isPublish = subject.startsWith("PUB ");
  const to = isPublish ? subject.slice(4) : `$JS.API.${subject}`;
  try {
    const reply = await client.request(to, body, { timeout: 2000 });
    return normalized(reply.string());
  } catch (error) {
    return error instanceof Error ? error.name : String(error);
  }
}

describe.skipIf(!hasReference)(`JetStream's API${skipNote}`, () => {
  let both: Both;
  let midge: NatsConnection;
  let reference: NatsConnection;
  const open = (server: ServerProcess): Promise<NatsConnection> => connect({ servers: server.url });

  beforeAll(async () => {
    both = await startBoth(config);
    midge = await open(both.midge);
    reference = await open(both.reference);
  });

  afterAll(async () => {
    await midge.close();
    await reference.close();
    await both[Symbol.asyncDispose]();
  });

  for (const [name, requests] of Object.entries(requestGroups)) {
    test(name, async () => {
      const different: object[] = [];
      for (const request of requests) {
        const ours = await answer(midge, request);
        const theirs = await answer(reference, request);
        if (ours !== theirs) {
          different.push({ request, ours, theirs });
        }
      }
      expect(different).toEqual([]);
    }, 60_000);
  }
});
