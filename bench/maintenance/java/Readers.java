// Reads in the ways that jnats offers, with its default options. other_clients.go starts it and describes its input and output.

import io.nats.client.*;
import io.nats.client.api.*;
import java.time.Duration;
import java.util.Scanner;
import java.util.logging.LogManager;

record Readers(String id, String way, String url, String durable, String filter) {
  static final Duration WAIT = Duration.ofSeconds(5);
  static final long REST_MILLIS = 250;

  interface Step {
    void run() throws Exception;
  }

  public static void main(String[] arguments) {
    LogManager.getLogManager().reset(); // The client logs each lost connection.
    System.out.println("ready");
    for (var input = new Scanner(System.in); input.hasNext(); ) {
      var reader = new Readers(input.next(), input.next(), input.next(), input.next(), input.next());
      new Thread(reader::start).start();
    }
    System.exit(0);
  }

  /** Only setting up is repeated: once `read` is reading, it does not throw. */
  void start() {
    for (int attempts = 0; attempts < 10 && !attempt(this::read); attempts++) {}
  }

  void read() throws Exception {
    var nc = Nats.connect(url);
    var js = nc.jetStream();
    var push = PushSubscribeOptions.bind("JOBS", durable);
    switch (way) {
      case "push", "flow" -> js.subscribe(filter, nc.createDispatcher(), this::handle, false, push);
      case "queue" -> js.subscribe(filter, "workers", nc.createDispatcher(), this::handle, false, push);
      case "push-sync" -> {
        var sub = js.subscribe(filter, push);
        repeat(() -> handle(sub.nextMessage(WAIT)));
      }
      case "ordered-push" ->
        js.subscribe(filter, nc.createDispatcher(), this::handle, false, PushSubscribeOptions.builder().ordered(true).build());
      case "watch" -> nc.keyValue("STATE").watch(filter, new KeyValueWatcher() {
        public void watch(KeyValueEntry entry) {
          report(entry.getRevision(), entry.getValue());
        }

        public void endOfData() {}
      });
      case "sub-fetch", "sub-iterate", "reader", "endless" -> pull(js.subscribe(filter, PullSubscribeOptions.bind("JOBS", durable)));
      case "ordered", "ordered-fetch" ->
        consume(js.getStreamContext("JOBS").createOrderedConsumer(new OrderedConsumerConfiguration().filterSubject(filter)));
      default -> consume(js.getConsumerContext("JOBS", durable));
    }
  }

  void pull(JetStreamSubscription sub) throws Exception {
    switch (way) {
      case "sub-fetch" -> repeat(() -> sub.fetch(1, WAIT).forEach(this::handle)); // It returns only when the batch is full.
      case "sub-iterate" -> repeat(() -> sub.iterate(10, WAIT).forEachRemaining(this::handle));
      case "reader" -> {
        var reader = sub.reader(10, 5);
        repeat(() -> handle(reader.nextMessage(WAIT)));
      }
      case "endless" -> repeat(() -> {
        sub.pull(1);
        handle(sub.nextMessage(Duration.ZERO));
      });
    }
  }

  void consume(BaseConsumerContext consumer) throws Exception {
    switch (way) {
      case "consume", "ordered" -> consumer.consume(this::handle);
      case "pinned" -> consumer.consume(ConsumeOptions.builder().group("workers").build(), this::handle);
      case "iterate" -> {
        var messages = consumer.iterate();
        repeat(() -> handle(messages.nextMessage(WAIT)));
      }
      case "next" -> repeat(() -> handle(consumer.next()));
      case "fetch", "ordered-fetch" -> repeat(() -> drain(consumer.fetchMessages(10)));
      case "no-wait" -> repeat(() -> {
        drain(consumer.fetch(FetchConsumeOptions.builder().maxMessages(10).noWait().build()));
        Thread.sleep(REST_MILLIS);
      });
    }
  }

  void drain(FetchConsumer batch) throws Exception {
    try (batch) {
      // An ordered consumer rejects the next fetch until this one has finished.
      for (Message message; (message = batch.nextMessage()) != null || way.startsWith("ordered") && !batch.isFinished(); ) {
        handle(message);
      }
    }
  }

  void handle(Message message) {
    if (message != null) {
      report(message.metaData().streamSequence(), message.getData());
      if (!way.startsWith("ordered")) {
        message.ack();
      }
    }
  }

  void report(long sequence, byte[] data) {
    System.out.println(id + " got " + sequence + " " + new String(data));
  }

  void repeat(Step step) throws InterruptedException {
    while (true) {
      if (!attempt(step)) {
        Thread.sleep(REST_MILLIS);
      }
    }
  }

  boolean attempt(Step step) {
    try {
      step.run();
      return true;
    } catch (Exception failure) {
      System.out.println(id + " error " + failure.getMessage());
      return false;
    }
  }
}
