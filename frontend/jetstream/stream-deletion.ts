// Describes the deletion of a stream for its dialog: how much it deletes, and what depends on the
// stream.

import { errorMessage, pathOf } from "../api/http.ts";
import type { StreamInfo } from "../api/responses.ts";
import { readAsViewer } from "../session/session.ts";
import type { Effect } from "../ui/action.ts";
import { type Losses, lossesText } from "../ui/consent.ts";
import { refusalOf } from "./protection.ts";
import { kindOf, ownName } from "./stream-forms.tsx";

const maxNamed = 10;

interface Dependents {
  readonly dependents: readonly {
    readonly kind: "mirror" | "source" | "dead_letters";
    readonly stream: string;
    readonly consumer?: string;
  }[];
  /** The servers that have sent no report. */
  readonly missing: readonly string[];
}

function noteOf({ kind, stream, consumer }: Dependents["dependents"][number]): string {
  const name = `${kindOf(stream).noun} ${ownName(stream)}`;
  return {
    mirror: `The ${name} mirrors it, and would receive no more messages.`,
    source: `The ${name} has it as a source, and would receive no more of its messages.`,
    dead_letters: `The consumer ${consumer} of the ${name} sends its dead letters to it, and could no longer store them.`,
  }[kind];
}

async function dependentsOf({ account, config }: StreamInfo) {
  try {
    const path = pathOf("dashboard/dependents", { account, name: config.name });
    const { dependents, missing } = await readAsViewer<Dependents>(path);
    const more = dependents.length > maxNamed ? ["More streams or consumers depend on it."] : [];
    return {
      notes: [...dependents.slice(0, maxNamed).map(noteOf), ...more],
      gap: missing.length === 0 ? "" : `Consumers on ${missing.join(", ")} could not be checked.`,
    };
  } catch (failure) {
    return { notes: [], gap: `What depends on it could not be checked: ${errorMessage(failure)}.` };
  }
}

/** The consumers of a bucket or an object store are its watchers, which come and go. */
function lossesOf({ config, state }: StreamInfo): Losses {
  if (state === undefined) {
    return {};
  }
  const { messages, consumer_count: consumer, num_subjects: key = 0 } = state;
  const ofKind = { KV_: { key, revision: messages }, OBJ_: { message: messages } };
  return (
    (ofKind as Record<string, Losses>)[kindOf(config.name).prefix] ?? {
      message: messages,
      consumer,
    }
  );
}

export function deleteStreamEffect({ name }: StreamInfo["config"]): Effect {
  const { noun, prefix } = kindOf(name);
  const contents = { KV_: "keys and their history", OBJ_: "objects" }[prefix];
  const effect = {
    description: `Permanently deletes the ${noun} ${ownName(name)} with all its ${contents ?? "messages and consumers"}.`,
    isDestructive: true,
  };
  const follow = async (info: StreamInfo): Promise<Effect> => {
    const { notes, gap } = await dependentsOf(info);
    const losses = lossesOf(info);
    const refusal = refusalOf(info.config, "its deletion");
    const size = info.state ? `It has ${lossesText(losses)}.` : "Its size is not known now.";
    return { ...effect, figures: `${size} ${gap}`, losses, notes, refusal };
  };
  return { ...effect, follow };
}

/** `info` is the stream just before its deletion. */
export function deletedText(name: string, info: StreamInfo | null): string {
  const contents = info?.state ? ` with ${lossesText(lossesOf(info))}` : "";
  return `Deleted the ${kindOf(name).noun} ${ownName(name)}${contents}.`;
}
