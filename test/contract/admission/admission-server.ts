// A server in the test's process with every listener open on loopback, a configuration that can be
// replaced, and a wall clock that the test can advance.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Gradual } from "../../../src/base/gradual.ts";
import type { InternalClient } from "../../../src/broker/internal-client.ts";
import { applyFlags } from "../../../src/config/flags.ts";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import type { Options } from "../../../src/config/options/options.ts";
import { validateOptions } from "../../../src/config/validate.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import type { Host } from "../../../src/ports/host.ts";
import { Server } from "../../../src/server/server.ts";
import { certificateFiles } from "../../support/certificate-files.ts";
import { meshFiles } from "../../support/mesh-certificates.ts";

export type Listener = "client" | "websocket" | "leafnode" | "mqtt";

export interface Setup {
  /** Here and below, STORE stands for a directory that contains the test certificates. */
  readonly config: string;
  /**
   * Settings for the tls block of a listener, with a default certificate. Listeners that are left
   * out use plaintext.
   */
  readonly tls?: Partial<Record<Listener, string>>;
  /** More settings for the leafnodes block. */
  readonly leafnodes?: string;
  /** More settings for the websocket block. */
  readonly websocket?: string;
}

export const bunHost: BunHost = new BunHost("midge");
const serverFiles =
  'cert_file: "STORE/server.pem", key_file: "STORE/server.key", ca_file: "STORE/ca.pem"';
/** Timers at least this long fire only by `advance`. */
const longTimerMillis = 10 * 60 * 1000;

export class AdmissionServer implements AsyncDisposable {
  readonly server: Server;
  readonly #directory = mkdtempSync(join(tmpdir(), "midge-admission-"));
  readonly #longTimers: Map<() => void, number> = new Map();
  #setup: Setup;
  #offsetMillis = 0;

  static async start(setup: Setup | string): Promise<AdmissionServer> {
    const started = new AdmissionServer(typeof setup === "string" ? { config: setup } : setup);
    await started.server.start();
    return started;
  }

  private constructor(setup: Setup) {
    this.#setup = setup;
    for (const [name, text] of Object.entries({ ...certificateFiles, ...meshFiles })) {
      writeFileSync(join(this.#directory, name), text);
    }
    this.server = new Server(this.#options(), this.#host(), () => this.#readAgain());
  }

  usesTls(listener: Listener): boolean {
    return this.#setup.tls?.[listener] !== undefined;
  }

  reload(change: Partial<Setup> | string): void {
    this.#setup = { ...this.#setup, ...(typeof change === "string" ? { config: change } : change) };
    this.server.reloads.now();
  }

  /** Moves the wall clock forward, and fires the long timers that are due. */
  advance(millis: number): void {
    this.#offsetMillis += millis;
    for (const [action, dueMillis] of [...this.#longTimers]) {
      if (dueMillis <= Date.now() + this.#offsetMillis && this.#longTimers.delete(action)) {
        action();
      }
    }
  }

  /** A client inside the server, without permissions or limits. */
  inside(name: string): InternalClient {
    const account = this.server.accounts.find(name);
    if (account === null) {
      throw new Error(`the account ${name} is not loaded`);
    }
    return this.server.broker.internalClient(account);
  }

  /** Pushes an account JWT, as `nsc push` does. */
  async push(systemAccount: string, jwt: string): Promise<void> {
    const reply = await new Promise<string>((resolve) =>
      this.inside(systemAccount).request("$SYS.REQ.CLAIMS.UPDATE", jwt, 5000, (message) =>
        resolve(new TextDecoder().decode(message?.body)),
      ),
    );
    if (!reply.includes("jwt updated")) {
      throw new Error(`the push failed: ${reply}`);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.server.stop();
    rmSync(this.#directory, { recursive: true });
  }

  *#readAgain(): Gradual<Options> {
    yield;
    return this.#options();
  }

  #options(): Options {
    const { config, tls = {}, leafnodes = "", websocket = "" } = this.#setup;
    const block = (settings: string | undefined): string => {
      const files = settings?.includes("cert_file") ? "" : serverFiles;
      return settings === undefined ? "" : `tls { timeout: 15\n${files}\n${settings} }`;
    };
    // MQTT needs JetStream, which would make a mesh wait for its meta group.
    const isMeshed = /\b(?:cluster|gateway) \{/.test(config);
    const text = `
      listen: "127.0.0.1:-1"
      http: "127.0.0.1:-1"
      ${block(tls.client)}
      websocket { listen: "127.0.0.1:-1"\n${block(tls.websocket) || "no_tls: true"}\n${websocket} }
      ${isMeshed ? "" : `mqtt { listen: "127.0.0.1:-1"\n${block(tls.mqtt)} }`}
      leafnodes { listen: "127.0.0.1:-1", compression: off\n${block(tls.leafnode)}\n${leafnodes} }
      ${config}`.replaceAll("STORE", this.#directory);
    const { disk, crypto } = bunHost;
    const ports = { disk, crypto, environment: () => undefined };
    const options = applyFlags(loadOptionsFromText(text, "test.conf", ports).options, {});
    validateOptions(options);
    // MQTT clients wait until JetStream says whether their account has it.
    const inMemory = { ...options.jetStream, isEnabled: true, isInMemory: true };
    return options.jetStream.isEnabled || isMeshed ? options : { ...options, jetStream: inMemory };
  }

  #host(): Host {
    const { clock, timers, fabricModule, checksumModule } = bunHost;
    const wallMillis = (): number => clock.wallMillis() + this.#offsetMillis;
    return {
      ...bunHost,
      fabricModule,
      checksumModule,
      fabricBytes: 2 ** 28,
      log: new SilentLog(),
      clock: {
        wallMillis,
        wallNanos: () => clock.wallNanos() + BigInt(this.#offsetMillis) * 1_000_000n,
        monotonicMillis: () => clock.monotonicMillis(),
      },
      timers: {
        every: (millis, action) => timers.every(millis, action),
        scheduler: timers.scheduler,
        endOfTurn: (action) => timers.endOfTurn(action),
        after: (millis, action) => {
          if (millis < longTimerMillis) {
            return timers.after(millis, action);
          }
          this.#longTimers.set(action, wallMillis() + millis);
          return { [Symbol.dispose]: () => void this.#longTimers.delete(action) };
        },
      },
    };
  }
}
