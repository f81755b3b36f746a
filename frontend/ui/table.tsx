// Renders tables that the server sorts, and the controls for paging through them.

import { type ComponentChildren, Fragment, type JSX } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";

export interface Column<Row> {
  readonly title: string;
  /** The server's sort key for this column. "" means that it is not sortable. */
  readonly sort?: string;
  /** The server sorts this column in ascending order, and others in descending order. */
  readonly isAscending?: boolean;
  /** Numeric columns are right-aligned. */
  readonly isNumber?: boolean;
  /** The column is hidden on narrow screens. */
  readonly isOptional?: boolean;
  render(row: Row): ComponentChildren;
}

interface TableProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** The sort key in effect. A minus sign before it reverses the order. */
  readonly sort?: string;
  keyOf(row: Row): string | number;
  /** Content to show below the row, or null. */
  detailOf?(row: Row): JSX.Element | null;
  onSort?(sort: string): void;
  readonly empty?: string;
}

/**
 * Returns the text for a list without rows, which is not known to be empty before it has loaded. If
 * it has a `total`, its pager is returning to the last page.
 */
export function emptyText(
  { value, error }: { readonly value: unknown; readonly error: string },
  text: string,
  total = 0,
): string {
  if (error !== "") {
    return "The list could not be loaded.";
  }
  return value === null || total > 0 ? "Loading…" : text;
}

export function Table<Row>(props: TableProps<Row>): JSX.Element {
  const { columns, rows, sort = "", keyOf, onSort, label, empty = "No entries." } = props;
  const classOf = ({ isNumber = false, isOptional = false }: Column<Row>): string =>
    `${isNumber ? "number " : ""}${isOptional ? "optional" : ""}`;
  if (rows.length === 0) {
    return <p class="quiet">{empty}</p>;
  }
  return (
    <section class="scroll" aria-label={label}>
      <table>
        <thead>
          <tr>
            {columns.map((column) => {
              const word = column.sort ?? "";
              const isSorted = word !== "" && word === sort.replace(/^-/, "");
              const [order, arrow] =
                (column.isAscending ?? false) !== sort.startsWith("-")
                  ? (["ascending", " ▴"] as const)
                  : (["descending", " ▾"] as const);
              return (
                <th
                  key={column.title}
                  class={classOf(column)}
                  scope="col"
                  {...(isSorted ? { "aria-sort": order } : {})}
                >
                  {word === "" || onSort === undefined ? (
                    column.title
                  ) : (
                    <button
                      type="button"
                      class="sort"
                      onClick={() => onSort(word === sort ? `-${word}` : word)}
                    >
                      {column.title}
                      {isSorted ? arrow : ""}
                    </button>
                  )}
                </th>
              );
            })}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => {
            const detail = props.detailOf?.(row);
            return (
              <Fragment key={keyOf(row)}>
                <tr>
                  {columns.map((column) => (
                    <td key={column.title} class={classOf(column)}>
                      {column.render(row)}
                    </td>
                  ))}
                </tr>
                {detail ? (
                  <tr>
                    <td class="expanded" colSpan={columns.length}>
                      {detail}
                    </td>
                  </tr>
                ) : null}
              </Fragment>
            );
          })}
        </tbody>
      </table>
    </section>
  );
}

interface PagerProps {
  readonly offset: number;
  readonly limit: number;
  /** Undefined until the list has loaded. */
  readonly total: number | undefined;
  onMove(offset: number): void;
}

/** Moves to the last page if the list has become too short for the current one. */
export function Pager({ offset, limit, total, onMove }: PagerProps): JSX.Element | null {
  const isPastEnd = total !== undefined && offset > 0 && offset >= total;
  useLayoutEffect(() => {
    if (isPastEnd) {
      onMove(Math.max(0, Math.ceil(total / limit) - 1) * limit);
    }
  }, [isPastEnd, offset, total]);
  if (total === undefined || isPastEnd || (total <= limit && offset === 0)) {
    return null;
  }
  const last = Math.min(total, offset + limit);
  return (
    <nav class="pager" aria-label="Pages">
      <button
        type="button"
        disabled={offset === 0}
        onClick={() => onMove(Math.max(0, offset - limit))}
      >
        ← Back
      </button>
      <span>
        {offset + 1}–{last} of {total}
      </span>
      <button type="button" disabled={last >= total} onClick={() => onMove(offset + limit)}>
        Next →
      </button>
    </nav>
  );
}

/** The position in a list that is paged by stream sequence, whose length is not known. */
export interface Cursor {
  /** Undefined on the first page. */
  readonly position: number | undefined;
  forward(position: number): void;
  back(): void;
}

export function useCursor(): Cursor {
  const [positions, setPositions] = useState<readonly number[]>([]);
  return {
    position: positions.at(-1),
    forward: (position) => setPositions([...positions, position]),
    back: () => setPositions(positions.slice(0, -1)),
  };
}

/** `next` is the position of the next page, or null on the last page. */
export function CursorPager({
  cursor,
  next,
}: {
  readonly cursor: Cursor;
  readonly next: number | null;
}): JSX.Element | null {
  return cursor.position === undefined && next === null ? null : (
    <nav class="pager" aria-label="Pages">
      <button type="button" disabled={cursor.position === undefined} onClick={cursor.back}>
        ← Back
      </button>
      <button type="button" disabled={next === null} onClick={() => cursor.forward(next ?? 0)}>
        Next →
      </button>
    </nav>
  );
}
