// Draws one time series graph with uPlot, in the page's colours.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";

export interface Line {
  readonly label: string;
  readonly values: readonly (number | null)[];
}

interface GraphProps {
  readonly title: string;
  /** Unix timestamps in seconds. */
  readonly times: readonly number[];
  readonly lines: readonly Line[];
  /** The values are integers, so the axis has no fractional ticks. */
  readonly isInteger?: boolean;
  render(value: number): string;
}

const height = 150;
const integerSteps: number[] = [1, 2, 5]
  .flatMap((step) => Array.from({ length: 9 }, (_, power) => step * 10 ** power))
  .sort((one, other) => one - other);
const colors: readonly string[] = ["--line-1", "--line-2"];
const darkScheme: MediaQueryList = window.matchMedia("(prefers-color-scheme: dark)");

function optionsOf(
  container: HTMLElement,
  { lines, render, isInteger = false }: GraphProps,
  onPoint: (index: number | null) => void,
): uPlot.Options {
  const style = getComputedStyle(container);
  const color = (name: string): string => style.getPropertyValue(name).trim();
  const axis = {
    stroke: color("--quiet"),
    grid: { stroke: color("--rule"), width: 1 },
    ticks: { show: false },
    font: "11px system-ui, sans-serif",
  };
  return {
    width: Math.max(200, container.clientWidth),
    height,
    legend: { show: false },
    hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx ?? null)] },
    cursor: { sync: { key: "hour" }, points: { size: 5 }, drag: { x: false, y: false } },
    scales: {
      // With a single sample, uPlot's default range would span years.
      x: { range: ({ data: [times] }) => spanOf(times[0], times[times.length - 1]) },
      y: { range: (_plot, _low, high) => [0, high > 0 ? high * 1.1 : 1] },
    },
    axes: [
      { ...axis, size: 24, space: 70, values: (_plot, splits) => timesOf(splits) },
      {
        ...axis,
        size: 56,
        space: 34,
        values: (_plot, splits) => splits.map(render),
        ...(isInteger ? { incrs: integerSteps } : {}),
      },
    ],
    series: [
      {},
      ...lines.map((line, index) => ({
        label: line.label,
        stroke: color(colors[index] ?? "--line-1"),
        width: 1.5,
        points: { show: false },
        spanGaps: true,
      })),
    ],
  };
}

/** Returns the range of the time axis, which is at least one minute. */
function spanOf(first: number | undefined, last: number = Date.now() / 1000): [number, number] {
  return [Math.min(first ?? last, last - 60), last];
}

function clockTime(seconds: number, isExact: boolean): string {
  const time = new Date(seconds * 1000).toLocaleTimeString("en-GB");
  return isExact ? time : time.slice(0, 5);
}

/** Formats the axis labels, with seconds if the ticks are less than a minute apart. */
function timesOf(splits: readonly number[]): string[] {
  const isExact = (splits[1] ?? 0) - (splits[0] ?? 0) < 60;
  return splits.map((at) => clockTime(at, isExact));
}

export function Graph(props: GraphProps): JSX.Element {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [point, setPoint] = useState<number | null>(null);
  const { title, times, lines } = props;
  const data: uPlot.AlignedData = [[...times], ...lines.map(({ values }) => [...values])];
  const latest = useRef(data);
  latest.current = data;
  useEffect(() => {
    const element = container.current;
    if (element === null) {
      return undefined;
    }
    const draw = (): void => {
      plot.current?.destroy();
      plot.current = new uPlot(optionsOf(element, props, setPoint), latest.current, element);
    };
    draw();
    const sizes = new ResizeObserver(() => {
      plot.current?.setSize({ width: Math.max(200, element.clientWidth), height });
    });
    sizes.observe(element);
    darkScheme.addEventListener("change", draw);
    return () => {
      sizes.disconnect();
      darkScheme.removeEventListener("change", draw);
      plot.current?.destroy();
      plot.current = null;
    };
  }, [title]);
  useEffect(() => plot.current?.setData(latest.current), [times]);
  const at = point ?? times.length - 1;
  const shownAt = (values: Line["values"], index: number): string => {
    const value = values[index] ?? null;
    return value === null ? "–" : props.render(value);
  };
  return (
    <figure class="graph">
      <figcaption>
        <b>{title}</b>
        {lines.map(({ label, values }, index) => (
          <span key={label} class={`line-${index + 1}`}>
            {label} {shownAt(values, at)}
          </span>
        ))}
        {point === null ? null : <small>{clockTime(times[at] ?? 0, true)}</small>}
      </figcaption>
      <div ref={container} aria-hidden="true" />
    </figure>
  );
}
