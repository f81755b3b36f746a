// Applies the updatable settings of a consumer's configuration to the components that use them.

import { nanosPerMilli } from "../../../base/time-units.ts";
import type { AckHandler } from "../ack/ack-handler.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { DeadLetters } from "../dead-letters.ts";
import { Pacing } from "../pacing.ts";
import { PinnedClient } from "../receive/priority-group.ts";
import { deadLetterSubjectOf } from "./dead-letter-config.ts";

export function applySettings(core: ConsumerCore, acks: AckHandler): void {
  const { config, deps } = core;
  const { maxMessageSize } = deps.stream.config;
  const burst = maxMessageSize > 0 ? maxMessageSize : deps.settings.maxPayload;
  if (config.rateLimitBitsPerSecond > 0n || core.pacing !== null) {
    core.pacing ??= new Pacing();
    core.pacing.setRate(Number(config.rateLimitBitsPerSecond), burst, core.now);
  }
  core.setWaits();
  acks.setSampling(config.sampleFrequency);
  applyPriority(core);
  applyDeadLetters(core);
}

function applyDeadLetters(core: ConsumerCore): void {
  const subject = deadLetterSubjectOf(core.config);
  if (subject === "") {
    core.deadLetters?.stop();
    core.deadLetters = null;
  } else if (core.deadLetters === null) {
    core.deadLetters = new DeadLetters(core, subject);
  } else {
    core.deadLetters.sendTo(subject);
  }
}

function applyPriority(core: ConsumerCore): void {
  const { priorityPolicy, priorityTimeoutNanos } = core.config;
  const timeoutMillis = Number(priorityTimeoutNanos) / nanosPerMilli;
  core.pull?.reconfigure();
  if (priorityPolicy !== "pinned_client") {
    core.pin?.clear("");
    core.pin = null;
    return;
  }
  const { clock, timers, random, turns } = core.deps;
  core.pin ??= new PinnedClient({
    clock,
    timers,
    random,
    timeoutMillis,
    events: {
      // The advisory is deferred because a delivery is in progress, and nothing else may be published until it is sent.
      onPinned: (group, id): void => turns.add(() => core.advisories.pinned(group, id)),
      onUnpinned: (group, reason): void => {
        core.advisories.unpinned(group, reason);
        core.owner.wantPump();
      },
    },
  });
  core.pin.timeoutMillis = timeoutMillis;
}
