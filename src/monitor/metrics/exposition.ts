// Formats metrics as text, in OpenMetrics 1.0 or the classic Prometheus format. It defines no
// metrics itself.

import type { HistogramView } from "../../base/histogram.ts";
import { maxOf } from "../../base/lists.ts";
import { millisPerSecond } from "../../base/time-units.ts";

/**
 * A metric with one value per row; a null value omits the sample. Samples of a counter end in
 * `_total`, which its name does not.
 */
export type Column<Row> = readonly [
  help: string,
  value: (row: Row) => number | null,
  type?: "counter",
];

/** The metrics of a table, by the part of their name that follows the table's prefix. */
export type Columns<Row> = Readonly<Record<string, Column<Row>>>;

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
   * Yields one metric family per column, with one sample per row, in chunks of several lines. All
   * rows are read in one pass before the first line is written, so that the values are from about
   * the same time. A null row is skipped; it lets a long search for rows be interrupted.
   */
  *table<Row extends object>(
    prefix: string,
    columns: Columns<Row>,
    rows: Iterable<Row | null>,
    labelsOf: (row: Row) => Labels,
  ): Generator<string> {
    const readers = Object.values(columns).map(([, value]) => value);
    const samples: { readonly labels: string; readonly values: readonly (number | null)[] }[] = [];
    for (const row of rows) {
      if (row !== null) {
        // Each line copies the labels, which is cheapest from the flat string that `join` returns.
        const labels = ["{", labelsOf(row), "} "].join("");
        samples.push({ labels, values: readers.map((read) => read(row)) });
      }
      yield "";
    }
    for (const [index, [suffix, [help, , type = "gauge"]]] of Object.entries(columns).entries()) {
      const name = sampleName(prefix + suffix, type);
      const head = this.#head(prefix + suffix, help, type);
      let text = head;
      for (const { labels, values } of samples) {
        const value = values[index] ?? null;
        if (value !== null) {
          text += `${name}${labels}${numberText(value)}\n`;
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

  /** Formats a metric family with a single sample. */
  single(labels: Labels, name: string, help: string, value: number, type = "gauge"): string {
    return `${this.#head(name, help, type)}${sampleName(name, type)}{${labels}} ${numberText(value)}\n`;
  }

  /** Buckets are cumulative. */
  *histogram(name: string, help: string, rows: Iterable<HistogramRow>): Generator<string> {
    yield this.#head(name, help, "histogram");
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

  #head(family: string, help: string, type: string): string {
    const name = this.#isOpenMetrics ? family : sampleName(family, type);
    return `# TYPE ${name} ${type}\n# HELP ${name} ${help}\n`;
  }
}

function sampleName(name: string, type: string): string {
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
