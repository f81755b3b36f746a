// Orders streams so that mirrors and sourcing streams come before their origins. A copy that is
// saved after its origin could have messages that the saved origin lacks.

import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";

/** The streams of a group do not depend on each other, unless they source each other in a cycle. */
export function copiesBeforeOrigins<Stream extends { readonly name: string }>(
  streams: readonly Stream[],
  configOf: (stream: Stream) => JsonObject,
): readonly (readonly Stream[])[] {
  const groups: (readonly Stream[])[] = [];
  let rest = streams.map((stream) => ({ stream, origins: originsIn(configOf(stream)) }));
  while (rest.length > 0) {
    const copied = new Set(
      rest.flatMap(({ stream, origins }) => origins.filter((name) => name !== stream.name)),
    );
    const uncopied = rest.filter(({ stream }) => !copied.has(stream.name));
    const copies = rest.filter(({ origins }) => origins.length > 0);
    const group = new Set(uncopied.length > 0 ? uncopied : copies);
    groups.push([...group].map(({ stream }) => stream));
    rest = rest.filter((one) => !group.has(one));
  }
  return groups;
}

/** The names of the streams in the same account and domain that this one copies. */
export function originsIn(config: JsonObject): readonly string[] {
  const fields = new Fields(config);
  return [fields.object("mirror"), ...fields.array("sources")].flatMap((origin) =>
    isJsonObject(origin) && origin["external"] === undefined ? [String(origin["name"])] : [],
  );
}
