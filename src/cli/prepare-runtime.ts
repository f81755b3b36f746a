// Applies the runtime settings of the executable. The entry point imports this file first, because it may restart the process.

import { restartWithJitThreshold } from "../host/jit-threshold.ts";

restartWithJitThreshold();
