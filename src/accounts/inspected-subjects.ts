// Lists the JetStream subjects that a stream grant opens, and those whose requests are inspected
// before they are delivered.

import { collide } from "../subjects/overlap.ts";
import type { Account } from "./account.ts";

/**
 * A server behind a leaf node link can import a JetStream API under any prefix. Requests are
 * recognized after up to this many tokens.
 */
const maxApiPrefixTokens = 8;

/**
 * The requests that can set a dead letter subject. They are inspected for every user whose
 * publishes are restricted.
 */
export const consumerCreations: readonly string[] = ["$JS.API", "$JS.*.API"].flatMap((prefix) => [
  `${prefix}.CONSUMER.CREATE.>`,
  `${prefix}.CONSUMER.DURABLE.CREATE.>`,
]);

/** The requests that name a subject to deliver to. They are inspected for the same users. */
export const deliveryRequests: readonly string[] = [
  ...consumerCreations,
  "$JS.API.STREAM.SNAPSHOT.*",
  "$JS.*.API.STREAM.SNAPSHOT.*",
];

/** The requests that are inspected for a confined user. */
export const confinedRequests: readonly string[] = Array.from(
  { length: maxApiPrefixTokens },
  (_, index) => "*.".repeat(index + 1),
).flatMap((prefix) =>
  ["CONSUMER.CREATE", "CONSUMER.DURABLE", "STREAM", "DIRECT.GET"].map(
    (request) => `${prefix}${request}.>`,
  ),
);

/**
 * Returns the subjects that the account's mappings and imports may turn into a request that needs
 * inspection. An exporter can forward any subject again, so all of them count for a confined user.
 */
export function redirectedSubjects({
  options,
  importsAndExports,
}: Account): Record<"restricted" | "confined", string[]> {
  const redirects = [
    ...importsAndExports.serviceImports,
    ...options.mappings.flatMap(({ source, destinations }) =>
      // A destination can contain functions, so it is not a pattern.
      destinations.map(({ destination }) => ({
        from: source,
        to: destination.startsWith("$JS.") ? "$JS.>" : destination,
      })),
    ),
  ];
  return {
    restricted: redirects
      .filter(({ to }) => deliveryRequests.some((request) => collide(request, to)))
      .map(({ from }) => from),
    confined: redirects.map(({ from }) => from),
  };
}

/**
 * Returns the subject patterns that a grant on the stream needs. The patterns are wider than the
 * grant. Each request is inspected, and limited to the user's subjects and consumers.
 */
export function subjectsOfGrant(stream: string): readonly string[] {
  return [
    "$JS.API.INFO",
    "$JS.API.STREAM.NAMES",
    `$JS.API.STREAM.INFO.${stream}`,
    `$JS.API.STREAM.MSG.GET.${stream}`,
    `$JS.API.DIRECT.GET.${stream}`,
    `$JS.API.DIRECT.GET.${stream}.>`,
    `$JS.API.CONSUMER.CREATE.${stream}`,
    `$JS.API.CONSUMER.CREATE.${stream}.>`,
    `$JS.API.CONSUMER.DURABLE.CREATE.${stream}.*`,
    `$JS.API.CONSUMER.INFO.${stream}.*`,
    `$JS.API.CONSUMER.DELETE.${stream}.*`,
    `$JS.API.CONSUMER.MSG.NEXT.${stream}.*`,
    `$JS.ACK.${stream}.*.*.*.*.*.*`,
    `$JS.ACK.*.*.${stream}.*.*.*.*.*.>`,
    `$JS.FC.${stream}.*.*`,
    `$JS.FC.*.*.${stream}.*.*`,
  ];
}
