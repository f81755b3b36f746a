// Lists the objects that a stream no longer uses, but that stay in the bucket for `deletion_delay`
// because an earlier copy of its store may need them. The list is a part of the manifest. Its times
// count only while a server runs the stream, so neither a clock step nor downtime shortens the
// delay.

import type { ManifestWriter, RetiredObject } from "./manifest.ts";

interface RetiredPage {
  objects: RetiredObject[];
  /** Null while the page has changed since it was written. */
  key: string | null;
}

const maxPageRetired = 256;
/**
 * Beyond this number, the oldest objects are deleted early. It is three days of one object per
 * second.
 */
const maxRetiredObjects: number = 256 * 1024;

export class RetiredObjects {
  /** In the order of their retirement. No page is empty. */
  #pages: RetiredPage[] = [];
  readonly #names: Set<string> = new Set();

  get size(): number {
    return this.#names.size;
  }

  get oldestMillis(): number {
    return this.#pages[0]?.objects[0]?.retiredMillis ?? Number.POSITIVE_INFINITY;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  add(object: RetiredObject): void {
    if (this.#names.has(object.name)) {
      return;
    }
    this.#names.add(object.name);
    const last = this.#pages.at(-1);
    if (last === undefined || last.objects.length >= maxPageRetired) {
      this.#pages.push({ objects: [object], key: null });
    } else {
      last.objects.push(object);
      last.key = null;
    }
  }

  /** Removes the objects that were retired up to this time, and returns their names. */
  takeExpired(millis: number): readonly string[] {
    const isOver = (): boolean => this.size > maxRetiredObjects;
    const due = this.#pages.filter(
      ({ objects }, at) => (objects[0]?.retiredMillis ?? 0) <= millis || (at === 0 && isOver()),
    );
    return this.#take(due, ({ retiredMillis }) => retiredMillis <= millis || isOver());
  }

  /** Removes the matching objects, and returns their names. */
  take(isTaken: (object: RetiredObject) => boolean): readonly string[] {
    return this.#take(this.#pages, isTaken);
  }

  /**
   * Writes the changed pages of the list as it is now, and resolves to the keys of all. `onWritten`
   * gets each new key.
   */
  async write(writer: ManifestWriter, onWritten: (key: string) => void): Promise<string[]> {
    const keys: string[] = [];
    for (const [page, objects] of this.#pages.map((one) => [one, one.objects] as const)) {
      let { key } = page;
      if (key === null || page.objects !== objects) {
        const { length } = objects;
        key = await writer.writeRetired(objects);
        onWritten(key);
        page.key = page.objects === objects && objects.length === length ? key : null;
      }
      keys.push(key);
    }
    return keys;
  }

  /** Makes the next `write` replace a page that is missing from the bucket. */
  forgetPage(key: string): void {
    for (const page of this.#pages.filter((one) => one.key === key)) {
      page.key = null;
    }
  }

  #take(pages: readonly RetiredPage[], isTaken: (object: RetiredObject) => boolean): string[] {
    const names: string[] = [];
    for (const page of pages) {
      const kept: RetiredObject[] = [];
      for (const object of page.objects) {
        if (isTaken(object)) {
          this.#names.delete(object.name);
          names.push(object.name);
        } else {
          kept.push(object);
        }
      }
      if (kept.length < page.objects.length) {
        page.objects = kept;
        page.key = null;
      }
    }
    this.#pages = this.#pages.filter(({ objects }) => objects.length > 0);
    return names;
  }
}
