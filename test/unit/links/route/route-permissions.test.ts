import { expect, test } from "bun:test";
import { Permissions } from "../../../../src/accounts/permissions.ts";
import { routePermissions } from "../../../../src/links/route/route-permissions.ts";

const raftFrames = "$MIDGE.REPLICA.peer";
const calloutReply = "_INBOX.$AUTH.server.request";

test.each([
  [["orders.>", "$NRG.>"], [], raftFrames, true],
  [["$NRG.*.*"], [], raftFrames, true],
  [null, ["secret"], raftFrames, true],
  [["orders.>", "$SYS.>"], [], raftFrames, false],
  [["$NRG.>"], ["$NRG.>"], raftFrames, false],
  [["$NRG.>"], ["$MIDGE.>"], raftFrames, false],
  [["$SYS.>"], [], calloutReply, true],
  [["$SYS.>"], [], "_INBOX.other", false],
  [["orders.>"], [], calloutReply, false],
])("a route that allows %j and denies %j carries %s: %p", (allow, deny, subject, isCarried) => {
  const lists = { allow, deny };
  const permissions = new Permissions(routePermissions({ import: lists, export: lists }));
  expect(permissions.mayPublish(subject)).toBe(isCarried);
  expect(permissions.maySubscribe(subject, "")).toBe(isCarried);
});
