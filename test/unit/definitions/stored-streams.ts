// Builds the changes between two lists of streams in the syntax of a definitions file.

import { accepted, refused } from "../../../src/base/result.ts";
import { apiErrorCode } from "../../../src/client/api-request.ts";
import { type Change, comparisonOf, isChange } from "../../../src/definitions/comparison.ts";
import type { Definition } from "../../../src/definitions/definition.ts";
import { subjectsDefinedIn } from "../../../src/definitions/differences.ts";
import { pendingRetentionKey } from "../../../src/definitions/pending-retention.ts";
import { readDefinitionsFile } from "../../../src/definitions/read-definitions.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";
import { memoryPorts } from "../config/loading.ts";

/** The fields of an interest stream with the consumer `c`. */
export const interest = "retention: interest, consumers: [{ name: c }]";
/** The fields of a stored stream whose creation in steps was interrupted. */
export const pending: string = `metadata: { "${pendingRetentionKey}": interest }`;

export function definitionsIn(streams: string): readonly Definition[] {
  return readDefinitionsFile("d.conf", memoryPorts({ "d.conf": `streams: [${streams}]` })).assets;
}

/** Returns the configurations by the name of their stream, or as `STREAM.consumer`. */
export function storedStreams(streams: string): ReadonlyMap<string, JsonObject> {
  return new Map(
    definitionsIn(streams).map(({ stream, consumer, initial, given }) =>
      consumer === null
        ? [stream, { retention: "limits", ...initial, ...given }]
        : [`${stream}.${consumer}`, { ...initial, ...given }],
    ),
  );
}

export function changesBetween(stored: string, wanted: string): readonly Change[] {
  const configs = storedStreams(stored);
  const definitions = definitionsIn(wanted);
  const context = { definedSubjects: subjectsDefinedIn(definitions), isMidge: true };
  const missing = refused({ code: apiErrorCode.noStream, description: "not found" });
  return definitions
    .map((definition) => {
      const stream = configs.get(definition.stream);
      const config = configs.get(nameOf({ definition }));
      const reply = config ? accepted(config) : missing;
      return comparisonOf(definition, reply, { ...context, stream: stream ?? {} });
    })
    .filter(isChange);
}

export function nameOf({ definition: { stream, consumer } }: Pick<Change, "definition">): string {
  return consumer === null ? stream : `${stream}.${consumer}`;
}
