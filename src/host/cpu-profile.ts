// Records a CPU profile of the event loop with the runtime's sampling profiler, and encodes it in
// the format that `go tool pprof` reads.

import type { Profiler } from "node:inspector";
import { Session } from "node:inspector/promises";
import {
  Line,
  Location,
  Function as PprofFunction,
  Profile,
  Sample,
  StringTable,
  ValueType,
} from "pprof-format";
import { ServerError } from "../base/server-error.ts";

const intervalMicros = 1000;
/**
 * The runtime's sampling thread never ends, and keeps waking at the last interval that was set. At
 * `intervalMicros`, that would cost an idle server over 2% of a CPU.
 */
const restingIntervalMicros = 200_000;
const nanosPerMicro = 1000;
/** The profiler sees only JavaScript and WASM frames. */
const unsampledName = "runtime: sockets, TLS and garbage collection";

/** The servers of a process share the profiler. */
let isRecording = false;

/** Rejects while another profile is being recorded. The wait does not keep the process alive. */
export async function recordCpuProfile(millis: number): Promise<Uint8Array> {
  if (isRecording) {
    throw new ServerError("profile", "cpu profiling already in use");
  }
  isRecording = true;
  const session = new Session();
  try {
    session.connect();
    await session.post("Profiler.enable");
    const [startMillis, before] = [Date.now(), process.threadCpuUsage()];
    await start(session, intervalMicros);
    await new Promise((resolve) => setTimeout(resolve, millis).unref());
    const { user, system } = process.threadCpuUsage(before);
    const { profile } = await session.post("Profiler.stop");
    await start(session, restingIntervalMicros);
    await session.post("Profiler.stop");
    return Bun.gzipSync(new Uint8Array(pprofOf(profile, user + system, startMillis).encode()));
  } finally {
    session.disconnect();
    isRecording = false;
  }
}

async function start(session: Session, interval: number): Promise<void> {
  await session.post("Profiler.setSamplingInterval", { interval });
  await session.post("Profiler.start");
}

/**
 * Each sample counts as one interval, because the time between two samples includes the time for
 * which the loop was idle.
 */
export function pprofOf(
  { nodes, startTime, endTime }: Profiler.Profile,
  cpuMicros: number,
  startMillis: number,
): Profile {
  const stringTable = new StringTable();
  const functions = new Map<string, PprofFunction>();
  /** A function and its location have the same ID. */
  const idOf = (name: string, file = "", line = 0): number => {
    const created = (): PprofFunction =>
      new PprofFunction({
        id: functions.size + 1,
        name: stringTable.dedup(name),
        filename: stringTable.dedup(file),
        startLine: line,
      });
    return Number(functions.getOrInsertComputed(`${name} ${file} ${line}`, created).id);
  };
  const parents = new Map(nodes.flatMap((node) => (node.children ?? []).map((id) => [id, node])));
  const sampleOf = (locationId: number[], hits: number): Sample =>
    new Sample({ locationId, value: [hits, hits * intervalMicros * nanosPerMicro] });
  const samples: Sample[] = [];
  let unsampledHits = Math.round(cpuMicros / intervalMicros);
  for (const leaf of nodes.filter(({ id, hitCount }) => hitCount && parents.has(id))) {
    const stack: number[] = [];
    // The root has no parent, and is no function.
    for (let node = leaf, parent = parents.get(node.id); parent; parent = parents.get(node.id)) {
      const { functionName, url, lineNumber } = node.callFrame;
      const file = url.replace(/^file:\/\//, "");
      const where = `${file.slice(file.lastIndexOf("/") + 1)}:${lineNumber + 1}`;
      stack.push(idOf(functionName || `anonymous at ${where}`, file, lineNumber + 1));
      node = parent;
    }
    samples.push(sampleOf(stack, leaf.hitCount ?? 0));
    unsampledHits -= leaf.hitCount ?? 0;
  }
  if (unsampledHits > 0) {
    samples.push(sampleOf([idOf(unsampledName)], unsampledHits));
  }
  const valueType = (type: string, unit: string): ValueType =>
    new ValueType({ type: stringTable.dedup(type), unit: stringTable.dedup(unit) });
  const cpu = valueType("cpu", "nanoseconds");
  return new Profile({
    sampleType: [valueType("samples", "count"), cpu],
    sample: samples,
    location: Array.from(
      functions.values(),
      ({ id, startLine }) =>
        new Location({ id, line: [new Line({ functionId: id, line: startLine })] }),
    ),
    function: [...functions.values()],
    stringTable,
    timeNanos: BigInt(startMillis) * 1_000_000n,
    durationNanos: Math.round((endTime - startTime) * nanosPerMicro),
    periodType: cpu,
    period: intervalMicros * nanosPerMicro,
  });
}
