// Speaks the protocol of a client or a link over a line. A peer publishes numbered messages, and
// records the numbers that it receives on each subject.

import {
  connectPacket,
  extentOf,
  packet,
  pingRequest,
  publishPacket,
  subscribePacket,
} from "../support/raw-mqtt.ts";
import type { Goodbye, Line } from "./line.ts";

export type Protocol = "NATS" | "MQTT" | "HTTP" | "leaf node" | "route" | "gateway";

export interface Login {
  readonly user?: string;
  readonly pass?: string;
  /** A bearer JWT. */
  readonly jwt?: string;
}

export interface Message {
  readonly subject: string;
  readonly reply: string;
  readonly body: string;
}

const publishVerbs: Partial<Record<Protocol, string>> = {
  NATS: "PUB",
  "leaf node": "LMSG",
  route: "RMSG $G",
  gateway: "RMSG $G",
};
const mqttType = { connack: 2, publish: 3, suback: 9, pingresp: 13 };

export class Peer {
  /** One subject token. An MQTT client's will is published on `will.NAME`. */
  readonly name: string;
  readonly protocol: Protocol;
  readonly line: Line;
  /** Identifies the connection in the server's log. */
  logMark: string;
  readonly received: Map<string, number[]> = new Map();
  onMessage: (message: Message) => void = () => undefined;
  #responses = 0;
  #requests = 0;
  #authorization = "";

  constructor(name: string, protocol: Protocol, line: Line, info: string) {
    this.name = name;
    this.protocol = protocol;
    this.line = line;
    this.logMark = `id:${/"client_id":(\d+)/.exec(info)?.[1]} `;
    line.onText = (): void => this.#readLines();
    if (protocol === "MQTT") {
      this.logMark = `"${name}"`;
      line.onText = (): void => this.#readPackets();
    } else if (protocol === "HTTP") {
      line.onText = (): void => this.#readEvents();
    }
  }

  /** Returns the text that begins a session. `linkPort` is where a link claims to listen. */
  greeting({ user, pass, jwt }: Login, linkPort = 0): string {
    const { name, protocol } = this;
    const password = pass ?? jwt;
    if (protocol === "HTTP") {
      const value = jwt === undefined ? `Basic ${btoa(`${user}:${pass}`)}` : `Bearer ${jwt}`;
      this.#authorization = password === undefined ? "" : `Authorization: ${value}\r\n`;
      return "";
    }
    if (protocol === "MQTT") {
      this.#requests += 1;
      const login = password === undefined ? {} : { user: user ?? name, password };
      return connectPacket(name, { ...login, will: { topic: `will/${name}`, payload: "0" } });
    }
    if (protocol === "NATS") {
      return `CONNECT ${JSON.stringify({ verbose: false, name, user, pass, jwt })}\r\n`;
    }
    const own = { route: { cluster: "c" }, gateway: { gateway: name }, "leaf node": {} }[protocol];
    const info = { server_id: name, server_name: name, proto: 1, host: "127.0.0.1", ...own };
    const connect = `CONNECT ${JSON.stringify({ verbose: false, name, ...own })}\r\n`;
    const infoLine = `INFO ${JSON.stringify({ ...info, port: linkPort })}\r\n`;
    return protocol === "leaf node" ? connect : connect + infoLine;
  }

  publication(subject: string, body: string, reply = ""): string {
    if (this.protocol === "MQTT") {
      return publishPacket(subject.replaceAll(".", "/"), body);
    }
    if (this.protocol === "HTTP") {
      const head = `PUT /v1/nats/subjects/${subject} HTTP/1.1\r\nHost: 127.0.0.1\r\n`;
      return `${head}${this.#authorization}Content-Length: ${body.length}\r\n\r\n${body}`;
    }
    const words = [publishVerbs[this.protocol], subject, reply, body.length];
    return `${words.filter((word) => word !== "").join(" ")}\r\n${body}\r\n`;
  }

  /** The messages 0 to `count - 1`. */
  burst(subject: string, count: number, size: number): string {
    const bodyOf = (index: number): string => String(index).padEnd(size);
    return Array.from({ length: count }, (_, at) => this.publication(subject, bodyOf(at))).join("");
  }

  /** Returns "" unless the peer is a NATS or MQTT client. */
  subscription(subject: string): string {
    if (this.protocol === "MQTT") {
      this.#requests += 1;
      return subscribePacket(subject.replaceAll(".", "/"));
    }
    return this.protocol === "NATS" ? `SUB ${subject} ${subject}\r\n` : "";
  }

  async subscribe(subject: string): Promise<void> {
    if (this.protocol === "HTTP") {
      const head = `GET /v1/nats/subjects/${subject} HTTP/1.1\r\nHost: 127.0.0.1\r\n`;
      this.line.send(`${head}${this.#authorization}\r\n`);
      await this.line.until("the event stream", () => this.#responses > 0);
    } else {
      this.line.send(this.subscription(subject));
    }
    await this.flush();
  }

  ping(): void {
    if (this.protocol !== "HTTP") {
      this.#requests += 1;
      this.line.send(this.protocol === "MQTT" ? pingRequest : "PING\r\n");
    }
  }

  /** Resolves when the server has processed what was sent. */
  async flush(): Promise<void> {
    this.ping();
    const requests = this.#requests;
    await this.line.until(`the PONG of ${this.name}`, () => this.#responses >= requests);
  }

  /** The peer must have subscribed to `_INBOX.NAME`, and have no other request open. */
  async request(subject: string, body: object | "" = ""): Promise<Message> {
    const replies: Message[] = [];
    this.onMessage = (message): void => void replies.push(message);
    this.line.send(this.publication(subject, body && JSON.stringify(body), `_INBOX.${this.name}`));
    await this.line.until(`the reply to ${subject}`, () => replies.length > 0);
    return replies[0] ?? { subject, reply: "", body: "" };
  }

  end(goodbye: Goodbye): void {
    if (goodbye === "DISCONNECT") {
      this.line.send(packet(0xe0));
    }
    this.line.end(goodbye);
  }

  #record(message: Message): void {
    const number = Number.parseInt(message.body.slice(0, 12), 10);
    this.received.getOrInsert(message.subject, []).push(number);
    this.onMessage(message);
  }

  #readLines(): void {
    const { text } = this.line;
    let at = 0;
    for (let end = text.indexOf("\r\n"); end >= 0; end = text.indexOf("\r\n", at)) {
      const [verb, subject = "", , ...rest] = text.slice(at, end).split(" ");
      if (verb === "MSG") {
        const bodyEnd = end + 2 + Number(rest.at(-1));
        if (text.length < bodyEnd + 2) {
          break;
        }
        this.#record({ subject, reply: rest.at(-2) ?? "", body: text.slice(end + 2, bodyEnd) });
        end = bodyEnd;
      } else if (verb === "PING") {
        this.line.send("PONG\r\n");
      }
      this.#responses += Number(verb === "PONG");
      at = end + 2;
    }
    this.line.text = text.slice(at);
  }

  /** No chunk of the response ends inside an event. */
  #readEvents(): void {
    const lines = this.line.text.split("\n");
    this.line.text = lines.pop() ?? "";
    for (const text of lines) {
      this.#responses += Number(text.startsWith("retry: "));
      if (text.startsWith('data: {"subject"')) {
        const { subject, data } = JSON.parse(text.slice("data: ".length));
        this.#record({ subject, reply: "", body: atob(data) });
      }
    }
  }

  #readPackets(): void {
    const { line } = this;
    for (let extent = extentOf(line.text); extent !== null; extent = extentOf(line.text)) {
      const type = line.text.charCodeAt(0) >> 4;
      const body = line.text.slice(extent.head, extent.whole);
      line.text = line.text.slice(extent.whole);
      if (type === mqttType.publish) {
        const topicEnd = 2 + body.charCodeAt(1);
        const subject = body.slice(2, topicEnd).replaceAll("/", ".");
        this.#record({ subject, reply: "", body: body.slice(topicEnd) });
      }
      const { connack, suback, pingresp } = mqttType;
      this.#responses += Number(type === connack || type === suback || type === pingresp);
    }
  }
}
