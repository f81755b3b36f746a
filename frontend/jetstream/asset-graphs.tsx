// Renders the graphs of a stream or consumer: the server's history, continued with the sample of
// each poll.

import type { JSX } from "preact";
import { useMemo, useRef } from "preact/hooks";
import type { History } from "../api/responses.ts";
import { Panel, rate, roundedCount } from "../ui/format.tsx";
import { Graph } from "../ui/graph.tsx";
import { Series } from "../ui/series.ts";

const hourMillis = 3_600_000;

export function AssetGraphs({ history }: { readonly history: History }): JSX.Element {
  const collected = useRef<History["samples"]>([]);
  const series = useMemo(() => {
    const last = collected.current.at(-1)?.[0] ?? 0;
    const all = [...collected.current, ...history.samples.filter(([at = 0]) => at > last)];
    collected.current = all.filter(([at = 0]) => at > last - hourMillis);
    return new Series({ ...history, samples: collected.current });
  }, [history]);
  const [counters, levels] = [history.measures.slice(0, -2), history.measures.slice(-2)];
  return (
    <Panel title="Rate and lag">
      <div class="graphs">
        <Graph
          title="Messages per second"
          times={series.times}
          render={rate}
          lines={counters.map((label) => ({ label, values: series.perSecond(label) }))}
        />
        <Graph
          title="Lag"
          isInteger
          times={series.times}
          render={roundedCount}
          lines={levels.map((label) => ({ label, values: series.level(label) }))}
        />
      </div>
    </Panel>
  );
}
