// This is the executable's entry point. It loads the program only after the runtime's settings are
// in effect, because applying them may restart the process.

import "./prepare-runtime.ts";

await import("./main.ts");
