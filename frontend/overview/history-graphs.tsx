// Renders the graphs of the last hour. Each poll fetches only the new samples.

import type { JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { read } from "../api/http.ts";
import type { History } from "../api/responses.ts";
import { bytes, rate, roundedCount } from "../ui/format.tsx";
import { Graph } from "../ui/graph.tsx";
import { Series } from "../ui/series.ts";

const hourMillis = 3_600_000;
const intervalMillis = 5000;

function useHistory(): History {
  const [history, setHistory] = useState<History>({ measures: [], samples: [] });
  useEffect(() => {
    let samples: History["samples"] = [];
    let isLoading = false;
    const load = async (): Promise<void> => {
      if (document.hidden || isLoading) {
        return;
      }
      isLoading = true;
      try {
        const since = samples.at(-1)?.[0] ?? 0;
        const next = await read<History>(`dashboard/history?since=${since}`);
        const oldest = (next.samples.at(-1)?.[0] ?? since) - hourMillis;
        samples = [...samples, ...next.samples].filter(([at = 0]) => at >= oldest);
        setHistory({ measures: next.measures, samples });
      } catch {
        // The page already reports that the server is not responding. The graphs resume when it
        // does.
      } finally {
        isLoading = false;
      }
    };
    void load();
    const timer = window.setInterval(() => void load(), intervalMillis);
    return () => window.clearInterval(timer);
  }, []);
  return history;
}

export function HistoryGraphs(): JSX.Element {
  const history = useHistory();
  const series = useMemo(() => new Series(history), [history]);
  const { times } = series;
  return (
    <div class="graphs">
      <Graph
        title="Messages per second"
        times={times}
        render={rate}
        lines={[
          { label: "in", values: series.perSecond("in_msgs") },
          { label: "out", values: series.perSecond("out_msgs") },
        ]}
      />
      <Graph
        title="Bytes per second"
        times={times}
        render={bytes}
        lines={[
          { label: "in", values: series.perSecond("in_bytes") },
          { label: "out", values: series.perSecond("out_bytes") },
        ]}
      />
      <Graph
        title="Latency"
        times={times}
        render={(value) => `${rate(value)} ms`}
        lines={[
          { label: "longest event loop lag", values: series.level("delay") },
          { label: "disk sync", values: series.average("sync_time", "syncs") },
        ]}
      />
      <Graph
        title="Connections"
        isInteger
        times={times}
        render={roundedCount}
        lines={[{ label: "open", values: series.level("connections") }]}
      />
      <Graph
        title="CPU"
        times={times}
        render={(value) => `${rate(value)} %`}
        lines={[{ label: "of one core", values: series.level("cpu") }]}
      />
      <Graph
        title="Memory and streams"
        times={times}
        render={bytes}
        lines={[
          { label: "memory", values: series.level("memory") },
          { label: "stored", values: series.level("storage") },
        ]}
      />
    </div>
  );
}
