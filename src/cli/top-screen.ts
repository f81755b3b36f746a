// Formats the load of one or more servers as the tables of `midge top`.

import type { Fields } from "../formats/json-fields.ts";
import { objectsIn } from "../monitor/diagnosis/page-fields.ts";

export interface ClusterLoad {
  /** The /loadz response of each server. */
  readonly servers: readonly Fields[];
  /** The servers without a response. */
  readonly missing: readonly { readonly server: string; readonly reason: string }[];
}

type Column = readonly [title: string, text: (entry: Fields) => string];

const maxCellLength = 40;
/** A server's ID, if it has no name, is shortened to this length. */
const idLength = 8;
const textOf =
  (key: string) =>
  (entry: Fields): string =>
    entry.string(key, "");
const nameOf = (entry: Fields): string =>
  entry.string("name_tag", "") || entry.string("name", "") || "-";

const tables: readonly (readonly [list: string, columns: readonly Column[]])[] = [
  ["kinds", [["KIND OF WORK", nameOf]]],
  ["accounts", [["ACCOUNT", nameOf]]],
  [
    "connections",
    [
      ["CONNECTION", nameOf],
      ["TYPE", textOf("kind")],
      ["CID", cidOf],
      ["USER", textOf("user")],
      ["ACCOUNT", textOf("account")],
      ["ADDRESS", textOf("address")],
    ],
  ],
  [
    "streams",
    [
      ["STREAM", nameOf],
      ["ACCOUNT", textOf("account")],
    ],
  ],
];

/** Each table has up to `maxRows` entries, and then its remainders. */
export function topLines({ servers, missing }: ClusterLoad, maxRows: number): readonly string[] {
  const busiest = servers.toSorted((a, b) => shareOf(b, "busy") - shareOf(a, "busy"));
  return [
    ...busiest.map(summaryOf),
    ...missing.map(({ server, reason }) => `${cell(server)}: no report, because ${safe(reason)}`),
    ...tables.flatMap(([list, columns]) => ["", ...tableOf(busiest, list, columns, maxRows)]),
  ];
}

/** The largest `maxRows` at which the output fits in this many lines. */
export function rowsFitting(load: ClusterLoad, lines: number, maxRows: number): number {
  let rows = maxRows;
  while (rows > 1 && topLines(load, rows).length > lines) {
    rows--;
  }
  return rows;
}

function summaryOf(server: Fields): string {
  const account = server.string("account", "");
  const scope = account === "" ? "" : ` with account ${cell(account)}`;
  const seconds = server.integer("window_seconds", 0);
  return `${serverOf(server)}: busy${scope} for ${percent(shareOf(server, "busy"))} of the last ${seconds} seconds`;
}

function tableOf(
  servers: readonly Fields[],
  list: string,
  columns: readonly Column[],
  maxRows: number,
): readonly string[] {
  const entries = servers
    .flatMap((server) => Array.from(objectsIn(server, list), (entry) => ({ server, entry })))
    .sort((a, b) => shareOf(b.entry) - shareOf(a.entry));
  const named = entries.filter(({ entry }) => !entry.boolean("remainder", false));
  const shown = named.slice(0, maxRows);
  const hasServer = servers.length > 1;
  const rowOf = (share: number, server: string, cells: readonly string[]): readonly string[] => [
    percent(share).padStart("100.0%".length),
    ...(hasServer ? [server] : []),
    ...cells,
  ];
  const rest = Map.groupBy(
    entries.filter((one) => !shown.includes(one)),
    (one) => (named.includes(one) ? "(other)" : nameOf(one.entry)),
  );
  return aligned([
    [" SHARE", ...(hasServer ? ["SERVER"] : []), ...columns.map(([title]) => title)],
    ...shown.map(({ server, entry }) =>
      rowOf(
        shareOf(entry),
        serverOf(server),
        columns.map(([, text]) => cell(text(entry))),
      ),
    ),
    ...Array.from(rest, ([name, group]) =>
      rowOf(
        group.reduce((total, { entry }) => total + shareOf(entry), 0),
        "all",
        [cell(name)],
      ),
    ),
  ]);
}

function aligned(rows: readonly (readonly string[])[]): readonly string[] {
  const widths = (rows[0] ?? []).map((_, at) =>
    rows.reduce((width, row) => Math.max(width, row[at]?.length ?? 0), 0),
  );
  return rows.map((row) =>
    row
      .map((text, at) => text.padEnd(widths[at] ?? 0))
      .join("  ")
      .trimEnd(),
  );
}

function cidOf(entry: Fields): string {
  const [cid, server] = [entry.integer("cid", 0), entry.string("server", "")];
  return cid === 0 ? "" : `${cid}${server === "" ? "" : ` on ${server}`}`;
}

function serverOf(server: Fields): string {
  const name = server.string("server_name", "");
  return cell(name === server.string("server_id", "") ? name.slice(0, idLength) : name);
}

function shareOf(fields: Fields, key = "share"): number {
  return fields.number(key, 0);
}

function percent(share: number): string {
  return `${(share * 100).toFixed(1)}%`;
}

function cell(text: string): string {
  return safe(text.length > maxCellLength ? `${text.slice(0, maxCellLength - 3)}...` : text);
}

/** Names come from clients, and must neither control the terminal nor reverse a line. */
function safe(text: string): string {
  return text.toWellFormed().replace(/[\p{Cc}\p{Bidi_Control}]/gu, "?");
}
