// Builds the INFO lines for clients. The common part is encoded once, and only the per-connection
// fields are inserted.

import { utf8Bytes } from "../../base/text.ts";
import { infoJson, type ServerInfo } from "../../protocol/server-info.ts";

/** The INFO fields that differ per connection. */
export interface PersonalInfo {
  readonly clientId: number;
  /** "" omits the field. */
  readonly clientIp: string;
  readonly nonce: string;
  /**
   * The advertised TLS state: "configured" as for all clients, "required" after a handshake, "none"
   * if the transport has no TLS.
   */
  readonly tls: "configured" | "required" | "none";
}

/** Marks the position of the client ID. No other field can have this value. */
const placeholder = 987_654_321_987_654;
const placeholderText = `"client_id":${placeholder}`;

/** One encoded kind of INFO, valid until its content changes. */
export class InfoTemplate {
  readonly #head: string;
  readonly #tail: string;

  constructor(info: ServerInfo) {
    const json = infoJson({ ...info, clientId: placeholder, clientIp: "", nonce: "" });
    const at = json.indexOf(placeholderText);
    this.#head = `INFO ${json.slice(0, at)}"client_id":`;
    this.#tail = `${json.slice(at + placeholderText.length)} \r\n`;
  }

  line(personal: PersonalInfo): Uint8Array {
    const ip = personal.clientIp === "" ? "" : `,"client_ip":"${personal.clientIp}"`;
    const nonce = personal.nonce === "" ? "" : `,"nonce":"${personal.nonce}"`;
    return utf8Bytes(`${this.#head}${personal.clientId}${ip}${nonce}${this.#tail}`);
  }
}

function withTls(info: ServerInfo, tls: PersonalInfo["tls"]): ServerInfo {
  return tls === "configured"
    ? info
    : {
        ...info,
        tlsRequired: tls === "required",
        tlsAvailable: false,
        tlsVerify: tls === "required" && info.tlsVerify,
      };
}

/** Caches every kind of INFO, encoding each once per change of the server's info. */
export class InfoLines {
  #info: ServerInfo;
  #isAuthAnnounced: boolean;
  readonly #templates: Map<string, InfoTemplate> = new Map();

  /**
   * A server that takes clients without CONNECT does not announce auth_required in the greeting,
   * only later.
   */
  constructor(info: ServerInfo, isAuthAnnounced: boolean) {
    this.#info = info;
    this.#isAuthAnnounced = isAuthAnnounced;
  }

  replace(info: ServerInfo, isAuthAnnounced: boolean): void {
    this.#info = info;
    this.#isAuthAnnounced = isAuthAnnounced;
    this.#templates.clear();
  }

  /** The first line of a connection. */
  greeting(personal: PersonalInfo): Uint8Array {
    return this.#line("greeting", personal, () => ({
      ...this.#info,
      authRequired: this.#isAuthAnnounced,
    }));
  }

  /** Sent once, after the client was accepted. */
  connected(
    personal: PersonalInfo,
    maxPayload: number,
    account: string,
    isSystemAccount: boolean,
  ): Uint8Array {
    return this.#line(`connected ${maxPayload} ${account}`, personal, () => ({
      ...this.#later(maxPayload),
      connectInfo: true,
      remoteAccount: account,
      isSystemAccount,
    }));
  }

  /** Sent after a change, to clients that accept asynchronous INFO. */
  update(personal: PersonalInfo, maxPayload: number): Uint8Array {
    return this.#line(`update ${maxPayload}`, personal, () => this.#later(maxPayload));
  }

  /**
   * Asks the client to reconnect elsewhere. The addresses of other servers come from the ServerInfo
   * supplied by the caller.
   */
  lameDuck(personal: PersonalInfo, maxPayload: number): Uint8Array {
    return this.#line(`lameDuck ${maxPayload}`, personal, () => ({
      ...this.#later(maxPayload),
      lameDuckMode: true,
    }));
  }

  #later(maxPayload: number): ServerInfo {
    return { ...this.#info, maxPayload };
  }

  #line(key: string, personal: PersonalInfo, info: () => ServerInfo): Uint8Array {
    const kind = personal.tls === "configured" ? key : `${personal.tls} ${key}`;
    const template = this.#templates.get(kind) ?? new InfoTemplate(withTls(info(), personal.tls));
    this.#templates.set(kind, template);
    return template.line(personal);
  }
}
