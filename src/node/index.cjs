// Implements midge/node, which runs servers for a Node.js program in a child process that exits
// with the program. This is plain CommonJS because both import and require accept it, and Node.js
// does not load TypeScript from node_modules.
"use strict";

const { once } = require("node:events");
const { createInterface } = require("node:readline");
const { spawnBun } = require("./spawn-bun.cjs");

/** A server that has not stopped within this time is killed. */
const stopLimitMillis = 10_000;

class ServerError extends Error {
  constructor({ code, message }) {
    super(message);
    this.name = "ServerError";
    this.code = code;
  }
}

/**
 * A request/response channel to the child process. It keeps the program alive only while a request
 * or a stop is pending.
 */
class Child {
  /** What the child last reported about its server or cluster; null once it has exited. */
  status = null;
  #process;
  #waiting = [];
  #ended;
  #stopping = null;

  constructor(child) {
    this.#process = child;
    createInterface({ input: child.stdout }).on("line", (line) => {
      const answer = JSON.parse(line);
      this.status = answer.status ?? null;
      this.#waiting.shift()?.(answer);
    });
    // Writes fail once the child has exited. The close handler below fails the pending requests.
    child.stdin.on("error", () => undefined);
    this.#ended = once(child, "close").then(([code, signal]) => {
      this.status = null;
      const message = `the server's process ended with ${signal ?? `exit code ${code}`}`;
      for (const resolve of this.#waiting.splice(0)) {
        resolve({ refusal: { code: "ended", message } });
      }
      return message;
    });
  }

  /** Sends a line and returns the new status. Throws ServerError if the request fails. */
  async ask(line) {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) {
      throw new ServerError({ code: "ended", message: await this.#ended });
    }
    this.#keepProgramAlive(true);
    const answer = await new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#process.stdin.write(`${line}\n`);
    });
    this.#keepProgramAlive(this.#waiting.length > 0 || this.#stopping !== null);
    if (answer.refusal !== undefined) {
      throw new ServerError(answer.refusal);
    }
    return answer.status;
  }

  stop() {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  async #stop() {
    this.#keepProgramAlive(true);
    this.#process.stdin.end();
    const limit = setTimeout(() => this.#process.kill("SIGKILL"), stopLimitMillis);
    await this.#ended;
    clearTimeout(limit);
  }

  #keepProgramAlive(isNeeded) {
    for (const handle of [this.#process, this.#process.stdin, this.#process.stdout]) {
      if (isNeeded) {
        handle.ref();
      } else {
        handle.unref();
      }
    }
  }
}

/** Returns the child, and the public object of the server or cluster that it runs. */
async function launch(kind, options) {
  const request = JSON.stringify({ kind, options });
  const program = spawnBun("child", [], ["pipe", "pipe", "inherit"]);
  await once(program, "spawn");
  const child = new Child(program);
  const stop = () => child.stop();
  return { child, started: { ...(await child.ask(request)), stop, [Symbol.asyncDispose]: stop } };
}

/** Described in types/node.d.cts. */
async function startServer(options = {}) {
  const { child, started } = await launch("server", options);
  return {
    ...started,
    reload: async () => {
      await child.ask("reload");
    },
  };
}

/** Described in types/node.d.cts. */
async function startCluster(options = {}) {
  const { child, started } = await launch("cluster", options);
  const servers = started.servers.map((member, at) => ({
    ...member,
    get isRunning() {
      return child.status?.servers[at].isRunning ?? false;
    },
    stop: async () => {
      if (child.status !== null) {
        await child.ask(`stop ${at}`);
      }
    },
    start: async () => {
      await child.ask(`start ${at}`);
    },
    restart: async () => {
      await child.ask(`restart ${at}`);
    },
  }));
  return { ...started, servers };
}

exports.ServerError = ServerError;
exports.startCluster = startCluster;
exports.startServer = startServer;
