// Websockets: an HTTP request is judged, and if it may, becomes a wire that carries messages both ways. Frames, masks and
// compression are the host's; what the messages mean is not.

import type { NetworkError } from "../base/server-error.ts";
import type { Socket, SocketHandlers } from "./network.ts";
import type { TlsSession } from "./tls.ts";

export interface UpgradeRequest {
  readonly method: string;
  /** Without the query; escapes as they were sent. */
  readonly path: string;
  readonly remoteAddress: string;
  readonly remotePort: number;
  /** Null: it came in clear. */
  readonly tls: TlsSession | null;
  /** By any spelling of its name; several of one name are joined by ", ". Null when there is none. */
  header(name: string): string | null;
}

export type UpgradeResponse =
  | {
      readonly kind: "refused";
      readonly status: number;
      readonly headers: Readonly<Record<string, string>>;
      readonly body: string;
    }
  | {
      readonly kind: "accepted";
      /** Beside those that the protocol needs. */
      readonly headers: Readonly<Record<string, string>>;
      /** Frames of this peer come without masks, as it asked for and is told. */
      readonly isUnmasked?: boolean;
      /** Called once when the wire is up. */
      readonly open: (wire: Wire) => WireHandlers;
    };

/** One open websocket. */
export interface Wire {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  /** Sent bytes that the system has not taken yet. */
  readonly bufferedBytes: number;
  /** Sends one binary message, compressed if both sides agreed on that. The bytes are not needed afterwards. */
  send(bytes: Uint8Array, isWorthCompressing: boolean): void;
  /** No more messages until resume(), but for those that were read already. */
  pause(): void;
  resume(): void;
  /** Says why behind all that was sent, and ends. */
  close(code: number, reason: string): void;
  /** Ends without a word. */
  terminate(): void;
}

export interface WireHandlers {
  /**
   * The next bytes that messages carry, be they binary or text: as they come, wherever a message begins or ends. They
   * belong to the receiver.
   */
  message(bytes: Uint8Array): void;
  /** All that was sent is with the system. */
  drain(): void;
  /** Called exactly once, whoever ended it. `error` is given when it broke, or the peer the rules of websockets. */
  close(error?: Error): void;
}

export interface WebsocketServing {
  readonly host: string;
  /** 0 asks for a free port. */
  readonly port: number;
  /** Agrees on permessage-deflate with peers that offer it. */
  readonly compresses: boolean;
  /** Asked at each compressed message, which must be whole to be read: a longer one, packed or not, ends the wire. */
  readonly maxCompressedBytes: () => number;
  /** Who has not sent a whole request by then is closed. */
  readonly requestTimeoutMillis: number;
  /** Who hears a new connection until it is encrypted, and then gives it to `accept`. Null leaves all in clear. */
  readonly secure:
    | ((
        socket: Socket,
        accept: (socket: Socket, session: TlsSession) => SocketHandlers,
      ) => SocketHandlers)
    | null;
}

export interface WebsocketListener extends Disposable {
  readonly host: string;
  readonly port: number;
  /** Stops accepting; open wires live on. Disposing ends them too. */
  stop(): void;
}

/** What one says who wants a websocket. */
export interface WebsocketRequest {
  /** With its port. */
  readonly host: string;
  readonly path: string;
  /** Offers permessage-deflate. */
  readonly compresses: boolean;
  /** As for who serves. */
  readonly maxCompressedBytes: () => number;
  /** Asks to send frames without masks. */
  readonly isUnmasked: boolean;
  readonly timeoutMillis: number;
}

export interface Websockets {
  /**
   * Asks the other side of an open connection for a websocket. Gives who hears that connection from now on. Once, and not
   * before this returns, `open` is called when the wire is up, or `fail`.
   */
  ask(
    socket: Socket,
    request: WebsocketRequest,
    open: (wire: Wire) => WireHandlers,
    fail: (error: NetworkError) => void,
  ): SocketHandlers;

  /** Throws NetworkError when the address cannot be had. */
  serve(
    serving: WebsocketServing,
    validate: (request: UpgradeRequest) => UpgradeResponse,
  ): WebsocketListener;
}
