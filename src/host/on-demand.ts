// Loads the parts of the host that few configurations use, with their libraries (decision 0097).

export function loadJoseKeys(): typeof import("./crypto/jose-keys.ts") {
  return require("./crypto/jose-keys.ts");
}

export function loadS3Bucket(): typeof import("./s3/s3-bucket.ts") {
  return require("./s3/s3-bucket.ts");
}

export function loadSyslog(): typeof import("./logging/syslog.ts") {
  return require("./logging/syslog.ts");
}

export function loadWebsockets(): typeof import("./network/bun-websocket.ts") {
  return require("./network/bun-websocket.ts");
}
