// Maps notices to their subjects and encodings. Each scope has its own, and a server shows its
// support for one by subscribing.

import { required } from "../../../base/assert.ts";
import {
  type Codec,
  configuredName,
  flag,
  list,
  number,
  record,
  text,
  variants,
} from "../../codec.ts";
import { type HeldStream, heldStreamCodec as stream } from "./held-stream.ts";
import type { Sender } from "./holding-deps.ts";
import type { LeafSite, Notice, Scope } from "./notice.ts";

/**
 * The previous release probes for "isolated" and "takeover", so they cannot be merged.
 */
export type Channel = Scope | "isolated" | "takeover";

interface Format {
  /** Followed by the receiver's server id. */
  readonly prefix: string;
  readonly codec: Codec<{ readonly from: Sender; readonly notices: readonly Notice[] }>;
  readonly maxNotices: number;
}

type Kind<Name> = Extract<Notice, { kind: Name }>;
/** The kinds of one format, in which "leaving" has these further fields. */
type Kinds<Names, Fields> =
  Kind<Names | "holding"> | ({ kind: "leaving"; stream: HeldStream; round: number } & Fields);

const id = text();
const round = number;
const replacement = { id, former: text(), tenure: number, round };
const from = record<Sender>({ id: text(/^[\w-]+$/), cluster: configuredName });

/** A field that the format does not carry. */
function implied<T>(value: T): Codec<T> {
  return { write: () => undefined, read: () => value };
}

function batched(prefix: string, notice: Codec<Notice>): Format {
  return { prefix, codec: record({ from, notices: list(notice) }), maxNotices: 256 };
}

/** A message has one notice, in which the fields of the site surround the stream. */
function ofHub(prefix: string, isIsolated: boolean): Format {
  const flat: Codec<Notice> = variants<Kinds<"release" | "cancel", LeafSite>>({
    leaving: [
      0,
      {
        account: configuredName,
        cluster: configuredName,
        stream,
        takesPulls: flag,
        round,
        isIsolated: implied(isIsolated),
      },
    ],
    holding: [1, { id, round, agrees: implied(true) }],
    release: [2, { id }],
    cancel: [3, { id }],
  });
  const notices: Codec<readonly Notice[]> = {
    write: (writer, [first]) => {
      const notice = required(first, "a message has a notice");
      flat.write(writer, notice.kind === "leaving" ? { ...notice.site, ...notice } : notice);
    },
    read: (reader) => {
      const notice = flat.read(reader) as Kinds<"release" | "cancel", LeafSite>;
      return [notice.kind === "leaving" ? { ...notice, site: notice } : notice];
    },
  };
  return { prefix, codec: record({ from, notices }), maxNotices: 1 };
}

/** Only the subjects of "domain" cross leaf node links. */
export const formats: Readonly<Record<Channel, Format>> = {
  mesh: batched(
    "$MIDGE.HOLD.",
    variants<Kinds<"leading" | "left" | "gone" | "wanted" | "deposed", { tenure: number }>>({
      leading: [0, { stream, tenure: number }],
      leaving: [1, { stream, tenure: number, round }],
      holding: [2, { id, round, agrees: implied(true) }],
      left: [3, { id, tenure: number }],
      gone: [4, { id }],
      wanted: [5, { id }],
      deposed: [6, { id, round }],
    }),
  ),
  takeover: batched(
    "$MIDGE.TAKEOVER.",
    variants<Kind<"takeover" | "suspect">>({
      takeover: [0, replacement],
      suspect: [1, replacement],
    }),
  ),
  hub: ofHub("$MIDGE.LEAFHOLD.", false),
  isolated: ofHub("$MIDGE.LEAFHOLD.ISOLATED.", true),
  domain: batched(
    "$MIDGE.MOVEHOLD.",
    variants<Kinds<"asking" | "flushing" | "release", { isFar: boolean }>>({
      asking: [0, { account: configuredName, round }],
      leaving: [1, { stream, isFar: flag, round }],
      flushing: [2, { round }],
      holding: [3, { id: implied(""), round, agrees: flag }],
      release: [4, { id }],
    }),
  ),
};

/**
 * The `NOTICE` line of a leaf node link. Streams and their ids have the account names of the leaf
 * cluster.
 */
export const linkFormat: Codec<Notice> = variants<Kinds<"release" | "leading" | "gone", unknown>>({
  leaving: [0, { stream, round }],
  holding: [1, { id: implied(""), round, agrees: flag }],
  release: [2, { id }],
  leading: [3, { stream, tenure: implied(0) }],
  gone: [4, { id }],
});
