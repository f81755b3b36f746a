// Decodes `required_guarantees`, the rules that name the guarantees which certain streams must
// have.

import { type GuaranteeRule, streamGuarantees } from "../../formats/stream-guarantee.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, field, readEntries } from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import { choiceOf, entriesOf, itemsOf, stringOf, stringOrNull } from "./expect.ts";
import { wrongValue } from "./wrong-value.ts";

const keys: BlockKeys<GuaranteeRule> = {
  account: field("account", stringOrNull),
  streams: field("streams", (node) => oneOrMore(node).map(patternOf)),
  guarantees: field("guarantees", (node) =>
    oneOrMore(node).map((item) => choiceOf(item, streamGuarantees)),
  ),
};

export function decodeRequiredGuarantees(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly GuaranteeRule[] {
  return itemsOf(node, "a list of rules").map((item) => {
    const empty: GuaranteeRule = { account: null, streams: [], guarantees: [] };
    const rule = readEntries(entriesOf(item), keys, empty, diagnostics);
    if (!diagnostics.hasErrors && (rule.streams.length === 0 || rule.guarantees.length === 0)) {
      diagnostics.error(item, "each rule of required_guarantees needs streams and guarantees");
    }
    return rule;
  });
}

function oneOrMore(node: ConfigNode): readonly ConfigNode[] {
  return node.content.kind === "array" ? node.content.items : [node];
}

function patternOf(node: ConfigNode): string {
  const pattern = stringOf(node);
  if (pattern === "" || /[\s.>\\/]|\*./.test(pattern)) {
    throw new WrongType(node, wrongValue(node, 'a stream name, or a prefix like "KV_*"'));
  }
  return pattern;
}
