// Accepts the name of a job on api.submit, and replies once the stream JOBS has stored the job.

import { jetstream } from "@nats-io/jetstream";
import { Svcm } from "@nats-io/services";
import { connectFromEnvironment } from "./connect.mjs";

const client = await connectFromEnvironment();
const js = jetstream(client);
const service = await new Svcm(client).add({ name: "jobs", version: "1.0.0" });

service.addGroup("api").addEndpoint("submit", async (error, request) => {
  if (error) {
    throw error;
  }
  // The name comes from a browser, and becomes part of a subject.
  const name = request.string();
  if (!/^[\w-]{1,64}$/.test(name)) {
    request.respondError(400, "invalid job name");
    return;
  }
  try {
    // With a message ID, the stream discards the duplicate if the browser repeats its request.
    await js.publish(`jobs.${name}`, name, { msgID: name });
    request.respond("accepted");
  } catch (failure) {
    request.respondError(503, failure.message);
  }
});

await client.flush();
console.log("The service is running");
process.once("SIGTERM", () => client.drain());
