// Metrics as text, in the two formats that collectors read: OpenMetrics 1.0 and the classic one of Prometheus. It knows what a
// family and a label are, and no metric.

import type { HistogramView } from "../../base/histogram.ts";
import { millisPerSecond } from "../../base/time-units.ts";

export interface Family {
  readonly name: string;
  readonly help: string;
  /** By default a gauge. Samples of a counter end in `_total`, which its name does not. */
  readonly type?: "gauge" | "counter";
}

/** A number of each row; null is none. */
export interface Column<Row> extends Family {
  readonly value: (row: Row) => number | null;
}

/** As they stand between the braces; joined by commas. */
export type Labels = string;

export interface HistogramRow {
  readonly labels: Labels;
  readonly view: HistogramView;
}

const openMetricsType = "application/openmetrics-text";
/** Some lines: each piece has its price. */
const pieceLength = 4096;
const special = /[\\"\n]/g;
const escapes: Readonly<Record<string, string>> = { "\\": "\\\\", '"': '\\"', "\n": "\\n" };

export class Exposition {
  readonly contentType: string;
  readonly #isOpenMetrics: boolean;

  /** As `Accept` of the request asks for it; who names neither gets the classic format. */
  constructor(accept: string) {
    this.#isOpenMetrics = qualityOf(accept, openMetricsType) > qualityOf(accept, "text/plain");
    this.contentType = this.#isOpenMetrics
      ? `${openMetricsType}; version=1.0.0; charset=utf-8`
      : "text/plain; version=0.0.4; charset=utf-8";
  }

  /**
   * A family for each column, with a sample for each row, in pieces of some lines. The rows are read in one walk, before the first
   * line: what stands in one answer is of about the same time. Null is no row: whoever looks for rows can be interrupted there.
   */
  *table<Row extends object>(
    columns: readonly Column<Row>[],
    rows: Iterable<Row | null>,
    labelsOf: (row: Row) => Labels,
  ): Generator<string> {
    const samples: { readonly labels: string; readonly values: readonly (number | null)[] }[] = [];
    for (const row of rows) {
      if (row !== null) {
        samples.push({ labels: labelsOf(row), values: columns.map(({ value }) => value(row)) });
      }
      yield "";
    }
    for (const [index, column] of columns.entries()) {
      const name = sampleName(column);
      const head = this.#head(column, column.type ?? "gauge");
      let text = head;
      for (const { labels, values } of samples) {
        const value = values[index] ?? null;
        if (value !== null) {
          text += `${name}{${labels}} ${numberText(value)}\n`;
        }
        if (text.length > pieceLength) {
          yield text;
          text = "";
        }
      }
      // A family without samples is not told of.
      if (text !== head) {
        yield text;
      }
    }
  }

  /** Of one row. */
  *numbers(columns: readonly Column<void>[], labels: Labels): Generator<string> {
    for (const column of columns) {
      const value = column.value();
      if (value !== null) {
        yield `${this.#head(column, column.type ?? "gauge")}${sampleName(column)}{${labels}} ${numberText(value)}\n`;
      }
    }
  }

  /** Buckets count all below them. */
  *histogram(family: Family, rows: Iterable<HistogramRow>): Generator<string> {
    const { name } = family;
    yield this.#head(family, "histogram");
    for (const { labels, view } of rows) {
      let count = 0;
      for (const [index, bound] of [...view.bounds, Number.POSITIVE_INFINITY].entries()) {
        count += view.counts[index] ?? 0;
        yield `${name}_bucket{${labels},le="${boundText(bound)}"} ${count}\n`;
      }
      yield `${name}_sum{${labels}} ${numberText(view.sum)}\n${name}_count{${labels}} ${count}\n`;
    }
  }

  end(): string {
    return this.#isOpenMetrics ? "# EOF\n" : "";
  }

  #head(family: Family, type: string): string {
    const name = this.#isOpenMetrics ? family.name : sampleName(family);
    return `# TYPE ${name} ${type}\n# HELP ${name} ${family.help}\n`;
  }
}

function sampleName({ name, type }: Family): string {
  return type === "counter" ? `${name}_total` : name;
}

/** Of a histogram in milliseconds. */
export function inSeconds({ bounds, counts, sum }: HistogramView): HistogramView {
  const seconds = (millis: number): number => millis / millisPerSecond;
  return { counts, sum: seconds(sum), bounds: bounds.map(seconds) };
}

export function labelled(values: Readonly<Record<string, string>>): Labels {
  return Object.entries(values)
    .map(([name, value]) => `${name}="${escaped(value)}"`)
    .join(",");
}

function escaped(text: string): string {
  return text.toWellFormed().replace(special, (character) => escapes[character] ?? character);
}

function numberText(value: number): string {
  return Number.isFinite(value) ? String(value) : infinityText(value);
}

function infinityText(value: number): string {
  return Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
}

/** With a point always: both formats name the same series then. */
function boundText(bound: number): string {
  return Number.isInteger(bound) ? bound.toFixed(1) : numberText(bound);
}

/** How much the request wants this type, from 0 to 1; what it does not name it does not want. */
function qualityOf(accept: string, type: string): number {
  let best = 0;
  for (const range of accept.toLowerCase().split(",")) {
    const [name = "", ...parameters] = range.split(";").map((part) => part.trim());
    const quality = parameters.find((parameter) => parameter.startsWith("q="));
    if (name === type) {
      best = Math.max(best, quality === undefined ? 1 : Number(quality.slice(2)) || 0);
    }
  }
  return best;
}
