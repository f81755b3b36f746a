// Represents a stream in the accounting of the event loop's time, and labels its subscribers.

import { apiKind, type LoadLabel, type LoadStream, loadKind } from "../../base/load-cause.ts";

const directGetKind: string = apiKind("DIRECT.GET");

export class StreamLoad implements LoadStream {
  readonly serverId: string;
  readonly account: string;
  readonly name: string;
  readonly storing: LoadLabel = { kind: loadKind.storing, stream: this };
  readonly delivering: LoadLabel = { kind: loadKind.delivering, stream: this };
  readonly directGets: LoadLabel = { kind: directGetKind, stream: this };

  constructor(serverId: string, account: string, name: string) {
    this.serverId = serverId;
    this.account = account;
    this.name = name;
  }
}
