// Renders the graphs of the last hour. Each poll fetches only the new samples.

import type { JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Graph } from "./graph.tsx";
import type { History } from "./pages.ts";
import { read } from "./server.ts";
import { bytes, count, rate } from "./shown.tsx";

const hourMillis = 3_600_000;
const everyMillis = 5000;

function useHistory(): History {
  const [history, setHistory] = useState<History>({ measures: [], samples: [] });
  useEffect(() => {
    let samples: History["samples"] = [];
    let isAsking = false;
    const ask = async (): Promise<void> => {
      if (document.hidden || isAsking) {
        return;
      }
      isAsking = true;
      try {
        const since = samples.at(-1)?.[0] ?? 0;
        const next = await read<History>(`dashboard/history?since=${since}`);
        const oldest = (next.samples.at(-1)?.[0] ?? since) - hourMillis;
        samples = [...samples, ...next.samples].filter(([at = 0]) => at >= oldest);
        setHistory({ measures: next.measures, samples });
      } catch {
        // The page already reports that the server is not responding. The graphs resume when it does.
      } finally {
        isAsking = false;
      }
    };
    void ask();
    const timer = window.setInterval(() => void ask(), everyMillis);
    return () => window.clearInterval(timer);
  }, []);
  return history;
}

/** Derives series from the history by metric name: as sampled, as an average, or as a rate per second. */
class Columns {
  readonly times: readonly number[];
  readonly #history: History;

  constructor(history: History) {
    this.#history = history;
    this.times = history.samples.map(([at = 0]) => at / 1000);
  }

  level(measure: string): readonly number[] {
    const at = this.#history.measures.indexOf(measure) + 1;
    return this.#history.samples.map((sample) => sample[at] ?? 0);
  }

  /** Returns the average milliseconds per operation in each interval, from a cumulative time and a cumulative count. */
  average(times: string, counts: string): readonly (number | null)[] {
    const totals = this.level(times);
    const numbers = this.level(counts);
    return totals.map((total, index) => {
      const number = (numbers[index] ?? 0) - (numbers[index - 1] ?? 0);
      return index === 0 || number <= 0 ? null : (total - (totals[index - 1] ?? 0)) / number;
    });
  }

  speed(measure: string): readonly (number | null)[] {
    const totals = this.level(measure);
    return totals.map((total, index) => {
      const before = totals[index - 1];
      const seconds = (this.times[index] ?? 0) - (this.times[index - 1] ?? 0);
      // A counter that decreased means that the server restarted.
      return before === undefined || seconds <= 0 || total < before
        ? null
        : (total - before) / seconds;
    });
  }
}

export function Hour(): JSX.Element {
  const history = useHistory();
  const columns = useMemo(() => new Columns(history), [history]);
  const { times } = columns;
  return (
    <div class="graphs">
      <Graph
        title="Messages per second"
        times={times}
        show={rate}
        lines={[
          { label: "in", values: columns.speed("in_msgs") },
          { label: "out", values: columns.speed("out_msgs") },
        ]}
      />
      <Graph
        title="Bytes per second"
        times={times}
        show={bytes}
        lines={[
          { label: "in", values: columns.speed("in_bytes") },
          { label: "out", values: columns.speed("out_bytes") },
        ]}
      />
      <Graph
        title="Latency"
        times={times}
        show={(value) => `${rate(value)} ms`}
        lines={[
          { label: "longest event loop lag", values: columns.level("delay") },
          { label: "disk sync", values: columns.average("sync_time", "syncs") },
        ]}
      />
      <Graph
        title="Connections"
        isWhole
        times={times}
        show={count}
        lines={[{ label: "open", values: columns.level("connections") }]}
      />
      <Graph
        title="CPU"
        times={times}
        show={(value) => `${rate(value)} %`}
        lines={[{ label: "of one core", values: columns.level("cpu") }]}
      />
      <Graph
        title="Memory and streams"
        times={times}
        show={bytes}
        lines={[
          { label: "memory", values: columns.level("memory") },
          { label: "stored", values: columns.level("storage") },
        ]}
      />
    </div>
  );
}
