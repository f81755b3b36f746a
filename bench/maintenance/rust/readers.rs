//! Reads in the ways that async-nats offers, with its default options. other_clients.go starts it and describes its input and output.

use async_nats::Error;
use async_nats::jetstream::consumer::{PullConsumer, PushConsumer, pull, push};
use async_nats::jetstream::{self, Message};
use futures_util::{Stream, StreamExt};
use std::{fmt::Display, time::Duration};

const WAIT: Duration = Duration::from_secs(5);
const REST: Duration = Duration::from_millis(250);

struct Reader {
    id: String,
    way: String,
}

fn main() -> Result<(), Error> {
    let runtime = tokio::runtime::Runtime::new()?;
    println!("ready");
    for line in std::io::stdin().lines() {
        let words: Vec<String> = line?.split(' ').map(String::from).collect();
        let [id, way, url, durable, filter] = words.try_into().expect("a command has five words");
        runtime.spawn(async move {
            let reader = Reader { id, way };
            let failure = reader.read(url, durable, filter).await.err();
            reader.fail(failure.unwrap_or("the stream has ended".into())).await;
        });
    }
    std::process::exit(0)
}

impl Reader {
    async fn read(&self, url: String, durable: String, filter_subject: String) -> Result<(), Error> {
        let client = async_nats::connect(url).await?;
        let js = jetstream::new(client.clone());
        let jobs = js.get_stream("JOBS").await?;
        match self.way.as_str() {
            "watch" => {
                let mut entries = js.get_key_value("STATE").await?.watch_with_history(filter_subject).await?;
                while let Some(entry) = entries.next().await {
                    match entry {
                        Ok(entry) => self.report(entry.revision, &entry.value),
                        Err(failure) => self.fail(failure).await,
                    }
                }
                Ok(())
            }
            "ordered" => {
                let config = pull::OrderedConfig { filter_subject, ..Default::default() };
                self.drain(jobs.create_consumer(config).await?.messages().await?).await
            }
            "ordered-push" => {
                let config = push::OrderedConfig { filter_subject, deliver_subject: client.new_inbox(), ..Default::default() };
                self.drain(jobs.create_consumer(config).await?.messages().await?).await
            }
            "push" | "queue" | "flow" => {
                let consumer: PushConsumer = jobs.get_consumer(&durable).await?;
                self.drain(consumer.messages().await?).await
            }
            _ => self.pull(jobs.get_consumer(&durable).await?).await,
        }
    }

    async fn pull(&self, consumer: PullConsumer) -> Result<(), Error> {
        match self.way.as_str() {
            "consume" => self.drain(consumer.messages().await?).await,
            "pinned" => self.drain(consumer.stream().group("workers").messages().await?).await,
            "batch" => loop {
                self.drain(consumer.batch().max_messages(10).expires(WAIT).messages().await?).await?;
            },
            // The library unsubscribes after five seconds, and drops a message that arrives at that moment. This batch is complete sooner.
            "endless" => loop {
                self.drain(consumer.batch().max_messages(2).messages().await?).await?;
            },
            "no-wait" => loop {
                self.drain(consumer.fetch().max_messages(10).messages().await?).await?;
                tokio::time::sleep(REST).await;
            },
            "sequence" => {
                let mut batches = consumer.sequence(10)?;
                while let Some(batch) = batches.next().await {
                    self.drain(batch?).await?;
                }
                Ok(())
            }
            _ => Err("unknown way".into()),
        }
    }

    async fn drain(&self, mut messages: impl Stream<Item = Result<Message, impl Display>> + Unpin) -> Result<(), Error> {
        while let Some(message) = messages.next().await {
            match message {
                Ok(message) => {
                    self.report(message.info()?.stream_sequence, &message.payload);
                    if !self.way.starts_with("ordered") {
                        message.ack().await?;
                    }
                }
                Err(failure) => self.fail(failure).await,
            }
        }
        Ok(())
    }

    fn report(&self, sequence: u64, data: &[u8]) {
        println!("{} got {sequence} {}", self.id, String::from_utf8_lossy(data));
    }

    async fn fail(&self, failure: impl Display) {
        println!("{} error {failure}", self.id);
        tokio::time::sleep(REST).await;
    }
}
