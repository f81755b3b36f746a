// Evaluates the conditional headers and the Range header of RFC 9110, for keys and objects.

import { parseHttpDate } from "../formats/http-date.ts";
import type { Call } from "./call.ts";
import { HttpFailure } from "./http-failure.ts";

export interface Version {
  /** With its quotes. */
  readonly etag: string;
  readonly modifiedSeconds?: number | null;
  /** Whether the previous version may have the same date. Undefined if that was not recorded. */
  readonly sharesDate?: boolean | undefined;
}

export interface ByteRange {
  readonly start: number;
  /** Exclusive. */
  readonly end: number;
}

/**
 * A proxy that compresses a response marks its ETag as weak, or appends the encoding. The tag still
 * names exactly one revision, so both changes are undone, even for If-Match.
 */
export function tagsIn(header: string): readonly string[] {
  return header
    .split('"')
    .filter((_, at) => at % 2 === 1)
    .map((tag) => `"${tag.replace(/-(?:gzip|br|zstd|deflate)$/, "")}"`);
}

function matches(header: string, current: Version | null): boolean {
  return current !== null && (header === "*" || tagsIn(header).includes(current.etag));
}

/** Null if the header or the version has no date. */
function isModifiedSince(header: string, current: Version | null): boolean | null {
  const since = header === "" ? null : parseHttpDate(header);
  const modified = current?.modifiedSeconds ?? null;
  return since === null || modified === null ? null : modified > since;
}

/** Whether a read gets 304. Throws if it gets 412. */
export function isNotModified(call: Call, current: Version | null): boolean {
  const [wanted, known] = [call.text("If-Match"), call.text("If-None-Match")];
  if (
    wanted === ""
      ? isModifiedSince(call.text("If-Unmodified-Since"), current)
      : !matches(wanted, current)
  ) {
    throw new HttpFailure(
      412,
      `the condition in ${wanted === "" ? "If-Unmodified-Since" : "If-Match"} is not met`,
    );
  }
  if (known !== "") {
    return matches(known, current);
  }
  const since = call.text("If-Modified-Since");
  const isAmbiguous = current?.sharesDate === true && isDateOf(since, current);
  return !isAmbiguous && isModifiedSince(since, current) === false;
}

/** `current` is null if the key or object does not exist. */
export function checkWrite(call: Call, current: Version | null): void {
  if (isNotModified(call, current)) {
    throw new HttpFailure(412, "the condition in If-None-Match is not met");
  }
}

/** Returns null for the whole content, which also serves several ranges or an invalid one. */
export function requestedRange(call: Call, current: Version, size: number): ByteRange | null {
  const [, first = "", last = ""] = /^bytes=(\d*)-(\d*)$/i.exec(call.text("Range")) ?? [];
  const isValid = last === "" ? first !== "" : Number(first) <= Number(last);
  if (!isValid || call.request.method !== "GET" || !isSameVersion(call.text("If-Range"), current)) {
    return null;
  }
  if (first === "" && size === 0 && Number(last) > 0) {
    return null;
  }
  const start = first === "" ? Math.max(0, size - Number(last)) : Number(first);
  if (start >= size) {
    const headers = { "content-range": `bytes */${size}` };
    throw new HttpFailure(416, `the object has ${size} bytes`, { headers });
  }
  return { start, end: first === "" || last === "" ? size : Math.min(size, Number(last) + 1) };
}

/**
 * A caller with a weak tag may have compressed bytes, which a range cannot continue. A date must be
 * known to identify one version (RFC 9110, section 8.8.2.2).
 */
function isSameVersion(ifRange: string, version: Version): boolean {
  return (
    ifRange === "" ||
    ifRange === version.etag ||
    (version.sharesDate === false && isDateOf(ifRange, version))
  );
}

function isDateOf(header: string, { modifiedSeconds }: Version): boolean {
  return (parseHttpDate(header) ?? Number.NaN) === modifiedSeconds;
}
