// Processes jobs until it receives SIGINT or SIGTERM. demo.mjs creates the stream and consumer.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type Job struct {
	Task     string
	Failures uint64
}

// Replace this with your work. A job can be delivered twice, so make it safe to repeat.
func handle(subject string, job Job, attempt uint64) error {
	if attempt <= job.Failures {
		return errors.New("service unavailable")
	}
	fmt.Printf("%s: %s done\n", subject, job.Task)
	return nil
}

func process(message jetstream.Msg) error {
	var job Job
	if json.Unmarshal(message.Data(), &job) != nil {
		// A retry cannot succeed, so the job becomes a dead letter immediately.
		return message.Term()
	}
	metadata, err := message.Metadata()
	if err != nil {
		return err
	}
	attempt := metadata.NumDelivered
	if err := handle(message.Subject(), job, attempt); err != nil {
		fmt.Printf("%s: attempt %d failed: %v\n", message.Subject(), attempt, err)
		return message.NakWithDelay(time.Duration(attempt) * 100 * time.Millisecond)
	}
	return message.Ack()
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	url := cmp.Or(os.Getenv("NATS_URL"), nats.DefaultURL)
	client := must(nats.Connect(url, nats.MaxReconnects(-1)))
	defer client.Close()
	consumer := must(must(jetstream.New(client)).Consumer(ctx, "JOBS", "workers"))
	messages := must(consumer.Consume(func(message jetstream.Msg) {
		if err := process(message); err != nil {
			log.Print(err)
		}
	}, jetstream.PullMaxMessages(1)))

	<-ctx.Done()
	messages.Drain()
	<-messages.Closed()
}
