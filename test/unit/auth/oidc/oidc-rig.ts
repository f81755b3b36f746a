// Runs OIDC logins against a configuration on a simulated machine, with a provider that the test
// plays.

import type { Identity } from "../../../../src/auth/identity.ts";
import { OidcLogin } from "../../../../src/auth/oidc/oidc-login.ts";
import { TokenVerifier } from "../../../../src/auth/oidc/token-verifier.ts";
import { loadOptionsFromText } from "../../../../src/config/load.ts";
import type { Options } from "../../../../src/config/options/options.ts";
import { validateOptions } from "../../../../src/config/validate.ts";
import { loopScheduler } from "../../../../src/host/bun-clock.ts";
import type { HttpClientResponse } from "../../../../src/ports/http-client.ts";
import { connectDefaults } from "../../../../src/protocol/connect-options.ts";
import type { SimulatedHost } from "../../../simulation/host/simulated-host.ts";
import { Simulation } from "../../../simulation/host/simulation.ts";
import { TestIssuer } from "../../../support/oidc-issuer.ts";
import { fileName, memoryPorts } from "../../config/loading.ts";

export function optionsOf(config: string): Options {
  const { options } = loadOptionsFromText(config, fileName, memoryPorts({}));
  validateOptions(options);
  return options;
}

export class OidcRig implements Disposable {
  readonly issuer: TestIssuer = new TestIssuer();
  readonly host: SimulatedHost;
  readonly verifier: TokenVerifier;
  /** Replaces the provider's response, unless it returns null. */
  intercept: (url: string) => HttpClientResponse | Promise<HttpClientResponse> | null = () => null;
  /** The signature checks that are running, and their maximum so far. */
  readonly checks = { running: 0, most: 0 };
  readonly #simulation = new Simulation(1);
  #login: OidcLogin | null = null;

  constructor() {
    const host = this.#simulation.machine("10.0.0.1").begin();
    this.host = host;
    this.issuer.nowMillis = () => host.clock.wallMillis();
    this.verifier = new TokenVerifier({
      ...host,
      // Signatures are checked on real threads, so turns end in real time while the timers stay
      // simulated.
      timers: {
        after: (millis, action) => host.timers.after(millis, action),
        every: (millis, action) => host.timers.every(millis, action),
        scheduler: loopScheduler,
        endOfTurn: (action) => void setImmediate(action),
      },
      httpClient: { get: async (url) => (await this.intercept(url)) ?? this.issuer.respond(url) },
      openJwkSet: (...args) => {
        const keys = host.openJwkSet(...args);
        return {
          verify: (token) => {
            this.checks.most = Math.max(this.checks.most, ++this.checks.running);
            return keys.verify(token).finally(() => this.checks.running--);
          },
        };
      },
    });
  }

  /** Starts or reloads with one issuer. */
  async load(rules = "{}", settings = ""): Promise<this> {
    return await this.loadConfig(`oidc: [${this.issuer.entry(rules, settings)}]`);
  }

  async loadConfig(config: string): Promise<this> {
    const options = optionsOf(config);
    this.#login = new OidcLogin(options, this.verifier);
    this.verifier.load(options.oidc);
    await this.pass(0);
    return this;
  }

  /** Advances the simulated time, and lets the fetches that this starts complete. */
  async pass(millis: number): Promise<void> {
    this.#simulation.time.advance(millis);
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** The identity, or the text that the log would show. */
  async logIn(token: string = this.issuer.token()): Promise<Identity | string> {
    const request = { ...connectDefaults, token };
    const result = await this.#login?.authenticate(request, { connectionType: "STANDARD" });
    if (!result) {
      return this.#login?.explainIgnored(request) ?? "ignored";
    }
    return result.ok ? result.value : result.refusal.logText;
  }

  /** "accepted", or the text that the log would show. */
  async outcome(token?: string): Promise<string> {
    const result = await this.logIn(token);
    return typeof result === "string" ? result : "accepted";
  }

  [Symbol.dispose](): void {
    this.verifier[Symbol.dispose]();
  }
}
