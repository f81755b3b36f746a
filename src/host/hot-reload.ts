// Stops the embedded servers that a program started before `bun --hot` reloaded it. A reload
// evaluates every module again, including this one, but keeps the process and its sockets.

interface Stoppable {
  stop(): Promise<void>;
}

interface Entry {
  readonly generation: symbol;
  /** Resolves with null if the start failed. */
  readonly started: Promise<Stoppable | null>;
}

const generation: symbol = Symbol();
/** Each copy of this package has its own list, so that two copies are not two generations. */
const listKey: symbol = Symbol.for(`midge.servers:${import.meta.url}`);

/** Without `--hot`, it only calls `start`. */
export function replacingEarlier<Started extends Stoppable>(
  start: () => Promise<Started>,
): Promise<Started> {
  if (!process.execArgv.includes("--hot")) {
    return start();
  }
  const entries: Set<Entry> = Reflect.get(globalThis, listKey) ?? new Set();
  Reflect.set(globalThis, listKey, entries);
  const earlier = [...entries].filter((entry) => entry.generation !== generation);
  const stopping = earlier.map(async (entry) => {
    const started = await entry.started;
    if (started === null || !isKeptGlobally(started)) {
      await started?.stop();
      entries.delete(entry);
    }
  });
  const starting = Promise.all(stopping).then(start);
  entries.add({ generation, started: starting.catch(() => null) });
  return starting;
}

/**
 * A program keeps a server across reloads by storing it, its promise or an object that contains it
 * in `globalThis`.
 */
function isKeptGlobally(server: object): boolean {
  return valuesOf(globalThis).some((value) => value === server || valuesOf(value).includes(server));
}

/** Calls no getters. */
function valuesOf(object: unknown): readonly unknown[] {
  if (typeof object !== "object" || object === null || ArrayBuffer.isView(object)) {
    return [];
  }
  return [...Object.keys(object), ...Object.getOwnPropertySymbols(object)].map((key) =>
    Bun.peek(Object.getOwnPropertyDescriptor(object, key)?.value),
  );
}
