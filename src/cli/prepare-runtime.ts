// Applies the runtime settings of the executable. The entry point imports this file first, because
// it may restart the process.

import { ignoreEarlySignals } from "../host/early-signals.ts";
import { restartWithRuntimeSettings } from "../host/runtime-settings.ts";

ignoreEarlySignals();
restartWithRuntimeSettings();
