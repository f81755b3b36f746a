// Throws a helpful error when a Node.js program imports "midge" instead of "midge/node". The
// exports are declared so that named imports resolve and the error is reached.
"use strict";

exports.createCluster = undefined;
exports.createServer = undefined;
exports.ServerError = undefined;

throw new Error(
  'createServer of "midge" needs Bun; on Node.js: import { startServer } from "midge/node"',
);
