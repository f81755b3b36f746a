// Serves $SYS.REQ.SERVER and $SYS.REQ.ACCOUNT requests: maps subjects to monitoring endpoints,
// applies the server filters and wraps the replies. The content comes from the PageSource.

import type { PassingMessage } from "../broker/message.ts";
import type { Subscriber } from "../broker/subscriber.ts";
import { goJson } from "../formats/go-json.ts";
import { accountOfField } from "../protocol/account-field.ts";
import type { AccountCounts } from "./account-counts.ts";
import { matchesServerFilter, OptionReader } from "./option-reader.ts";
import { type PageName, type PageReply, type PageSource, serverPages } from "./page-source.ts";
import type { Request, SystemParts } from "./replies.ts";
import type { ServerStatistics } from "./statistics.ts";
import type { SystemControls } from "./system-view.ts";

const badRequest = 400;
const failed = 500;
const accountToken = 3;
/** In $SYS.REQ.ACCOUNT.PING.STATZ, PING is not an account name: it selects all accounts. */
const everyAccount = "PING";
const filterType = "EventFilterOptions";
const accountPages: readonly PageName[] = ["SUBSZ", "CONNZ", "LEAFZ", "JSZ", "INFO", "LOADZ"];
const irregularTypes: Partial<Record<PageName, string>> = {
  INFO: "AccInfo",
  STATZ: "AccountStatz",
};

export interface RequestDeps extends Pick<SystemParts, "channel" | "replies" | "view"> {
  readonly controls: SystemControls;
  readonly pages: PageSource;
  readonly statistics: ServerStatistics;
  readonly counts: AccountCounts;
}

type Handle = (message: PassingMessage) => void;

export class SystemRequests implements Disposable {
  readonly #deps: RequestDeps;
  readonly #subscriptions: DisposableStack = new DisposableStack();

  constructor(deps: RequestDeps) {
    this.#deps = deps;
    this.#listenForServer();
    this.#listenForAccounts();
    this.#listenForControl();
  }

  [Symbol.dispose](): void {
    this.#subscriptions.dispose();
  }

  #listenForServer(): void {
    this.#on("$SYS.REQ.SERVER.PING", (message) => this.#deps.statistics.answer(message));
    this.#onServer("STATSZ", (message) => this.#deps.statistics.answer(message));
    this.#onServer("IDZ", (message) => this.#replyWithIdentity(message));
    for (const page of serverPages) {
      this.#onServer(page, (message) => this.#replyWithPage(message, page, null));
    }
  }

  #listenForAccounts(): void {
    for (const page of accountPages) {
      this.#on(`$SYS.REQ.ACCOUNT.*.${page}`, (message) =>
        this.#replyWithPage(message, page, accountOf(message)),
      );
    }
    this.#on("$SYS.REQ.ACCOUNT.*.STATZ", (message) => {
      const account = accountOf(message);
      this.#replyWithPage(message, "STATZ", account === everyAccount ? null : account);
    });
    this.#on("$SYS.REQ.ACCOUNT.*.CONNS", (message) => this.#replyWithCounts(message));
  }

  #listenForControl(): void {
    const { id } = this.#deps.view.identity();
    const { controls } = this.#deps;
    this.#on(`$SYS.REQ.SERVER.${id}.RELOAD`, (message) => this.#replyToReload(message));
    this.#on(`$SYS.REQ.SERVER.${id}.KICK`, (message) =>
      this.#replyForConnection(message, (connection) => controls.kick(connection)),
    );
    this.#on(`$SYS.REQ.SERVER.${id}.LDM`, (message) =>
      this.#replyForConnection(message, (connection) => controls.sendLameDuck(connection)),
    );
  }

  #onServer(name: string, handle: Handle): void {
    const { id } = this.#deps.view.identity();
    this.#on(`$SYS.REQ.SERVER.${id}.${name}`, handle);
    this.#on(`$SYS.REQ.SERVER.PING.${name}`, handle);
  }

  #on(subject: string, handle: Handle): void {
    const subscriber: Subscriber = { deliver: handle };
    this.#subscriptions.use(this.#deps.channel.subscribe(subject, subscriber));
  }

  #replyWithPage(request: Request, page: PageName, account: string | null): void {
    this.#answer(request, optionsTypeOf(page), (options) =>
      this.#deps.pages.render(page, options, account),
    );
  }

  #replyWithIdentity(request: Request): void {
    if (request.reply !== "") {
      const { name, host, id } = this.#deps.view.identity();
      this.#deps.replies.sendBare(request, goJson({ name, host, id }));
    }
  }

  #replyWithCounts(request: Request): void {
    const account = accountOf(request);
    const options = new OptionReader("accNumConnsReq", request.body);
    const named = options.text("acc");
    const isAbout = options.error === null && (named === "" || named === account);
    const traffic = this.#deps.view.accountTraffic(account);
    if (request.reply !== "" && isAbout && traffic && traffic.connections > 0) {
      this.#deps.counts.announce(account, [request.reply]);
    }
  }

  /** The reply is sent after the message's buffer is no longer valid, so the request is copied. */
  #replyToReload({ subject, reply, headers, body }: Request): void {
    const request = { subject, reply, headers: headers.slice(), body: body.slice() };
    this.#answer(request, filterType, () => {
      this.#deps.controls.reload((refusal) =>
        this.#answer(request, filterType, () => outcomeOf(refusal)),
      );
      return { kind: "silent" };
    });
  }

  /** A request with an empty or invalid body gets no reply. */
  #replyForConnection(request: Request, act: (connection: number) => string | null): void {
    const options = new OptionReader("KickClientReq", request.body);
    const connection = options.unsigned("cid");
    if (request.body.length > 0 && options.error === null) {
      this.#answer(request, filterType, () => outcomeOf(act(connection)));
    }
  }

  #answer(
    request: Request,
    type: string,
    render: (options: OptionReader) => PageReply | null,
  ): void {
    if (request.reply === "") {
      return;
    }
    const { replies, view } = this.#deps;
    const options = new OptionReader(type, request.body);
    const isConcerned = matchesServerFilter(view.identity(), options);
    const reply = options.error === null && isConcerned ? render(options) : null;
    if (options.error !== null) {
      replies.send(request, { error: { code: badRequest, description: options.error } });
    } else if (isConcerned && reply === null) {
      replies.send(request, {});
    } else if (reply?.kind === "data") {
      replies.send(request, { data: reply.data });
    } else if (reply?.kind === "later") {
      const kept = { reply: request.reply, headers: request.headers.slice() };
      void reply.data.then((data) => {
        if (!this.#subscriptions.disposed) {
          replies.send(kept, { data });
        }
      });
    } else if (reply?.kind === "refused") {
      const error = { code: failed, description: reply.description };
      replies.send(request, type === filterType ? { error } : { data: null, error });
    }
  }
}

function accountOf(request: Request): string {
  return accountOfField(request.subject.split(".")[accountToken] ?? "");
}

/** Returns null for an action that succeeded, whose reply has no data. */
function outcomeOf(error: string | null): PageReply | null {
  return error === null ? null : { kind: "refused", description: error };
}

/** The Go type name of an endpoint's options, for error messages. */
function optionsTypeOf(page: PageName): string {
  return `${irregularTypes[page] ?? page.charAt(0) + page.slice(1).toLowerCase()}EventOptions`;
}
