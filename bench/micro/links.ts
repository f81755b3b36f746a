// Measures the time to send a message to another server and to receive one, the two halves of a
// delivery across a cluster.

import type { SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { type LinkKind, linkKind } from "../../src/wasm/fabric-links.ts";
import { Bed, type Chunk, publishChunk } from "./fabrics.ts";
import { type MicroCase, runAlone } from "./micro.ts";

const subject = "deliver.here";

function openLink(bed: Bed, kind: LinkKind): SlotIndex {
  const { fabric, account } = bed;
  const link = fabric.openSlot(bed.options);
  const namesAccount = kind === linkKind.route;
  fabric.links.nameAccount(account, "$G");
  fabric.links.open(link, { kind, cluster: "", namesAccount, takesOrigin: namesAccount });
  return link;
}

function toLink(kind: LinkKind, size: number, queue = ""): MicroCase["prepare"] {
  return (fabric) => {
    const bed = new Bed(fabric);
    const link = openLink(bed, kind);
    const interest = { link, account: bed.account, subject, queue, weight: 1, cluster: "" };
    fabric.links.subscribe(interest);
    const { bytes, messages } = publishChunk(() => subject, size);
    return { step: () => void bed.feed(bytes), messages };
  };
}

/** Builds a chunk of messages as they would arrive on a link. */
function linkChunk(verb: string, targets: string, size: number): Chunk {
  const frame = `${verb} ${subject} ${targets}${size}\r\n${"x".repeat(size)}\r\n`;
  const messages = Math.floor((64 * 1024) / frame.length);
  return { bytes: new TextEncoder().encode(frame.repeat(messages)), messages };
}

function fromLink(kind: LinkKind, size: number, queue = ""): MicroCase["prepare"] {
  return (fabric) => {
    const bed = new Bed(fabric);
    const link = openLink(bed, kind);
    bed.listener(subject, queue);
    const verb = kind === linkKind.route ? "RMSG $G" : "LMSG";
    const { bytes, messages } = linkChunk(verb, queue === "" ? "" : `| ${queue} `, size);
    return { step: () => void bed.feed(bytes, link), messages };
  };
}

const { route, leaf } = linkKind;

export const linkCases: readonly MicroCase[] = [
  { name: "to a route, 16 B", prepare: toLink(route, 16) },
  { name: "to a route, 128 B", prepare: toLink(route, 128) },
  { name: "to a queue group there, 128 B", prepare: toLink(route, 128, "workers") },
  { name: "to a leaf node, 128 B", prepare: toLink(leaf, 128) },
  { name: "from a route, 16 B", prepare: fromLink(route, 16) },
  { name: "from a route, 128 B", prepare: fromLink(route, 128) },
  { name: "from a route to a queue group, 128 B", prepare: fromLink(route, 128, "workers") },
  { name: "from a leaf node, 128 B", prepare: fromLink(leaf, 128) },
];

if (import.meta.main) {
  await runAlone("links", linkCases);
}
