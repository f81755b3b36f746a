// Formats metrics as text, in OpenMetrics 1.0 or the classic Prometheus format. It defines no metrics itself.

import type { HistogramView } from "../../base/histogram.ts";
import { maxOf } from "../../base/lists.ts";
import { millisPerSecond } from "../../base/time-units.ts";

export interface Family {
  readonly name: string;
  readonly help: string;
  /** By default a gauge. Samples of a counter end in `_total`, which its name does not. */
  readonly type?: "gauge" | "counter";
}

/** A metric with one value per row; a null value omits the sample. */
export interface Column<Row> extends Family {
  readonly value: (row: Row) => number | null;
}

/** Labels as written between the braces, separated by commas. */
export type Labels = string;

export interface HistogramRow {
  readonly labels: Labels;
  readonly view: HistogramView;
}

const openMetricsType = "application/openmetrics-text";
/** Lines are yielded in chunks of about this length, because each yield has a cost. */
const pieceLength = 4096;
const special = /[\\"\n]/g;
const escapes: Readonly<Record<string, string>> = { "\\": "\\\\", '"': '\\"', "\n": "\\n" };

export class Exposition {
  readonly contentType: string;
  readonly #isOpenMetrics: boolean;

  /** Chooses the format from the request's `Accept` header; the default is the classic format. */
  constructor(accept: string) {
    this.#isOpenMetrics = qualityOf(accept, openMetricsType) > qualityOf(accept, "text/plain");
    this.contentType = this.#isOpenMetrics
      ? `${openMetricsType}; version=1.0.0; charset=utf-8`
      : "text/plain; version=0.0.4; charset=utf-8";
  }

  /**
   * Yields one metric family per column, with one sample per row, in chunks of several lines. All rows are read in one pass
   * before the first line is written, so that the values are from about the same time. A null row is skipped; it lets a long
   * search for rows be interrupted.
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
      // A family without samples is omitted.
      if (text !== head) {
        yield text;
      }
    }
  }

  /** Like `table`, for a single row. */
  *numbers(columns: readonly Column<void>[], labels: Labels): Generator<string> {
    for (const column of columns) {
      const value = column.value();
      if (value !== null) {
        yield `${this.#head(column, column.type ?? "gauge")}${sampleName(column)}{${labels}} ${numberText(value)}\n`;
      }
    }
  }

  /** Buckets are cumulative. */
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

/** Converts a histogram from milliseconds to seconds. */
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

/** Always includes a decimal point, so that both formats produce the same series names. */
function boundText(bound: number): string {
  return Number.isInteger(bound) ? bound.toFixed(1) : numberText(bound);
}

/** The Accept header's quality value for this type, from 0 to 1; 0 if the type is not listed. */
function qualityOf(accept: string, type: string): number {
  const listed = preferencesIn(accept).filter(({ name }) => name === type);
  return maxOf(
    listed.map(({ quality }) => quality || 0),
    0,
  );
}

/** The entries of an Accept or Accept-Encoding header. */
export function preferencesIn(header: string): readonly { name: string; quality: number }[] {
  return header.split(",").map((entry) => {
    const [name = "", ...parameters] = entry.split(";").map((part) => part.trim().toLowerCase());
    const quality = parameters.find((parameter) => parameter.startsWith("q="));
    return { name, quality: quality === undefined ? 1 : Number(quality.slice(2)) };
  });
}
