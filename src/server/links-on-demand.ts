// Loads the links between servers (decision 0097). They refer to services that import on-demand.ts,
// so that file cannot list them.

export function loadLinkServices(): typeof import("./link-services.ts") {
  return require("./link-services.ts");
}
