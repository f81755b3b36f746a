// Exports the API's forms of streams and consumers, so that monitoring and the dashboard show the
// same values as the API.

export { consumerInfoJson, replicasOf } from "../api/consumer-info.ts";
export {
  firstSequenceOf,
  listedConfigJson,
  sourceStatusJson,
  stateJson,
  streamInfoJson,
  timeOf,
} from "../api/stream-info.ts";
export { busyKeyJson, withoutOrderingKeys } from "../consumer/order/order-status.ts";
export { streamConfigJson } from "../stream/config/stream-config-json.ts";
export { tierStatusJson } from "../tier/upload/tier-status.ts";
