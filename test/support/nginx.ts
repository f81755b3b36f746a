// Runs nginx in front of a server, with the manual's configuration or with nothing but proxy_pass.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { required } from "../../src/base/assert.ts";
import { freePorts } from "./held-ports.ts";
import { waitUntil } from "./wait-until.ts";

const executable = Bun.which("nginx") ?? Bun.which("/usr/sbin/nginx");
const missing = "nginx is not installed (Debian: apt-get install nginx)";

export interface Nginx extends AsyncDisposable {
  readonly url: string;
}

/** Says so if nginx is missing. */
export function lacksNginx(): boolean {
  if (executable === null) {
    process.stdout.write(`skipping tests: ${missing}\n`);
  }
  return executable === null;
}

function recipe(): string {
  const manual = readFileSync(join(import.meta.dir, "../../docs/http-gateway.md"), "utf8");
  return required(/```nginx\n([^`]+)/.exec(manual)?.[1], "the manual has a recipe");
}

/** `settings` are added to the http block. */
export async function startNginx(
  upstreamUrl: string,
  kind: "recipe" | "bare",
  settings = "",
): Promise<Nginx> {
  await using stack = new AsyncDisposableStack();
  const home = mkdtempSync(join(tmpdir(), "midge-nginx-"));
  stack.defer(() => rmSync(home, { recursive: true }));
  const address = `127.0.0.1:${freePorts(1)[0]}`;
  const site =
    kind === "bare"
      ? `server { listen ${address}; location / { proxy_pass ${upstreamUrl}; proxy_http_version 1.0; } }`
      : recipe()
          .replace("127.0.0.1:8080", new URL(upstreamUrl).host)
          .replace("listen 80;", `listen ${address};`)
          .replace("/var/log/nginx", home);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path ${home}/${name};`,
  );
  writeFileSync(
    join(home, "conf"),
    `daemon off; master_process off; pid ${home}/pid; events {}
     http { access_log off; ${paths.join(" ")} ${settings} ${site} }`,
  );
  const child = Bun.spawn([
    required(executable, missing),
    "-e",
    `${home}/log`,
    "-c",
    `${home}/conf`,
  ]);
  stack.defer(async () => {
    child.kill("SIGKILL");
    await child.exited;
  });
  // nginx writes this file after it has begun to listen.
  await waitUntil("nginx", () => Bun.file(`${home}/pid`).exists());
  const resources = stack.move();
  return { url: `http://${address}`, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}
